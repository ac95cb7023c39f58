//! The stage for scripts about transactions. An owner is written `id` or `group/member/lane`, a
//! producer `id.epoch`. Commands that it does not know go to the stage of groups.

use highwater_consensus::machine::Timestamp;
use highwater_proto::transaction::{Marker, Outcome, Producer};
use highwater_proto::{ProducerId, Sequence, TopicIdPartition};
use highwater_testscript as script;

use super::stage::Coordinator;
use crate::transaction::{
    Action, Answer, Command, End, Init, Losses, OffsetsToStage, Owner, Participants, Protocol,
    Remnant, Traced,
};
use crate::{Commit, CommitItem, Epoch, Limits, Response};

type Line<'a> = script::Command<'a>;

pub(crate) struct TransactionStage(Coordinator);

impl Default for TransactionStage {
    fn default() -> Self {
        Self(Coordinator::new(Limits {
            max_owners: 4,
            max_participants: 3,
            ..Limits::default()
        }))
    }
}

impl script::Stage for TransactionStage {
    fn command(&mut self, line: &Line<'_>) -> Result<Vec<String>, String> {
        let Some(command) = self.parse(line) else {
            return self.0.command(line);
        };
        for _ in 1..number(line, "times", 1) {
            self.0.decide(command.clone().into()).unwrap();
        }
        let answer = match self.0.decide(command.into()) {
            Ok(Response::Transaction(answer)) => answer,
            other => Answer::Refused(other.unwrap_err()),
        };
        self.0.check_snapshot();
        let show = |producer: Producer| format!("{}.{}", producer.id, producer.epoch);
        let said = match answer {
            Answer::Refused(error) => error.reason().to_string(),
            Answer::Producer(producer) => show(producer),
            Answer::Transactions(all) => {
                let all = all.iter().map(|(owner, one)| {
                    let partitions = Vec::from_iter(one.participants.partitions.iter().copied());
                    let (producer, partitions) = (show(one.producer), self.0.name(&partitions));
                    format!("{owner} {producer} {:?} in {partitions}", one.phase)
                });
                format!("[{}]", all.collect::<Vec<_>>().join(", "))
            }
            Answer::Traced(traced) => traced.first().map_or("nobody's".to_owned(), show_traced),
            other => format!("{other:?}"),
        };
        Ok(vec![format!(
            "{} => {said}",
            [&[line.name], &line.arguments[..]].concat().join(" ")
        )])
    }
}

impl TransactionStage {
    fn parse(&self, line: &Line<'_>) -> Option<Command> {
        let word = |at| line.argument(at).unwrap();
        let losses = || self.losses(line).into();
        let (spare_id, number) = (
            ProducerId(number(line, "spare", 1).cast_signed()),
            number(line, "number", 0),
        );
        let outcome = Outcome::commit_if(line.arguments.contains(&"commit"));
        let participants = || Participants {
            partitions: self.partitions(line, "in").collect(),
            groups: line.value("group").into_iter().map(Into::into).collect(),
        };
        let end = |protocol| End {
            spare_id: Some(spare_id),
            offsets: line.value("offset").map(|_| self.offsets(line)),
            awaited: self
                .partitions(line, "with")
                .map(|one| (one, Sequence(1)))
                .collect(),
            ..End::new(producer(word(1)), outcome, protocol)
        };
        let act = |action| Command::Act(owner(word(0)), action);
        Some(match line.name {
            "init" => act(Action::Init(Init {
                previous: line.value("previous").map(producer),
                timeout_ms: 1_000,
                is_native: line.arguments.contains(&"native"),
                spare_id,
            })),
            "enlist" => act(Action::Enlist(producer(word(1)), participants(), losses())),
            "review" => act(Action::Review(losses())),
            "verify" => act(Action::Verify(producer(word(1)), participants())),
            "end1" => act(Action::End(end(Protocol::V1))),
            "end2" => act(Action::End(end(Protocol::V2))),
            "check" => act(Action::CheckEnd(end(Protocol::V2))),
            "timeout" => act(Action::Abort(number)),
            "settle" => act(Action::Settle(number, outcome)),
            "complete" => act(Action::Complete(number)),
            "stage" => {
                let offsets = OffsetsToStage::Native(self.offsets(line));
                Command::StageOffsets {
                    producer_id: producer(word(1)).id,
                    number,
                    offsets,
                }
            }
            "marker" => {
                let marker = Marker {
                    producer: producer(word(1)),
                    number,
                    outcome,
                    ends_epoch: false,
                };
                Command::EndInGroup(word(0).into(), marker)
            }
            "claim" => Command::Claim(
                self.partitions(line, "in")
                    .map(|one| (producer(word(0)), one))
                    .collect(),
            ),
            "trace" => Command::Trace(vec![self.remnant(line)]),
            "expire" => Command::Expire {
                retention_ms: line.number(0).unwrap(),
                trusted: Timestamp(self.0.clock().as_millis().try_into().unwrap()),
            },
            "show" => Command::List,
            _ => return None,
        })
    }

