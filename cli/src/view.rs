//! Topics and moves as confirmed by the controller or, if it has no leader, as the reachable
//! brokers know them.

use std::cell::Cell;
use std::future::Future;

use futures::future::join_all;
use highwater_client::protocol::{Broker, DescribeTopicResponse, Move};
use highwater_client::{Admin, ApiError, Error, Reason};
use highwater_diagnosis::question;
use tokio::sync::OnceCell;

use crate::context::{CommandContext, known_topics};

/// A view of the cluster that also works without a controller, and then warns the user once.
pub(crate) struct View<'a> {
    admin: &'a Admin,
    context: &'a CommandContext,
    /// Whether waiting for the controller timed out.
    is_cut_off: Cell<bool>,
    /// The brokers to ask instead.
    brokers: OnceCell<Vec<Broker>>,
}

impl<'a> View<'a> {
    /// One that begins with asking the controller.
    pub(crate) fn new(admin: &'a Admin, context: &'a CommandContext) -> Self {
        Self {
            admin,
            context,
            is_cut_off: Cell::new(false),
            brokers: OnceCell::new(),
        }
    }

    /// A topic in detail.
    pub(crate) async fn topic(&self, name: &str) -> Result<DescribeTopicResponse, Error> {
        let admin = self.admin;
        if let Some(topic) = self.newest(admin.raw().describe_topic(name)).await? {
            return Ok(topic);
        }
        let answers =
            self.ask_all(async |broker| admin.raw().describe_topic_on(broker, name).await);
        if let Some(topic) = combined(answers.await?) {
            return Ok(topic);
        }
        let (reason, why) = match known_topics(admin).await.iter().any(|known| known == name) {
            true => (Reason::RequestTimedOut, "no broker described it in time"),
            false => (
                Reason::UnknownTopicOrPartition,
                "no reachable broker knows such a topic",
            ),
        };
        Err(ApiError::new(reason, why).into())
    }

    /// The changes of replicas that are under way, of one topic or all.
    pub(crate) async fn moves(&self, topic: Option<&str>) -> Result<Vec<Move>, Error> {
        let admin = self.admin;
        if let Some(moves) = self.newest(admin.raw().moves(topic)).await? {
            return Ok(moves);
        }
        let answers = self.ask_all(async |broker| admin.raw().moves_on(broker, topic).await);
        let mut moves: Vec<Move> = Vec::new();
        for seen in answers.await?.into_iter().flat_map(|(_, moves)| moves) {
            let mut known = moves.iter_mut();
            match known.find(|one| (&one.topic, one.partition) == (&seen.topic, seen.partition)) {
                Some(known) => known.progress = known.progress.or(seen.progress),
                None => moves.push(seen),
            }
        }
        Ok(moves)
    }

    /// See [`CommandContext::newest`]; the controller is waited for once.
    async fn newest<T>(
        &self,
        question: impl Future<Output = Result<T, Error>>,
    ) -> Result<Option<T>, Error> {
        if self.is_cut_off.get() {
            return Ok(None);
        }
        let answer = self.context.newest(question).await?;
        self.is_cut_off.set(answer.is_none());
        Ok(answer)
    }

    /// The responses of all reachable brokers.
    async fn ask_all<T>(
        &self,
        ask: impl AsyncFn(&Broker) -> Result<T, Error>,
    ) -> Result<Vec<(u32, T)>, Error> {
        let find = async || {
            self.admin
                .raw()
                .metadata(&[])
                .await
                .map(|known| known.brokers)
        };
        let brokers = self.brokers.get_or_try_init(find).await?;
        let ask = &ask;
        let asked = brokers.iter().map(|broker| async move {
            let answer = question::ask(broker, ask(broker)).await;
            Some((broker.broker_id, answer.ok()?))
        });
        Ok(join_all(asked).await.into_iter().flatten().collect())
    }
}

/// Merges several brokers' descriptions of a topic. For each partition the leader's wins, or else
/// the one with the newest term.
fn combined(answers: Vec<(u32, DescribeTopicResponse)>) -> Option<DescribeTopicResponse> {
    let most = answers.iter().map(|(_, answer)| answer);
    let mut topic = most.max_by_key(|answer| answer.partitions.len())?.clone();
    for partition in &mut topic.partitions {
        let seen = answers.iter().flat_map(|(broker, answer)| {
            let seen = answer.partitions.iter();
            let seen = seen.filter(|seen| seen.partition == partition.partition);
            seen.map(|seen| (seen.leader_broker_id == Some(*broker), seen))
        });
        let newest =
            seen.max_by_key(|(leads, seen)| (*leads, seen.leader_epoch, seen.high_watermark));
        if let Some((_, newest)) = newest {
            partition.clone_from(newest);
        }
    }
    Some(topic)
}

#[cfg(test)]
mod tests {
    use highwater_client::protocol::PartitionDescription;

    use super::*;

    fn answer(broker: u32, partitions: &[(Option<u32>, u64, u64)]) -> (u32, DescribeTopicResponse) {
        let partitions = partitions.iter().zip(0..);
        let partitions = partitions.map(|((leader, epoch, end), partition)| PartitionDescription {
            partition,
            leader_broker_id: *leader,
            leader_epoch: *epoch,
            high_watermark: *end,
            ..PartitionDescription::default()
        });
        let topic = DescribeTopicResponse {
            partitions: partitions.collect(),
            ..DescribeTopicResponse::default()
        };
        (broker, topic)
    }

    #[test]
    fn each_partition_is_shown_as_who_knows_it_best_says() {
        let topic = combined(vec![
            answer(1, &[(Some(1), 4, 10), (None, 7, 3)]),
            answer(2, &[(Some(1), 5, 90), (None, 7, 5)]),
        ]);
        let partitions = topic.unwrap().partitions;
        assert_eq!(partitions[0].high_watermark, 10, "its leader says so");
        assert_eq!(partitions[1].high_watermark, 5);
        assert_eq!(combined(Vec::new()), None);
    }
}
