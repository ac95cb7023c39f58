//! The stage of the scripts about classic groups. All requests go to the group `g`.
//!
//! - `Join M [new|offered] [type=..] [protocols=x,y] [topics=t,u]`: without `new` or `offered`,
//!   the client sent the id.
//! - `Sync M [protocol=..] [M:t:0 ..]`: the leader names a partition for each member.
//! - `Heartbeat M`, `Leave M ..`, `Commit M t:0 OFFSET`.
//! - `TxnCommit M t:0 OFFSET` stages an offset in a transaction, and `EndTxn` commits that.
//! - `disconnect M` drops the member's parked request.
//! - `in-each-state COMMAND ; COMMAND ..` runs the commands in each of the [`STATES`].
//!
//! A member is `id` or `id/instance`, and `-` is the empty id. Requests name the current generation
//! unless they have `generation=`. Parked requests are resumed after each command, as a broker
//! does. Sessions last 100 ms, rebalances 200 ms, and the initial delay 30 ms. All other commands
//! are those of [`Coordinator`].

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_kafka::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, ConsumerProtocolTopicPartitions,
};
use highwater_proto::transaction::{Marker, Outcome, Producer};
use highwater_testscript::{Command as Line, Stage};
use proptest::prelude::*;

use super::stage::Coordinator;
use crate::classic::{
    Action, Answer, Generation, Identity, Join, MemberId, Phase, Profile, Protocol, Request,
    SyncGroup,
};
use crate::transaction::{self, OffsetsToStage};
use crate::{Command, CommitItem, Error, GroupKind, GroupView, KafkaCommit, Limits, Response};

/// Kafka's states, and how a group gets into each. `a` leads, `b` follows, and `s` is static.
const STATES: [(&str, &[&str]); 5] = [
    ("Dead", &[]),
    ("Empty", &[JOINS, SYNCS, "Leave a b s"]),
    (
        "Preparing",
        &[JOINS, SYNCS, "Join z new ; disconnect z ; Leave z"],
    ),
    ("Completing", &[JOINS]),
    ("Stable", &[JOINS, SYNCS]),
];
const JOINS: &str = "Join a new ; Join b new ; Join s/i new ; tick 30";
const SYNCS: &str = "Sync a a:t:0 b:t:1 s:t:2 ; Sync b ; Sync s";

pub(super) struct ClassicStage {
    coordinator: Coordinator,
    parked: BTreeMap<Arc<str>, Action>,
}

impl Default for ClassicStage {
    fn default() -> Self {
        let limits = Limits {
            max_groups: 2,
            max_members: 5,
            max_bytes: 16 << 10,
            initial_rebalance_delay_ms: 30,
            ..Limits::default()
        };
        let mut stage = Self {
            coordinator: Coordinator::new(limits),
            parked: BTreeMap::new(),
        };
        stage.run("topics t=3 u=1");
        stage
    }
}

impl Stage for ClassicStage {
    fn command(&mut self, line: &Line<'_>) -> Result<Vec<String>, String> {
        let before = self.state();
        let mut said = match line.name {
            "in-each-state" => return Ok(in_each_state(&line.arguments.join(" "))),
            "Join" | "Sync" | "Heartbeat" | "Leave" => vec![self.request(line)?],
            "Commit" => vec![self.commit(line)?],
            "TxnCommit" => vec![self.stage_offsets(line)?],
            "EndTxn" => vec![self.end_transaction()],
            "disconnect" => {
                self.parked.remove(line.argument(0)?);
                Vec::new()
            }
            _ => self.coordinator.command(line)?,
        };
        for (member, action) in self.parked.clone() {
            let answer = self.ask(action);
            if !matches!(answer, Ok(Answer::Parked { .. })) {
                self.parked.remove(&member);
                said.push(format!("{member} is answered: {}", say(answer)));
            }
        }
        let after = self.state();
        if after != before {
            said.push(format!("-> {after}"));
        }
        self.coordinator.check_snapshot();
        Ok(said)
    }
}

