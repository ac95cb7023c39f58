//! Erasures of keys.

use highwater_operations as ops;
use highwater_proto::v1;
use highwater_proto::wire::Wire;
use tonic::{Request, Response, Status};

use super::decode::caller;

/// The erasure service.
#[derive(Clone)]
pub(crate) struct Erasures(pub(crate) ops::Erasures);

impl Erasures {
    pub(crate) async fn erase(
        &self,
        request: Request<v1::EraseRequest>,
    ) -> Result<Response<v1::EraseResponse>, Status> {
        let caller = caller(&request)?;
        let id = self.0.erase(&caller, request.into_inner()).await?;
        Ok(Response::new(v1::EraseResponse { id }))
    }

    pub(crate) async fn describe_erasures(
        &self,
        request: Request<v1::DescribeErasuresRequest>,
    ) -> Result<Response<v1::DescribeErasuresResponse>, Status> {
        let caller = caller(&request)?;
        let erasures = self.0.describe(&caller).await.encode();
        Ok(Response::new(v1::DescribeErasuresResponse { erasures }))
    }

    pub(crate) async fn verify_erasure(
        &self,
        request: Request<v1::VerifyErasureRequest>,
    ) -> Result<Response<v1::VerifyErasureResponse>, Status> {
        let caller = caller(&request)?;
        let found = self.0.verify(&caller, request.into_inner()).await?;
        Ok(Response::new(found.encode()))
    }
}
