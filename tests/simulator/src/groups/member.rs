//! One member of the group, from its join until it leaves, crashes or is removed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_coordinator::classic::{
    self, Action, Answer, Identity, Join, Joined, MemberId, Profile, SyncGroup,
};
use highwater_coordinator::{
    Command, Commit, CommitItem, Dialect, Epoch, Error, Heartbeat, HeartbeatKind, KafkaCommit,
    Omitted, Response, Subscription, Tasks,
};
use highwater_kafka::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, ConsumerProtocolTopicPartitions,
    PROTOCOL_TYPE,
};
use highwater_proto::TopicIdPartition;

use super::tenures::Tenure;
use super::{GROUP, Group, PARTITIONS, TOPIC, partition};
use crate::counts::Counter;
use crate::schedule::{MS, SECOND};
use crate::violation::{Check, Checked, broken};

/// The session and rebalance timeout.
const TIMEOUT_MS: u32 = 1_500;
/// Memory for decoding an assignment.
const DECODE_BYTES: usize = 1 << 20;

/// How a member speaks to the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    /// Highwater's own client.
    Native,
    /// Kafka's `ConsumerGroupHeartbeat`, of KIP-848.
    Consumer,
    /// Kafka's `JoinGroup` and `SyncGroup`, with an eager assignor.
    Classic,
}

impl Protocol {
    pub(super) const ALL: &[Self] = &[Self::Native, Self::Consumer, Self::Classic];
}

/// See the module's documentation.
pub(super) struct Member<'a> {
    group: &'a Group,
    protocol: Protocol,
    id: Arc<str>,
    instance: Option<Arc<str>>,
    /// Its epoch or generation.
    epoch: u64,
    owned: BTreeMap<TopicIdPartition, Tenure>,
}

/// What a member does after some work.
#[derive(PartialEq, Eq)]
enum Next {
    Stay,
    Leave,
    Crash,
}

impl<'a> Member<'a> {
    pub(super) fn new(group: &'a Group, protocol: Protocol, instance: Option<Arc<str>>) -> Self {
        Self {
            id: format!("{protocol:?}-{}", group.link.new_id()).into(),
            group,
            protocol,
            instance,
            epoch: 0,
            owned: BTreeMap::new(),
        }
    }

    pub(super) async fn live(mut self) -> Checked {
        let leave = if self.protocol == Protocol::Classic {
            let leave = self.request(Action::Leave(vec![self.identity()]));
            (self.follow_generations().await? == Next::Leave).then_some(leave)
        } else {
            let leave = self.heartbeat(match self.instance {
                Some(_) => HeartbeatKind::LeaveForAWhile,
                None => HeartbeatKind::Leave,
            });
            (self.follow_assignments().await? == Next::Leave).then_some(leave)
        };
        if let Some(leave) = leave {
            self.group.ask_once(leave).await?;
        }
        Ok(())
    }

    /// Works for a while, sometimes for longer than its session, and then commits.
    async fn work(&self) -> Checked<Next> {
        let link = &self.group.link;
        let happens = |percent| !link.is_calm() && link.percent(percent);
        let longest = if happens(4) { 5 * SECOND } else { 300 * MS };
        let takes = link.chance().within(MS..=longest);
        link.sleep(takes).await;
        if !self.owned.is_empty() {
            self.commit().await?;
        }
        Ok(if self.group.is_settled() || happens(1) {
            Next::Crash
        } else if happens(3) {
            Next::Leave
        } else {
            Next::Stay
        })
    }

    async fn commit(&self) -> Checked {
        let Group { link, tenures, .. } = self.group;
        let (offset, is_calm) = (link.new_id(), link.is_calm());
        let items = Vec::from_iter(self.owned.keys().map(|partition| {
            tenures.borrow_mut().commit_sent(*partition, offset);
            CommitItem {
                partition: *partition,
                offset,
                leader_epoch: None,
                metadata: String::new(),
            }
        }));
        let command = match self.protocol {
            Protocol::Native => Command::Commit(Commit {
                group: GROUP.into(),
                member: Some((Arc::clone(&self.id), Epoch(self.epoch))),
                items,
            }),
            Protocol::Consumer | Protocol::Classic => Command::KafkaCommit(KafkaCommit {
                group: GROUP.into(),
                identity: self.identity(),
                generation: self.generation(),
                items,
                cleared: Vec::new(),
                at: Duration::ZERO,
            }),
        };
        let answer = self.group.ask(command).await?;
        for (at, tenure) in self.owned.values().enumerate() {
            let is_accepted = match &answer {
                Ok(Response::Items(refusals)) => refusals[at].is_none(),
                whole => whole.is_ok(),
            };
            if is_accepted {
                tenures.borrow_mut().committed(tenure, offset, is_calm)?;
            } else if tenures.borrow().successor(tenure, offset).is_some() {
                link.count(Counter::ZombieCommits);
            }
        }
        Ok(())
    }