    /// `loss=7` in `lost=t:0`, or in `coordinator=1` of two.
    fn losses(&self, line: &Line<'_>) -> Losses {
        let loss = number(line, "loss", 0);
        let partitions = self.partitions(line, "lost").map(|one| (one, loss));
        let hit = number(line, "coordinator", u64::MAX);
        let coordinators = (0..2).map(|index| if index == hit { loss } else { 0 });
        Losses::new(partitions.collect(), coordinators.collect())
    }

    /// Records with `in=t:0`, otherwise staged offsets.
    fn remnant(&self, line: &Line<'_>) -> Remnant {
        let partition = line.value("in").map(|_| self.partitions(line, "in"));
        Remnant {
            producer: producer(line.arguments[0]),
            partition: partition.and_then(|mut named| named.next()),
            number: number(line, "number", 0),
            is_announced: line.arguments.contains(&"announced"),
        }
    }

    fn partitions(
        &self,
        line: &Line<'_>,
        key: &str,
    ) -> impl Iterator<Item = TopicIdPartition> + use<> {
        self.0
            .partitions(line.value(key).unwrap_or_default())
            .unwrap()
            .into_iter()
    }

    /// `offset=7 of=t:0 epoch=2`, for the group and member of the first argument.
    fn offsets(&self, line: &Line<'_>) -> Commit {
        let mut names = line.arguments[0].split('/');
        let offset = number(line, "offset", 0);
        let item = |partition| CommitItem {
            partition,
            offset,
            leader_epoch: None,
            metadata: String::new(),
        };
        Commit {
            group: names.next().unwrap().into(),
            member: names
                .next()
                .map(|member| (member.into(), Epoch(number(line, "epoch", 0)))),
            items: self.partitions(line, "of").map(item).collect(),
        }
    }
}

fn show_traced(traced: &Traced) -> String {
    let end = traced.marker.map_or("no outcome".to_owned(), |marker| {
        format!("{:?} of number {}", marker.outcome, marker.number)
    });
    let state = if traced.is_staging {
        "staging"
    } else if traced.is_unfinished {
        "unfinished"
    } else {
        "over"
    };
    let doubt = if traced.is_given_up { ", given up" } else { "" };
    format!("{}: {state}, {end}{doubt}", traced.owner)
}

fn number(line: &Line<'_>, key: &str, default: u64) -> u64 {
    line.value(key)
        .map_or(default, |text| text.parse().unwrap())
}

fn producer(text: &str) -> Producer {
    let (id, epoch) = text.split_once('.').unwrap();
    Producer::new(id.parse().unwrap(), epoch.parse().unwrap())
}

fn owner(text: &str) -> Owner {
    match text.split('/').collect::<Vec<_>>()[..] {
        [group, member, lane] => Owner::Member {
            group: group.into(),
            member: member.into(),
            lane: lane.parse().unwrap(),
        },
        _ => Owner::Id(text.into()),
    }
}
