//! Sends what the tasks of one worker have sealed, and commits it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use highwater_client::{
    Offset, OffsetCommit, Producer, TopicPartition, Transaction, TransactionalProducer,
};
use highwater_streams_plan::topics;

use super::session::Session;
use super::written_topics::create_chosen;
use super::{Delivery, losses, partition_of, set_aside, young_tables};
use crate::error::Result;
use crate::state::Landmark;
use crate::task::{Batch, Commit, TaskId};

enum Target<'a> {
    Transaction(&'a Transaction),
    Producer(&'a Producer),
}

/// For each task, the last of its records in its state log.
pub(super) type StateOffsets = BTreeMap<TaskId, Landmark>;

pub(super) struct Committer {
    session: Arc<Session>,
    /// Offsets, and all that a stage with state writes, always take it. A part of that is nothing
    /// to go on from: an entry may lack its rest, and a repeated change may differ from the first.
    lane: TransactionalProducer,
    /// For the results of stages without state, with [`Delivery::AtLeastOnce`].
    plain: Option<Producer>,
    /// The topics that it has created or found when it first wrote to them.
    created: BTreeSet<Arc<str>>,
}

impl Committer {
    pub(super) async fn new(session: &Arc<Session>, lane: u32) -> Result<Self> {
        let instance = &session.instance;
        let lane = session.member.lane(lane, instance.producer()).await?;
        let plain = match instance.settings.delivery {
            Delivery::ExactlyOnce => None,
            Delivery::AtLeastOnce => Some(instance.producer().override_owner().build()?),
        };
        session.require_same_member()?;
        Ok(Self {
            session: Arc::clone(session),
            lane,
            plain,
            created: BTreeSet::new(),
        })
    }

    /// Takes the batches out of `commits`.
    pub(super) async fn commit(
        &mut self,
        commits: &mut [(TaskId, Commit)],
    ) -> Result<StateOffsets> {
        young_tables::check_before_commit(&self.session, commits).await?;
        let started = Instant::now();
        let (mut early, mut batches, mut offsets) = (Vec::new(), Vec::new(), Vec::new());
        let mut reached = read_offsets(&self.session, commits);
        for (task, commit) in commits {
            for batch in &commit.output {
                self.create_if_needed(&batch.topic).await?;
            }
            let output = commit.output.drain(..).map(|batch| (None, batch));
            if self.plain.is_some() && self.session.plan().state_topic(task.stage).is_none() {
                early.extend(output);
            } else {
                batches.extend(output);
            }
            batches.extend(commit.state.drain(..).map(|batch| (Some(*task), batch)));
            offsets.extend(
                commit
                    .progress
                    .iter()
                    .map(|(topic, progress)| OffsetCommit {
                        partition: partition_of(topic, task.partition),
                        offset: Offset(progress.offset),
                        metadata: progress.metadata(),
                    }),
            );
        }
        if let Some(producer) = &self.plain {
            // An offset must not be committed before the results of its record are stored.
            acknowledged(send(Target::Producer(producer), early).await?, &mut reached).await?;
        }
        let instance = &self.session.instance;
        let mut transaction = self.lane.transaction().await?;
        let sent = send(Target::Transaction(&transaction), batches).await?;
        match &self.session.deployment.backfill {
            Some(backfill) => backfill.offsets.send(&transaction, offsets).await?,
            None => transaction.commit_offsets(&instance.settings.name, offsets),
        }
        let state_offsets = acknowledged(sent, &mut reached).await;
        // After a failed batch the commit aborts, and its error says whether to try again.
        if state_offsets.is_ok() {
            losses::check_before_commit(&self.session, reached).await?;
        }
        transaction.commit().await?;
        let state_offsets = state_offsets?;
        let totals = &mut instance.board().totals;
        totals.commits += 1;
        totals.commit_time += started.elapsed();
        Ok(state_offsets)
    }

    async fn create_if_needed(&mut self, topic: &Arc<str>) -> Result<()> {
        let (session, plan) = (&self.session, self.session.plan());
        if session.deployment.topics.contains_key(&**topic) || !self.created.insert(topic.clone()) {
            return Ok(());
        }
        let admin = session.instance.client.admin();
        if [topics::late, topics::dead]
            .iter()
            .any(|it| it(&plan.app) == **topic)
        {
            admin
                .ensure_topic(set_aside::new_topic(&plan.app, topic))
                .await?;
        } else if !create_chosen(&admin, plan, topic).await? {
            return session.give_up_plan().await;
        }
        Ok(())
    }
}

/// The offset that commits have reached in each partition.
type Reached = BTreeMap<TopicPartition, u64>;

/// The partitions that the tasks have read, among them their changelogs.
fn read_offsets(session: &Session, commits: &[(TaskId, Commit)]) -> Reached {
    let mut reached = Reached::new();
    for (task, commit) in commits {
        if let Some(changelog) = session.plan().state_topic(task.stage) {
            reached.insert(partition_of(&changelog, task.partition), 0);
        }
        for (topic, progress) in &commit.progress {
            reached.insert(partition_of(topic, task.partition), progress.offset);
        }
    }
    reached
}

/// A batch on its way.
struct Sent {
    /// The task whose state it holds, if any.
    task: Option<TaskId>,
    to: TopicPartition,
    count: u32,
    delivery: highwater_client::Delivery,
}

async fn send(target: Target<'_>, batches: Vec<(Option<TaskId>, Batch)>) -> Result<Vec<Sent>> {
    let mut sent = Vec::new();
    for (
        task,
        Batch {
            topic,
            partition,
            records,
        },
    ) in batches
    {
        let count = records.record_count();
        let delivery = match target {
            Target::Transaction(open) => open.send_batch(&topic, partition, records).await?,
            Target::Producer(producer) => producer.send_batch(&topic, partition, records).await?,
        };
        sent.push(Sent {
            task,
            to: TopicPartition { topic, partition },
            count,
            delivery,
        });
    }
    Ok(sent)
}

/// Adds the written partitions to `reached`. An unknown offset is left out of the result. The store
/// then reads those records once more, which is harmless.
async fn acknowledged(sent: Vec<Sent>, reached: &mut Reached) -> Result<StateOffsets> {
    let mut offsets = StateOffsets::new();
    for batch in sent {
        let first = batch.delivery.await?;
        // The records of a state log's batch have one timestamp.
        let last = first.known_offset().map(|offset| Landmark {
            offset: offset + u64::from(batch.count.saturating_sub(1)),
            timestamp_ms: first.timestamp_ms,
        });
        reached.insert(batch.to, last.map_or(0, |last| last.offset));
        offsets.extend(batch.task.zip(last));
    }
    Ok(offsets)
}