impl ClassicStage {
    fn run(&mut self, lines: &str) -> Vec<String> {
        let said = lines
            .split(" ; ")
            .map(|line| self.command(&Line::parse(line)));
        said.flat_map(|said| said.unwrap_or_else(|error| vec![error]))
            .collect()
    }

    fn group(&mut self) -> Option<Box<GroupView>> {
        let (at, catalog) = (self.coordinator.clock(), self.coordinator.catalog());
        let group = "g".into();
        match self
            .coordinator
            .decide(Command::Describe { group, at, catalog })
        {
            Ok(Response::Group(group)) => Some(group),
            _ => None,
        }
    }

    fn generation(&mut self) -> Generation {
        match self.group().map(|group| group.kind) {
            Some(GroupKind::Classic(generation)) => generation,
            _ => Generation::default(),
        }
    }

    fn state(&mut self) -> String {
        let Some(group) = self.group() else {
            return "Dead".to_owned();
        };
        let members: Vec<_> = group.members.iter().map(|member| &*member.id).collect();
        match &group.kind {
            GroupKind::Classic(now) => {
                format!("{:?} {} [{}]", now.phase, now.id, members.join(" "))
            }
            kind => format!("{kind:?} [{}]", members.join(" ")),
        }
    }

    fn named_generation(&mut self, line: &Line<'_>) -> i32 {
        let named = line.value("generation").map(|text| text.parse().unwrap());
        named.unwrap_or_else(|| self.generation().id)
    }

    fn request(&mut self, line: &Line<'_>) -> Result<String, String> {
        let (sender, generation) = (identity(line.argument(0)?), self.named_generation(line));
        let member = Arc::clone(&sender.member);
        let (action, resume) = match line.name {
            "Join" => (join(sender.clone(), line), Some(Action::ResumeJoin(sender))),
            "Sync" => (
                sync(sender.clone(), generation, line),
                Some(Action::ResumeSync(sender, generation)),
            ),
            "Heartbeat" => (Action::Heartbeat(sender, generation), None),
            _ => (
                Action::Leave(line.arguments.iter().copied().map(identity).collect()),
                None,
            ),
        };
        let answer = self.ask(action);
        if let (Ok(Answer::Parked { .. }), Some(resume)) = (&answer, resume) {
            self.parked.insert(member, resume);
        }
        Ok(say(answer))
    }

    fn ask(&mut self, action: Action) -> Result<Answer, Error> {
        let (group, at) = ("g".into(), self.coordinator.clock());
        let catalog = Arc::default();
        let request = Box::new(Request {
            group,
            action,
            catalog,
            at,
        });
        match self.coordinator.decide(Command::Classic(request))? {
            Response::Classic(answer) => Ok(answer),
            other => panic!("{other:?}"),
        }
    }

    fn commit(&mut self, line: &Line<'_>) -> Result<String, String> {
        let commit = Command::KafkaCommit(self.offsets(line)?);
        Ok(code(self.coordinator.decide(commit).err()))
    }

    fn stage_offsets(&mut self, line: &Line<'_>) -> Result<String, String> {
        let offsets = OffsetsToStage::Kafka(self.offsets(line)?);
        Ok(self.transact(transaction::Command::StageOffsets {
            producer_id: Producer::new(1, 0).id,
            number: 0,
            offsets,
        }))
    }

    fn end_transaction(&mut self) -> String {
        let marker = Marker {
            producer: Producer::new(1, 0),
            number: 0,
            outcome: Outcome::commit_if(true),
            ends_epoch: false,
        };
        self.transact(transaction::Command::EndInGroup("g".into(), marker))
    }

    fn transact(&mut self, command: transaction::Command) -> String {
        code(match self.coordinator.decide(command.into()) {
            Ok(Response::Transaction(transaction::Answer::Refused(error))) => Some(error),
            decided => decided.err(),
        })
    }