    /// The coordinator has accepted a heartbeat that was `sent` with all that it owns.
    fn confirmed(&self, sent: u64) -> Checked {
        let tenures = self.group.tenures.borrow();
        (self.owned.values()).try_for_each(|it| tenures.accepted("a heartbeat", it, sent))
    }

    /// Begins to own a partition, by the answer to what it `asked`.
    fn take(&mut self, partition: TopicIdPartition, asked: u64) {
        let Group { link, tenures, .. } = self.group;
        let tenure = Tenure {
            partition,
            member: Arc::clone(&self.id),
            is_classic: self.protocol == Protocol::Classic,
            asked,
            given: link.new_id(),
        };
        let before = tenures.borrow_mut().begin(tenure.clone());
        if let Some(before) = before.filter(|it| it.member != self.id) {
            link.count(Counter::Handovers);
            if self.instance.is_some() {
                link.count(Counter::HandoversToStatic);
            }
            if before.is_classic != tenure.is_classic {
                link.count(Counter::HandoversBetweenProtocols);
            }
        }
        self.owned.insert(partition, tenure);
    }

    fn identity(&self) -> Identity {
        Identity {
            member: Arc::clone(&self.id),
            instance: self.instance.clone(),
        }
    }

    fn generation(&self) -> i32 {
        i32::try_from(self.epoch).unwrap_or(i32::MAX)
    }
}

/// The protocol of KIP-848, in both dialects.
impl Member<'_> {
    async fn follow_assignments(&mut self) -> Checked<Next> {
        let (link, mut presence) = (&self.group.link, HeartbeatKind::Join);
        loop {
            let sent = link.new_id();
            let Ok(Response::Member {
                epoch, assignment, ..
            }) = self.group.ask(self.heartbeat(presence)).await?
            else {
                return Ok(Next::Crash);
            };
            self.confirmed(sent)?;
            (self.epoch, presence) = (epoch.0, HeartbeatKind::Stay(epoch));
            if let Some(assigned) = assignment {
                let has_too_much = self.owned.keys().any(|it| !assigned.contains(it));
                if has_too_much && link.percent(50) {
                    link.count(Counter::SlowRevocations);
                } else {
                    self.owned.retain(|it, _| assigned.contains(it));
                }
                for partition in assigned {
                    if !self.owned.contains_key(&partition) {
                        self.take(partition, sent);
                    }
                }
            }
            match self.work().await? {
                Next::Stay => {}
                next => return Ok(next),
            }
        }
    }

    fn heartbeat(&self, presence: HeartbeatKind) -> Command {
        let nothing = Omitted {
            names: false,
            regex: false,
            owned: false,
        };
        Command::Heartbeat(Box::new(Heartbeat {
            group: GROUP.into(),
            member: Arc::clone(&self.id),
            presence,
            instance: self.instance.clone(),
            rack: None,
            client_id: String::new(),
            client_host: String::new(),
            dialect: match self.protocol {
                Protocol::Native => Dialect::Native,
                Protocol::Consumer | Protocol::Classic => Dialect::Kafka(nothing),
            },
            rebalance_timeout_ms: TIMEOUT_MS,
            session_timeout_ms: TIMEOUT_MS,
            subscription: Some(Subscription {
                names: BTreeSet::from([TOPIC.to_owned()]),
                ..Subscription::default()
            }),
            readable: None,
            assignor: None,
            tasks: Tasks::default(),
            task_lags: BTreeMap::new(),
            owned: self.owned.keys().copied().collect(),
            paused: BTreeSet::new(),
            catalog: Arc::clone(&self.group.catalog),
            at: Duration::ZERO,
        }))
    }
}

