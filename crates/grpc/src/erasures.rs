//! Erasures of keys.

use highwater_operations as ops;
use highwater_proto::v1;
use highwater_proto::wire::Wire;
use tonic::{Request, Response, Status};

use super::decode::caller;
use super::encode;

/// The erasure service.
#[derive(Clone)]
pub(crate) struct Erasures {
    erasures: ops::Erasures,
    groups: ops::Groups,
}

impl Erasures {
    pub(crate) fn new(operations: &ops::Operations) -> Self {
        Self {
            erasures: operations.erasures.clone(),
            groups: operations.groups.clone(),
        }
    }

    pub(crate) async fn erase(
        &self,
        request: Request<v1::EraseRequest>,
    ) -> Result<Response<v1::EraseResponse>, Status> {
        let caller = caller(&request)?;
        let id = self.erasures.erase(&caller, request.into_inner()).await?;
        Ok(Response::new(v1::EraseResponse { id }))
    }

    pub(crate) async fn list_companion_topics(
        &self,
        request: Request<v1::ListCompanionTopicsRequest>,
    ) -> Result<Response<v1::ListCompanionTopicsResponse>, Status> {
        let caller = caller(&request)?;
        let sources = request.into_inner().topics;
        let found = self.groups.companion_topics(&caller, &sources).await?;
        Ok(Response::new(v1::ListCompanionTopicsResponse {
            topics: found.topics.into_iter().collect(),
            elsewhere: encode::elsewhere(&found.elsewhere),
        }))
    }

    pub(crate) async fn describe_erasures(
        &self,
        request: Request<v1::DescribeErasuresRequest>,
    ) -> Result<Response<v1::DescribeErasuresResponse>, Status> {
        let caller = caller(&request)?;
        let erasures = self.erasures.describe(&caller).await.encode();
        Ok(Response::new(v1::DescribeErasuresResponse { erasures }))
    }

    pub(crate) async fn verify_erasure(
        &self,
        request: Request<v1::VerifyErasureRequest>,
    ) -> Result<Response<v1::VerifyErasureResponse>, Status> {
        let caller = caller(&request)?;
        let found = self.erasures.verify(&caller, request.into_inner()).await?;
        Ok(Response::new(found.encode()))
    }
}
