//! The moves of replicas that are under way.

use highwater_proto::task::join_all;
use highwater_proto::{boxed, v1};

use crate::Admin;
use crate::cluster::Repeat;
use crate::rpc::Route;
use crate::{Error, metadata};

impl Admin {
    /// What [`Admin::reassignments`] is made from.
    #[boxed]
    pub(crate) async fn moves(&self, topic: Option<&str>) -> Result<Vec<v1::Move>, Error> {
        let request = v1::ListMovesRequest {
            topic: topic.unwrap_or_default().to_owned(),
            as_known_here: false,
        };
        let answer = self.call(Route::Any(Repeat::Safe), &request).await?;
        let mut moves = answer.moves;
        if moves.is_empty() {
            return Ok(moves);
        }
        let brokers = self.metadata(&[]).await?.brokers;
        let request = &request;
        let asked = brokers
            .iter()
            .filter(|broker| broker.alive)
            .map(|broker| async move {
                let address = metadata::address_of(broker);
                let route = Route::BrokerBriefly(&address);
                let answer = self.call(route, request).await.ok()?;
                Some(answer.moves)
            });
        for seen_there in join_all(asked).await.into_iter().flatten().flatten() {
            let mut here = moves.iter_mut();
            let here = here.find(|here| {
                (&here.topic, here.partition) == (&seen_there.topic, seen_there.partition)
            });
            if let Some(here) = here
                && seen_there.progress.is_some()
            {
                here.progress = seen_there.progress;
            }
        }
        Ok(moves)
    }
}
