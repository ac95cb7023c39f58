//! Leaders learn how far all replicas have cleaned, and advance their delete horizons.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use highwater_cluster::MAX_QUESTIONS;
use highwater_consensus::machine::Role;
use highwater_consensus::{Acks, Reply};
use highwater_machines::HostedPartition;
use highwater_partition::compaction::vouched_offset;
use highwater_partition::{Command, PartitionRole};
use highwater_proto::BrokerId;
use highwater_proto::internal::v1 as wire;
use highwater_proto::task::join_all;
use highwater_storage::Offset;
use wire::watermark_service_client::WatermarkServiceClient;

use super::{Cleaner, Tracked};

/// How long another broker may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Memory of a command, for the mailbox.
const COMMAND_BYTES: usize = 64;

/// A question, and the index of its replica among the tracked ones.
type Question = (usize, wire::CleanOffsetQuestion);

impl Cleaner {
    pub(super) async fn agree(&self, replicas: &mut [Tracked]) {
        let mut lowest = vec![Offset(0); replicas.len()];
        let mut questions = BTreeMap::<BrokerId, Vec<Question>>::new();
        for (place, replica) in replicas.iter_mut().enumerate() {
            replica.awaited_brokers.clear();
            if let Some((own, followers)) = self.prepare(&replica.partition).await {
                lowest[place] = own;
                for (broker, question) in followers {
                    questions.entry(broker).or_default().push((place, question));
                }
            }
        }
        let mut calls = Vec::new();
        for (broker, questions) in &questions {
            for chunk in questions.chunks(MAX_QUESTIONS) {
                calls.push(async move {
                    (
                        *broker,
                        chunk,
                        self.ask_broker(*broker, chunk).await.unwrap_or_default(),
                    )
                });
            }
        }
        for (broker, questions, answers) in join_all(calls).await {
            let mut answers = answers.into_iter();
            for (place, _) in questions {
                let offset = Offset(answers.next().unwrap_or(0));
                lowest[*place] = offset.min(lowest[*place]);
                replicas[*place].note_answer(broker, offset);
            }
        }
        for (replica, lowest) in replicas.iter().zip(lowest) {
            self.propose(&replica.partition, lowest);
        }
    }

    /// The leader's own clean offset and the questions for all other members; `None` if this
    /// replica does not lead or has nothing new.
    async fn prepare(
        &self,
        partition: &HostedPartition,
    ) -> Option<(Offset, Vec<(BrokerId, wire::CleanOffsetQuestion)>)> {
        if partition.reader.durable_clean_offset()
            <= partition.shared.delete_horizon().clean_offset()
        {
            return None;
        }
        partition.elect_if_needed();
        let status = self.shards.status(partition.group).await.ok()??;
        let Role::Leader {
            term,
            serving: true,
        } = status.role
        else {
            return None;
        };
        let own = vouched_offset(&status, &partition.reader, term);
        let mut questions = Vec::new();
        for follower in &status.followers {
            let question = wire::CleanOffsetQuestion {
                topic_id: Bytes::copy_from_slice(partition.topic.id.as_bytes()),
                partition: partition.index.0,
                replica_id: follower.replica.0,
                term: term.0,
            };
            questions.push((self.peers.routes().broker_of(follower.replica)?, question));
        }
        Some((own, questions))
    }

    async fn ask_broker(&self, broker: BrokerId, questions: &[Question]) -> Option<Vec<u64>> {
        let request = wire::GetCleanOffsetsRequest {
            cluster_id: Bytes::copy_from_slice(self.peers.cluster_id()?.as_bytes()),
            asking_broker_id: self.peers.me().broker.0,
            replicas: questions
                .iter()
                .map(|(_, question)| question.clone())
                .collect(),
        };
        let mut client = WatermarkServiceClient::new(self.peers.channel(broker).ok()?);
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, client.get_clean_offsets(request)).await;
        Some(answer.ok()?.ok()?.into_inner().clean_offsets)
    }

    /// Does not wait for the outcome: a lost proposal is repeated after the next check.
    fn propose(&self, partition: &HostedPartition, clean_offset: Offset) {
        let shared = &partition.shared;
        let retention_ms = shared.config().compaction.delete_retention_ms;
        let follows = matches!(
            shared.role(),
            PartitionRole::Following {
                leader: Some(_),
                ..
            }
        );
        if let Some(trusted) = self.peers.clock().now().filter(|_| !follows)
            && shared
                .delete_horizon()
                .would_advance(clean_offset, trusted, retention_ms)
        {
            let (reply, _) = Reply::once();
            partition.send(
                Command::NoteCleaned {
                    clean_offset,
                    trusted,
                },
                COMMAND_BYTES,
                Acks::default(),
                reply,
            );
        }
    }
}

impl Tracked {
    fn note_answer(&mut self, broker: BrokerId, clean_offset: Offset) {
        let known = self.partition.shared.delete_horizon().clean_offset();
        let first_tombstone = self.partition.reader.cleaned().first_tombstone;
        if first_tombstone.is_some_and(|first| first >= clean_offset.max(known)) {
            self.awaited_brokers.push(broker);
        }
    }
}