    fn offsets(&mut self, line: &Line<'_>) -> Result<KafkaCommit, String> {
        let offset = line.number(2)?;
        let partitions = self.coordinator.partitions(line.argument(1)?)?;
        let items = partitions.into_iter().map(|partition| CommitItem {
            partition,
            offset,
            leader_epoch: None,
            metadata: String::new(),
        });
        Ok(KafkaCommit {
            group: "g".into(),
            identity: identity(line.argument(0)?),
            generation: self.named_generation(line),
            items: items.collect(),
            cleared: Vec::new(),
            at: self.coordinator.clock(),
        })
    }
}

fn in_each_state(lines: &str) -> Vec<String> {
    let outcomes = STATES.map(|(name, way)| {
        let mut stage = ClassicStage::default();
        for lines in way {
            stage.run(lines);
        }
        assert!(stage.state().starts_with(name), "{name}");
        format!("{name:<10}  {}", stage.run(lines).join("; "))
    });
    outcomes.into()
}

fn identity(text: &str) -> Identity {
    let mut parts = text.trim_start_matches('-').split('/').map(Arc::from);
    Identity {
        member: parts.next().unwrap(),
        instance: parts.next(),
    }
}

fn join(sender: Identity, line: &Line<'_>) -> Action {
    let list = |key, default| {
        let names = line.value(key).unwrap_or(default).split_terminator(',');
        names.map(str::to_owned)
    };
    let metadata = ConsumerProtocolSubscription::bytes_of(list("topics", "t").collect()).unwrap();
    let protocols = list("protocols", "range").map(|name| Protocol {
        name,
        metadata: metadata.clone(),
    });
    Action::Join(Join {
        profile: Arc::new(Profile {
            id: sender.member,
            instance: sender.instance,
            client_id: "test".to_owned(),
            client_host: "::1".to_owned(),
            session_timeout_ms: 100,
            rebalance_timeout_ms: 200,
            protocols: protocols.collect(),
        }),
        id: match line.argument(1) {
            Ok("new") => MemberId::New,
            Ok("offered") => MemberId::Offered,
            _ => MemberId::Known,
        },
        protocol_type: line.value("type").unwrap_or("consumer").to_owned(),
    })
}

fn sync(identity: Identity, generation: i32, line: &Line<'_>) -> Action {
    let assignments = line.arguments.iter().filter_map(|word| {
        let (member, partition) = word.split_once(':')?;
        let (topic, index) = partition.split_once(':')?;
        let (topic, partitions) = (topic.to_owned(), vec![index.parse().unwrap()]);
        let topics = vec![ConsumerProtocolTopicPartitions { topic, partitions }];
        Some((
            member.into(),
            ConsumerProtocolAssignment::bytes_of(topics).unwrap(),
        ))
    });
    Action::Sync(SyncGroup {
        identity,
        generation,
        protocol_type: line.value("type").map(str::to_owned),
        protocol: line.value("protocol").map(str::to_owned),
        assignments: assignments.collect(),
    })
}

fn code(error: Option<Error>) -> String {
    error
        .map_or("NONE", |error| error.reason().name())
        .to_owned()
}

fn say(answer: Result<Answer, Error>) -> String {
    match answer {
        Err(error) => code(Some(error)),
        Ok(Answer::Alive) => code(None),
        Ok(Answer::Rebalancing) => code(Some(Error::Rebalancing)),
        Ok(Answer::IdRequired) => "MEMBER_ID_REQUIRED".to_owned(),
        Ok(Answer::Parked { .. }) => "parked".to_owned(),
        Ok(Answer::Left(refusals)) => Vec::from_iter(refusals.into_iter().map(code)).join(" "),
        Ok(Answer::Joined(joined)) => {
            let now = &joined.generation;
            let mut said = format!(
                "generation {}, {}, leader {}",
                now.id, now.protocol, now.leader
            );
            if !joined.members.is_empty() {
                said += &format!(", {} members", joined.members.len());
            }
            if let Some(old) = &joined.replaced_leader {
                said += &format!(", keeps the assignments of {old}");
            }
            said
        }
        Ok(Answer::Assigned(assigned)) if assigned.assignment.is_empty() => "no bytes".to_owned(),
        Ok(Answer::Assigned(assigned)) => {
            let decoded = ConsumerProtocolAssignment::decode_prefix(assigned.assignment, 1 << 10);
            match decoded.unwrap().assigned_partitions.first() {
                Some(first) => format!("assigned {}:{}", first.topic, first.partitions[0]),
                // In a group of both protocols, the coordinator may have none for this member.
                None => "assigned nothing".to_owned(),
            }
        }
    }
}

