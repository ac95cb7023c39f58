//! Erasing keys from topics.

use std::collections::BTreeSet;

use highwater_proto::description::{ErasureCheck, ErasureStatus};
use highwater_proto::{CollectTree as _, boxed, v1};

use super::{Admin, decode};
use crate::Error;
use crate::cluster::Repeat;
use crate::rpc::{self, Route};

impl Admin {
    /// Begins an erasure, and returns its id. Returns 0 if the request is only validated.
    ///
    /// # Errors
    /// `TOPIC_AUTHORIZATION_FAILED`, `UNKNOWN_TOPIC_OR_PARTITION`, `LIMIT_EXCEEDED`;
    /// `POLICY_VIOLATION` for a topic with an owner.
    #[boxed]
    pub async fn erase(&self, request: v1::EraseRequest) -> Result<u64, Error> {
        let repeat = if request.validate_only {
            Repeat::Safe
        } else {
            Repeat::Unsafe
        };
        Ok(self.call(Route::Any(repeat), &request).await?.id)
    }

    /// The topics into which queues and streams apps put failed records of the `sources`, also
    /// if the user may not see their groups.
    ///
    /// # Errors
    /// `TOPIC_AUTHORIZATION_FAILED` unless the user may erase from the sources and from all these
    /// topics; a coordinator cannot be reached.
    #[boxed]
    pub async fn companion_topics(&self, sources: &[String]) -> Result<BTreeSet<String>, Error> {
        let listed = self.cluster.ask_all_coordinators(|line| async move {
            let topics = sources.to_vec();
            let request = v1::ListCompanionTopicsRequest { topics };
            let answer = rpc::send(line, self.cluster.request(request)).await?;
            Ok(answer.map(|answer| (answer.topics, answer.elsewhere)))
        });
        Ok(listed.await?.into_iter().collect_tree())
    }

    /// The erasures that the user may see, as `broker` knows them, or any broker.
    ///
    /// # Errors
    /// The broker cannot be reached.
    #[boxed]
    pub async fn erasures(&self, broker: Option<u32>) -> Result<Vec<ErasureStatus>, Error> {
        let request = v1::DescribeErasuresRequest {};
        let described = match broker {
            Some(broker) => {
                let address = self.address_of(broker).await?;
                self.call(Route::Broker(&address), &request).await?
            }
            None => self.call(Route::Any(Repeat::Safe), &request).await?,
        };
        decode(described.erasures)
    }

    /// Looks for the records of an erasure in the replicas of `broker`, or without one in object
    /// storage. `on_progress` hears of the bytes of each call.
    ///
    /// # Errors
    /// `INVALID_REQUEST` if there is no such erasure; `BROKER_NOT_AVAILABLE` if something cannot be
    /// read.
    pub async fn verify_erasure(
        &self,
        id: u64,
        broker: Option<u32>,
        on_progress: impl Fn(u64),
    ) -> Result<ErasureCheck, Error> {
        let mut address = None;
        if let Some(broker) = broker {
            address = Some(self.address_of(broker).await?);
        }
        let mut found = ErasureCheck::default();
        loop {
            let request = v1::VerifyErasureRequest {
                id,
                in_bucket: broker.is_none(),
                position: found.position.clone(),
            };
            let route = match &address {
                Some(address) => Route::Broker(address),
                None => Route::Any(Repeat::Safe),
            };
            let next: ErasureCheck = decode(self.call(route, &request).await?)?;
            on_progress(next.bytes);
            found.add(next);
            if found.position.is_empty() {
                return Ok(found);
            }
        }
    }
}
