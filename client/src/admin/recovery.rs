//! Recovery of partitions that lost the majority of their replicas.

use highwater_proto::task::join_all;
use highwater_proto::{ApiError, Reason, boxed, v1};

use super::Admin;
use crate::recovery::{Answer, OfflinePartition, plan, unexplained};
use crate::rpc::Route;
use crate::{Error, metadata};

impl Admin {
    /// Lists the partitions that have no leader because the majority of their replicas is lost, of
    /// the named topics or of all. This includes the internal partitions in which consumer groups
    /// keep their offsets.
    ///
    /// # Errors
    /// No broker can be reached, or a broker that is up does not answer. Its replicas would wrongly
    /// count as lost.
    #[boxed]
    pub async fn lost_partitions(&self, topics: &[String]) -> Result<Vec<OfflinePartition>, Error> {
        self.lost_partitions_keeping(topics, &[]).await
    }

    /// The same, but the [unused](OfflinePartition::unused) or
    /// [failed](OfflinePartition::repairable) replicas with these `logs` are the survivors of their
    /// partitions. A failed one goes on only after `highwater-broker repair`.
    ///
    /// # Errors
    /// As [`Admin::lost_partitions`].
    #[boxed]
    pub async fn lost_partitions_keeping(
        &self,
        topics: &[String],
        logs: &[u64],
    ) -> Result<Vec<OfflinePartition>, Error> {
        let brokers = self.metadata(&[]).await?.brokers;
        let up = brokers.iter().filter(|broker| broker.alive);
        let answers = self.ask_for_leaderless(up.collect(), topics).await;
        let mut answers = answers.into_iter().collect::<Result<Vec<_>, _>>()?;
        // A broker may have come up after the metadata was read, and may have the best replica.
        let unexplained = unexplained(&answers, &plan(&answers, logs));
        let late = brokers
            .iter()
            .filter(|broker| unexplained.contains(&broker.broker_id));
        let late_answers = self.ask_for_leaderless(late.collect(), topics).await;
        answers.extend(late_answers.into_iter().flatten());
        Ok(plan(&answers, logs))
    }

    async fn ask_for_leaderless(
        &self,
        brokers: Vec<&v1::Broker>,
        topics: &[String],
    ) -> Vec<Result<Answer, Error>> {
        let mut questions = Vec::new();
        for broker in brokers {
            let request = v1::DescribeLeaderlessRequest {
                topics: topics.to_vec(),
                with_transactions: true,
            };
            questions.push(async move {
                let address = metadata::address_of(broker);
                let answer = self.leaderless_on(&address, request).await?;
                Ok((broker.broker_id, answer))
            });
        }
        join_all(questions).await
    }

    /// Recovers a partition from its one remaining replica. **Records that only the other replicas
    /// held are lost permanently.** Unless none can be, the undecided transactions that have the
    /// partition are aborted.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if the partition has changed since [`Admin::lost_partitions`], if it has
    /// a majority again, or while one of its missing brokers may still come back: see
    /// [`OfflinePartition::silent`].
    #[boxed]
    pub async fn recover_partition(&self, lost: &OfflinePartition) -> Result<(), Error> {
        let survivor = lost.survivor.as_ref().map(|survivor| survivor.broker);
        let brokers = self.metadata(&[]).await?.brokers;
        let holder = brokers.iter().find(|at| Some(at.broker_id) == survivor);
        let holder = holder.ok_or_else(|| {
            let message = "no replica of the partition is left to recover it from";
            Error::Api(ApiError::new(Reason::InvalidRequest, message))
        })?;
        let address = metadata::address_of(holder);
        self.call(Route::Broker(&address), &lost.request).await?;
        Ok(())
    }
}
