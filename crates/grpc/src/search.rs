//! The search service.

use std::sync::Arc;

use highwater_net::AnswerCharges;
use highwater_operations::Searcher;
use highwater_proto::v1;
use tonic::{Request, Response, Status};

use super::decode::{caller, partition};

pub(crate) struct Search(pub(crate) Arc<Searcher>);

impl Search {
    pub(crate) async fn search(
        &self,
        request: Request<v1::SearchRequest>,
    ) -> Result<Response<v1::SearchResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let name = partition(request.partition.as_ref())?;
        let (found, charge) = self.0.search(&caller, name, &request).await?;
        let charges = AnswerCharges::default();
        charges.add(charge);
        let mut response = Response::new(found);
        response.extensions_mut().insert(charges);
        Ok(response)
    }
}
