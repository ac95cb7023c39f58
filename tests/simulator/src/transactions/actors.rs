//! Three transactional producers, and two brokers that compete to complete their transactions.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_consensus::GroupId;
use highwater_consensus::machine::{Decision, Timestamp};
use highwater_coordinator::transaction::{
    Action, Answer, Command, End, Init, OffsetsToStage, Owner, Participants, Phase, Protocol,
    Transaction,
};
use highwater_coordinator::{
    self as coordinator, Commit, CommitItem, CoordinatorMachine, FetchOffsets,
};
use highwater_machines::{Error, Response};
use highwater_partition as partition;
use highwater_proto::batch::{
    BatchBuilder, BatchHeader, Compression, Compressor, NewRecord, ProducerStamp,
};
use highwater_proto::transaction::{Outcome, Producer};
use highwater_proto::{PartitionIndex, ProducerId, Sequence, TopicId, TopicIdPartition};

use super::Transactions;
use crate::counts::Counter;
use crate::link::{Actor, Link, Step};
use crate::plan::{COORDINATOR_GROUP, TRANSACTIONAL_GROUPS};
use crate::violation::{Check, Checked, broken};

/// The group whose offsets transactions commit.
const GROUP: &str = "copiers";
/// Records of a transaction in each partition.
pub(super) const RECORDS: u32 = 2;

/// The key that a transaction shares with others. It is no transaction's id.
pub(super) fn shared_key(id: u64) -> u64 {
    u64::MAX - id % 5
}

pub(super) fn all(link: &Link, known: &Transactions) -> Vec<Actor> {
    let produce = |name: &str, protocol, is_native| {
        known.borrow_mut().producing += 1;
        let (link, owner) = (link.clone(), Owner::Id(name.into()));
        Box::pin(
            Client {
                link,
                known: known.clone(),
                owner,
                protocol,
                is_native,
            }
            .run(),
        )
    };
    vec![
        produce("first", Protocol::V1, false),
        produce("second", Protocol::V2, false),
        produce("parallel", Protocol::V2, true),
        Box::pin(link.clone().complete_all(known.clone())),
        Box::pin(link.clone().complete_all(known.clone())),
    ]
}

struct Client {
    link: Link,
    known: Transactions,
    owner: Owner,
    protocol: Protocol,
    /// Whether it commits in parallel.
    is_native: bool,
}

impl Client {
    /// Runs transactions until one that began after the trouble is committed. After any failure it
    /// starts again as a new producer.
    async fn run(self) -> Checked {
        let link = &self.link;
        loop {
            let spare_id = ProducerId(link.new_id().cast_signed());
            let init = Init {
                previous: None,
                timeout_ms: 1,
                is_native: self.is_native,
                spare_id,
            };
            let mut answer = link.act(&self.owner, Action::Init(init)).await;
            let mut sequence = Sequence(0);
            while let Some(Answer::Producer(producer)) = answer {
                let (id, is_last) = (link.new_id(), link.is_calm());
                let outcome = Outcome::commit_if(is_last || link.percent(70));
                let end = End::new(producer, outcome, self.protocol);
                answer = match outcome {
                    Outcome::Commit if self.is_native => self.commit_in_parallel(id, end).await,
                    _ => self.write_and_end(id, end, sequence).await,
                };
                if answer.is_some() && outcome == Outcome::Commit {
                    link.count(Counter::Transactions);
                    let mut known = self.known.borrow_mut();
                    known.committed.insert(id);
                    if is_last {
                        known.producing -= 1;
                        return Ok(());
                    }
                }
                if self.protocol == Protocol::V1 {
                    sequence = sequence.plus(RECORDS);
                }
            }
            link.pause().await;
        }
    }

    async fn write_and_end(&self, id: u64, end: End, sequence: Sequence) -> Option<Answer> {
        for (partition, group) in partitions() {
            let number = self
                .number(Action::Enlist(
                    end.producer,
                    Participants::partition(partition),
                    Arc::default(),
                ))
                .await?;
            self.link
                .call(write(group, id, &end, sequence, number))
                .await?;
        }
        self.stage_offset(id, end.producer).await?;
        if end.outcome == Outcome::Commit {
            self.known.borrow_mut().asked.insert(id);
        }
        self.link.act(&self.owner, Action::End(end)).await
    }

