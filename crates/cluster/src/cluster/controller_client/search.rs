//! Reaching the active controller when this broker's replica does not know where it is.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use highwater_controller::{Command, Registration, Response};
use highwater_proto::BrokerId;
use tokio::time::Instant;

use super::{ControllerClient, ControllerLocation, Question};

impl ControllerClient {
    /// Registers this broker without waiting for its own image. `None` if no controller accepted.
    ///
    /// It asks brokers that are not up, too: none is, until they know a moved broker's address.
    pub async fn register_directly(&self, me: &Registration) -> Option<Response> {
        let question = Question::Execute(Command::RegisterBroker(me.clone()));
        let known = self.peers.routes().others().into_keys().collect();
        self.put_to_all(known, &question).await
    }

    /// Whether a majority confirms a leader that this broker's replica has not heard from.
    pub async fn has_majority_elsewhere(&self) -> bool {
        let up = self.peers.liveness().borrow().iter().copied().collect();
        let is_confirmed = self.put_to_all(up, &Question::Barrier).await.is_some();
        is_confirmed && matches!(self.place(), ControllerLocation::Unknown)
    }

    /// Asks all of `brokers`. Only the active controller of this cluster accepts.
    async fn put_to_all(&self, brokers: Vec<BrokerId>, question: &Question) -> Option<Response> {
        let deadline = Instant::now() + self.timeout;
        let mut calls = FuturesUnordered::new();
        for broker in brokers {
            calls.push(self.put_to(broker, question, deadline));
        }
        while let Some(outcome) = calls.next().await {
            if let Ok(reply) = outcome {
                return Some(reply.response);
            }
        }
        None
    }
}
