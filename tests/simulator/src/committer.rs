//! A client that commits increasing offsets of a consumer group, and checks at the end which one is
//! stored.
//!
//! An offset that was acknowledged stays until a higher one takes its place: whatever is committed
//! at the end is no lower than the last that was acknowledged.

use std::sync::Arc;

use highwater_consensus::{GroupId, Outcome};
use highwater_coordinator::{self as coordinator, Commit, CommitItem, FetchOffsets, Response};
use highwater_machines::{self as replica, Command, GroupMachine};
use highwater_proto::{PartitionIndex, TopicId, TopicIdPartition};
use uuid::Uuid;

use super::attempt::Attempt;
use super::chance::Chance;
use super::plan::NodeId;
use super::producer::AttemptId;
use super::schedule::MS;
use super::traffic::{PATIENCE, Told};
use super::violation::{Check, Checked, broken};
use super::world::{Event, World};

/// Longest pause between two commits, in microseconds.
const THINK_TIME: u64 = 60 * MS;
/// Bytes of the text beside an offset: so many that a coordinator's log is soon longer than it
/// keeps.
const METADATA_BYTES: usize = 900;

/// See the module's documentation.
#[derive(Debug)]
pub(super) struct Committer {
    group: GroupId,
    target: NodeId,
    /// The last offset that was sent.
    sent: u64,
    /// The last one that was acknowledged.
    acked: u64,
    /// What it waits for.
    waits_for: Option<AttemptId>,
    stage: Stage,
    chance: Chance,
}

/// What it does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// It commits.
    Trouble,
    /// The trouble is over: it commits once more.
    Last,
    /// It looks what is committed.
    Look,
    Done,
}

/// What is committed for.
fn partition() -> TopicIdPartition {
    TopicIdPartition {
        topic: TopicId(Uuid::from_u128(1)),
        index: PartitionIndex(0),
    }
}

fn group() -> Arc<str> {
    Arc::from("billing")
}

/// The command that commits an offset, and the memory that it holds.
pub(super) fn commit(offset: u64) -> (Command, usize) {
    let item = CommitItem {
        partition: partition(),
        offset,
        leader_epoch: None,
        metadata: "x".repeat(METADATA_BYTES),
    };
    let commit = Commit {
        group: group(),
        member: None,
        items: vec![item],
    };
    let command = coordinator::Command::Commit(commit);
    (Command::Coordinator(command), METADATA_BYTES)
}

/// The command that asks what is committed.
pub(super) fn fetch() -> (Command, usize) {
    let fetch = FetchOffsets {
        group: group(),
        member: None,
        partitions: Some(vec![partition()]),
    };
    let command = coordinator::Command::FetchOffsets(fetch);
    (Command::Coordinator(command), 0)
}

impl Committer {
    /// The trouble is over.
    pub(super) fn begin_end(&mut self) {
        self.stage = Stage::Last;
    }

    /// What has not come back yet.
    pub(super) fn missing(&self) -> Option<String> {
        let is_done = self.stage == Stage::Done;
        (!is_done).then(|| format!("offset {} of the consumer group is not found", self.sent))
    }

    /// A coordinator answered. An acknowledgement counts even if the client stopped waiting.
    pub(super) fn answered(&mut self, asked: &Attempt, outcome: &Outcome<GroupMachine>) -> Checked {
        let Ok(replica::Response::Coordinator(response)) = outcome else {
            return Ok(());
        };
        match (asked, response) {
            (Attempt::Commit { offset, .. }, Response::Items(refused)) => {
                if let [Some(error)] = &refused[..] {
                    return broken(Check::ExpectedErrors, format!("{error} to {asked}"));
                }
                self.acked = self.acked.max(*offset);
                if self.stage == Stage::Last {
                    self.stage = Stage::Look;
                }
            }
            (Attempt::Committed { .. }, Response::Offsets(offsets)) => {
                let found = offsets.iter().find_map(|(_, at)| at.as_ref());
                let found = found.map_or(0, |at| at.offset);
                if !(self.acked..=self.sent).contains(&found) {
                    let (acked, sent) = (self.acked, self.sent);
                    let detail = format!(
                        "offset {found} is committed, {acked} was acknowledged and {sent} sent"
                    );
                    return broken(Check::NoAckedLoss, detail);
                }
                self.stage = Stage::Done;
            }
            _ => {}
        }
        Ok(())
    }
}

impl World {
    /// Adds one where there is a coordinator.
    pub(super) fn add_committer(&mut self, chance: Chance) {
        self.committer = self.plan.coordinator.as_ref().map(|plan| Committer {
            group: plan.group,
            target: NodeId(0),
            sent: 0,
            acked: 0,
            waits_for: None,
            stage: Stage::Trouble,
            chance,
        });
        if self.committer.is_some() {
            self.schedule.after(10 * MS, Event::Commit);
        }
    }

    /// It sends its next request, if it waits for none.
    pub(super) fn commit(&mut self) {
        let Some(committer) = &mut self.committer else {
            return;
        };
        if committer.waits_for.is_some() || committer.stage == Stage::Done {
            return;
        }
        let group = committer.group;
        let asked = if committer.stage == Stage::Look {
            Attempt::Committed { group }
        } else {
            committer.sent += 1;
            let offset = committer.sent;
            Attempt::Commit { group, offset }
        };
        self.next_attempt += 1;
        let attempt = self.next_attempt;
        committer.waits_for = Some(attempt);
        let (target, delay) = (committer.target, committer.chance.within(30..=MS));
        self.note(format_args!("{asked} goes as {attempt} to {target}"));
        self.attempts.insert(attempt, asked);
        self.schedule.after(delay, Event::Request(target, attempt));
        self.schedule.after(PATIENCE, Event::Timeout(attempt));
    }

    /// It hears of its request, or waits no longer.
    pub(super) fn hear_committer(&mut self, attempt: AttemptId, told: Told) {
        let Some(committer) = &mut self.committer else {
            return;
        };
        if committer.waits_for != Some(attempt) {
            return;
        }
        committer.waits_for = None;
        if told != Told::Done {
            committer.target = NodeId(committer.chance.place(self.plan.nodes));
        }
        let pause = committer.chance.within(MS..=THINK_TIME);
        self.schedule.after(pause, Event::Commit);
    }
}