    /// Each transaction commits an offset for a partition of its own, whose index is its id.
    async fn stage_offset(&self, id: u64, producer: Producer) -> Option<Answer> {
        let group = Participants {
            groups: [GROUP.into()].into(),
            ..Participants::default()
        };
        let number = self
            .number(Action::Enlist(producer, group, Arc::default()))
            .await?;
        self.known.borrow_mut().with_offset.insert(id);
        let item = CommitItem {
            partition: partition(u32::try_from(id).ok()?),
            offset: id,
            leader_epoch: None,
            metadata: String::new(),
        };
        let stage = Command::StageOffsets {
            producer_id: producer.id,
            number,
            offsets: OffsetsToStage::Native(Commit {
                group: GROUP.into(),
                member: None,
                items: vec![item],
            }),
        };
        self.link.ask(stage).await
    }

    /// Sometimes the broker dies before it has sent everything.
    async fn commit_in_parallel(&self, id: u64, mut end: End) -> Option<Answer> {
        let link = &self.link;
        let survives = || (!link.percent(5)).then_some(());
        end.awaited = partitions()
            .map(|(partition, _)| (partition, Sequence(0).plus(RECORDS)))
            .collect();
        let number = self.number(Action::CheckEnd(end.clone())).await?;
        self.known.borrow_mut().asked.insert(id);
        let send = |group| link.send(write(group, id, &end, Sequence(0), number));
        let writes = TRANSACTIONAL_GROUPS.map(|group| survives().map(|()| send(group)));
        survives()?;
        let answer = link.act(&self.owner, Action::End(end)).await;
        for write in writes {
            write?.await?.ok()?;
        }
        answer
    }

    async fn number(&self, action: Action) -> Option<u64> {
        match self.link.act(&self.owner, action).await? {
            Answer::Number(number) => Some(number),
            _ => None,
        }
    }
}

impl Link {
    /// Does what the leader of a coordinator does, until the producers are done.
    async fn complete_all(self, known: Transactions) -> Checked {
        loop {
            self.pause().await;
            let is_last = known.borrow().producing == 0;
            let Some(Answer::Transactions(all)) = self.ask(Command::List).await else {
                continue;
            };
            if is_last && all.iter().all(|(_, one)| !one.phase.is_unfinished()) {
                let offsets = self.committed_offsets().await;
                known.borrow_mut().offsets = offsets;
                return Ok(());
            }
            for (owner, transaction) in all {
                if let Some(action) = self.advance(&transaction).await {
                    self.act(&owner, action).await;
                }
            }
        }
    }

    async fn committed_offsets(&self) -> BTreeSet<u64> {
        match self.call(of_coordinator(fetch_offsets())).await {
            Some(Response::Coordinator(response)) => offsets_of(response),
            _ => BTreeSet::new(),
        }
    }

    async fn advance(&self, transaction: &Transaction) -> Option<Action> {
        let groups =
            partitions().filter(|(one, _)| transaction.participants.partitions.contains(one));
        let number = transaction.number;
        match transaction.phase {
            Phase::Prepare(outcome) => {
                for (_, group) in groups {
                    let end = partition::Command::EndTransaction(transaction.marker(outcome));
                    self.call(Step::Partition(group, end)).await?;
                }
                for group in &transaction.participants.groups {
                    let end = Command::EndInGroup(group.clone(), transaction.marker(outcome));
                    self.ask(end).await?;
                }
                Some(Action::Complete(number))
            }
            Phase::Staging => {
                let (abort, mut is_stored) = (transaction.marker(Outcome::Abort), true);
                for (partition, group) in groups {
                    let probe = partition::Command::Probe {
                        abort,
                        next_sequence: transaction.awaited[&partition],
                    };
                    let found = self.call(Step::Partition(group, probe)).await?;
                    is_stored &=
                        matches!(found, Response::Partition(partition::Response::BatchStored));
                }
                if !is_stored {
                    self.count(Counter::SettledAsAborted);
                }
                Some(Action::Settle(number, Outcome::commit_if(is_stored)))
            }
            Phase::Ongoing if self.percent(3) => Some(Action::Abort(number)),
            _ => None,
        }
    }