#[test]
fn a_full_coordinator_refuses_growth_and_still_rebalances() {
    let mut stage = ClassicStage::default();
    stage.run("Join a new ; tick 30 ; Sync a a:t:0 ; topics t=1000");
    let is_refused = |index| stage.run(&format!("Commit a t:{index} 1")) == ["LIMIT_EXCEEDED"];
    assert!((0..1_000).any(is_refused));
    assert_eq!(stage.run("Join b new"), ["LIMIT_EXCEEDED"]);
    assert_eq!(stage.run("Join a topics=t,u"), ["LIMIT_EXCEEDED"]);
    stage.run("Join a ; Sync a a:t:1");
    assert_eq!(stage.state(), "Stable 2 [a]");
}

#[test]
fn an_id_whose_removal_was_retracted_still_expires() {
    let mut stage = ClassicStage::default();
    stage.run("Join a new ; Join b offered ; hold ; Leave b ; tick 30 ; tick 70 ; retract");
    stage.parked.clear();
    stage.run("tick 2000 ; tick 2000 ; expire-offsets 0");
    assert_eq!(stage.state(), "Dead");
}

#[test]
fn a_static_member_expires_after_two_conversions_that_were_committed_together() {
    let mut stage = ClassicStage::default();
    stage.run("Join a/i new ; hold ; join g b t ; Leave b ; commit-held");
    assert_eq!(stage.state(), "Preparing 4 [a]");
    stage.run("tick 2000 ; tick 2000 ; expire-offsets 0");
    assert_eq!(stage.state(), "Dead");
}

/// `N` stands for a new member id and `M` for one of the last few.
const RANDOM_COMMANDS: &[&str] = &[
    "Join N new",
    "Join N offered",
    "Join N/i new protocols=sticky,range",
    "Join M",
    "Join M protocols=sticky",
    "Join M topics=u",
    "Sync M M:t:0",
    "Heartbeat M",
    "Leave M",
    "Commit M u:0 1",
    "disconnect M",
    "tick 30",
    "tick 70",
    "hold",
    "commit-held",
    "retract",
    "failover",
    "commit-held ; snapshot",
    "expire-offsets 50",
    "delete g",
    "join g N t",
];

proptest! {
    #[test]
    fn any_history_keeps_the_invariants_and_silence_empties_the_group(
        steps in prop::collection::vec((prop::sample::select(RANDOM_COMMANDS), 0..3), 0..80),
    ) {
        let mut stage = ClassicStage::default();
        let mut newest = 0;
        for (command, age) in steps {
            newest += i32::from(command.contains('N'));
            let command = command.replace('N', &format!("m{newest}"));
            stage.run(&command.replace('M', &format!("m{}", newest - age)));
            let Some(group) = stage.group() else { continue };
            let GroupKind::Classic(generation) = &group.kind else { continue };
            prop_assert_eq!(generation.phase == Phase::Empty, group.members.is_empty());
            if matches!(generation.phase, Phase::Completing | Phase::Stable) {
                prop_assert!(group.members.iter().any(|member| member.id == generation.leader));
                prop_assert!(!generation.protocol.is_empty());
            }
        }
        stage.parked.clear();
        stage.run("commit-held ; tick 2000 ; tick 2000 ; fill ; expire-offsets 0");
        prop_assert_eq!(stage.state(), "Dead");
    }
}