/// The classic protocol.
impl Member<'_> {
    async fn follow_generations(&mut self) -> Checked<Next> {
        // A broker would make another id for a repeated request.
        let mut action = self.join(match self.instance {
            Some(_) => MemberId::New,
            None => MemberId::Offered,
        });
        let mut sent = self.group.link.new_id();
        let mut answer = self.group.ask_once(self.request(action.clone())).await?;
        while !self.group.is_settled() {
            let answered = match answer {
                Some(Ok(Response::Classic(answer))) => answer,
                Some(Err(Error::IllegalGeneration { .. })) => Answer::Rebalancing,
                _ => break,
            };
            action = match answered {
                Answer::Parked { .. } => {
                    self.group.link.sleep(100 * MS).await;
                    match action {
                        Action::Join(_) | Action::ResumeJoin(_) => {
                            Action::ResumeJoin(self.identity())
                        }
                        _ => Action::ResumeSync(self.identity(), self.generation()),
                    }
                }
                Answer::Joined(joined) => self.sync(&joined),
                Answer::IdRequired | Answer::Rebalancing => {
                    self.owned.clear();
                    self.join(MemberId::Known)
                }
                Answer::Assigned(_) | Answer::Alive => {
                    self.confirmed(sent)?;
                    if let Answer::Assigned(assigned) = answered {
                        self.take_all(assigned.assignment, sent)?;
                    }
                    match self.work().await? {
                        Next::Stay => Action::Heartbeat(self.identity(), self.generation()),
                        next => return Ok(next),
                    }
                }
                Answer::Left(_) => {
                    return broken(Check::ExpectedErrors, format!("{answered:?} to {action:?}"));
                }
            };
            sent = self.group.link.new_id();
            answer = Some(self.group.ask(self.request(action.clone())).await?);
        }
        Ok(Next::Crash)
    }

    fn request(&self, action: Action) -> Command {
        Command::Classic(Box::new(classic::Request {
            group: GROUP.into(),
            action,
            catalog: Arc::clone(&self.group.catalog),
            at: Duration::ZERO,
        }))
    }

    fn join(&self, id: MemberId) -> Action {
        let subscription = ConsumerProtocolSubscription::bytes_of(vec![TOPIC.to_owned()]);
        let profile = Profile {
            id: Arc::clone(&self.id),
            instance: self.instance.clone(),
            client_id: String::new(),
            client_host: String::new(),
            session_timeout_ms: TIMEOUT_MS,
            rebalance_timeout_ms: TIMEOUT_MS,
            protocols: vec![classic::Protocol {
                name: "roundrobin".to_owned(),
                metadata: subscription.expect("the name is short"),
            }],
        };
        Action::Join(Join {
            profile: Arc::new(profile),
            id,
            protocol_type: PROTOCOL_TYPE.to_owned(),
        })
    }

    /// Only the group's leader is told the members, among whom it deals out the partitions.
    fn sync(&mut self, joined: &Joined) -> Action {
        self.epoch = joined.generation.id.unsigned_abs().into();
        let share = |(first, member): (i32, &Arc<Profile>)| {
            let partitions = (first..PARTITIONS.cast_signed()).step_by(joined.members.len());
            let bytes =
                ConsumerProtocolAssignment::bytes_of(vec![ConsumerProtocolTopicPartitions {
                    topic: TOPIC.to_owned(),
                    partitions: partitions.collect(),
                }]);
            (Arc::clone(&member.id), bytes.expect("the name is short"))
        };
        Action::Sync(SyncGroup {
            identity: self.identity(),
            generation: self.generation(),
            protocol_type: None,
            protocol: None,
            assignments: (0..).zip(&joined.members).map(share).collect(),
        })
    }

    fn take_all(&mut self, assignment: Bytes, asked: u64) -> Checked {
        let assigned = match ConsumerProtocolAssignment::decode_prefix(assignment, DECODE_BYTES) {
            Ok(decoded) => decoded.assigned_partitions,
            Err(error) => return broken(Check::ExpectedErrors, format!("an assignment: {error}")),
        };
        for index in assigned.into_iter().flat_map(|topic| topic.partitions) {
            self.take(partition(index.unsigned_abs()), asked);
        }
        Ok(())
    }
}