    async fn act(&self, owner: &Owner, action: Action) -> Option<Answer> {
        self.ask(Command::Act(owner.clone(), action)).await
    }

    async fn ask(&self, command: Command) -> Option<Answer> {
        match self.call(of_coordinator(command.into())).await? {
            Response::Coordinator(coordinator::Response::Transaction(answer))
                if !matches!(answer, Answer::Refused(_)) =>
            {
                Some(answer)
            }
            _ => None,
        }
    }

    /// Repeats a step until it is answered. `None` if a partition refuses it.
    async fn call(&self, step: Step) -> Option<Response> {
        loop {
            match self.send(step.clone()).await {
                Some(Ok(response)) => return Some(response),
                Some(Err(Error::Partition(_))) => return None,
                _ => self.pause().await,
            }
        }
    }
}

/// The offsets that transactions have committed, in a coordinator's snapshot.
pub(crate) fn offsets_in(snapshot: &[u8]) -> Checked<BTreeSet<u64>> {
    let machine = CoordinatorMachine::new(snapshot, coordinator::Limits::default());
    let machine = machine.or_else(|bad| broken(Check::StateFollowsLog, bad.to_string()))?;
    Ok(match machine.decide(fetch_offsets(), Timestamp(0)) {
        Ok(Decision::Answer { response, .. }) => offsets_of(response),
        _ => BTreeSet::new(),
    })
}

fn fetch_offsets() -> coordinator::Command {
    coordinator::Command::FetchOffsets(FetchOffsets {
        group: GROUP.into(),
        member: None,
        partitions: None,
    })
}

fn offsets_of(response: coordinator::Response) -> BTreeSet<u64> {
    let coordinator::Response::Offsets(offsets) = response else {
        return BTreeSet::new();
    };
    let committed = offsets.into_iter().filter_map(|(_, committed)| committed);
    committed.map(|it| it.offset).collect()
}

fn of_coordinator(command: coordinator::Command) -> Step {
    Step::Coordinator(GroupId(COORDINATOR_GROUP), Box::new(command))
}

fn partition(index: u32) -> TopicIdPartition {
    TopicIdPartition {
        topic: TopicId::default(),
        index: PartitionIndex(index),
    }
}

fn partitions() -> impl Iterator<Item = (TopicIdPartition, GroupId)> {
    (0..).map(partition).zip(TRANSACTIONAL_GROUPS)
}

/// Appends the records of a transaction, which carry `id` as their timestamp. One has a key of its
/// own, so that compaction leaves a trace of each committed transaction.
fn write(group: GroupId, id: u64, end: &End, sequence: Sequence, number: u64) -> Step {
    let mut builder = BatchBuilder::new();
    for key in [id, shared_key(id)].map(u64::to_be_bytes) {
        let record = NewRecord {
            key: Some(&key),
            value: Some(&key),
            timestamp_ms: id.cast_signed(),
            ..NewRecord::default()
        };
        builder.append(&record).expect("the record is small");
    }
    let stamp = ProducerStamp {
        id: end.producer.id,
        epoch: end.producer.epoch,
        sequence,
    };
    let batch = builder
        .finish_transactional(&mut Compressor::new(Compression::None), stamp)
        .expect("it has a record");
    let header = BatchHeader::parse(&batch).expect("it was just built");
    let first_sequence = partition::FirstSequence::Zero;
    Step::Partition(
        group,
        partition::Command::Produce {
            batch,
            header,
            first_sequence,
            transaction: Some(partition::Verification {
                number,
                shares_epoch: end.protocol == Protocol::V1,
            }),
        },
    )
}
