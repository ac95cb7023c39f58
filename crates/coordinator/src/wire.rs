//! The events of a coordinator as bytes: the protobuf messages of `coordinator_events.proto`. Lists
//! are sorted, so that equal events give equal bytes.

use bytes::Bytes;
use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::{Wire, flat_partition, integers, records, variants};
use prost::Message;
use wire::coordinator_event::Event as WireEvent;

use super::command::CommitItem;
use super::event::{Change, Event};
use super::group::Epoch;
use super::offsets::CommittedOffset;
use super::transaction;

/// The format version of the events that this build writes and reads.
pub(super) const VERSION: u32 = 1;

/// Encodes the events of one log entry.
pub(super) fn encode(events: &[Event]) -> Bytes {
    let message = wire::CoordinatorEvents {
        version: VERSION,
        events: events.iter().map(Event::encode).collect(),
    };
    message.encode_to_vec().into()
}

/// Decodes the events of one log entry. The error says what is invalid.
pub(super) fn decode(data: &[u8]) -> Result<Vec<Event>, String> {
    let message = wire::CoordinatorEvents::decode(data).map_err(|error| error.to_string())?;
    if message.version != VERSION {
        return Err(format!(
            "events of version {} are not known",
            message.version
        ));
    }
    Wire::decode(message.events)
}

integers!(Epoch(u64));

variants! {
    Change as WireEvent {
        EpochSet { epoch, catalog_version, topics } as wire::GroupEpochSet => GroupEpochSet;
        OffsetsCommitted { at_ms, offsets } as wire::OffsetsCommitted;
        OffsetsRemoved(partitions with partition_list) as wire::OffsetsRemoved;
        OffsetsExpired { committed_until_ms } as wire::OffsetsExpired;
        Removed {} as wire::GroupRemoved => GroupRemoved;
        Classic { at_ms, change } as wire::ClassicEvent;
        Share { at_ms, change } as wire::ShareEvent;
        !Consumer;
        !Transaction;
        _ => "the event is about a consumer or a transaction";
    } else "it holds an event of an unknown kind"
}

/// The changes of consumers and transactions are enums of their own, but share the one `oneof` of
/// the message with all other changes.
impl Wire<wire::CoordinatorEvent> for Event {
    fn encode(&self) -> wire::CoordinatorEvent {
        let event = match &self.change {
            Change::Consumer(change) => change.encode(),
            Change::Transaction(change) => Some(transaction::wire::encode_change(change)),
            change => change.encode(),
        };
        wire::CoordinatorEvent {
            group_id: self.group.encode(),
            event,
        }
    }

    fn decode(message: wire::CoordinatorEvent) -> Result<Self, String> {
        let change = match message.event {
            Some(
                event @ (WireEvent::MemberSet(_)
                | WireEvent::MemberRemoved(_)
                | WireEvent::MemberTargetSet(_)
                | WireEvent::MemberHeldSet(_)),
            ) => Change::Consumer(Wire::decode(Some(event))?),
            Some(
                event @ (WireEvent::TransactionSet(_)
                | WireEvent::OffsetsStaged(_)
                | WireEvent::StagingEnded(_)
                | WireEvent::StagingForgotten(_)),
            ) => Change::Transaction(transaction::wire::decode_change(&message.group_id, event)?),
            event => Change::decode(event)?,
        };
        Ok(Self {
            group: message.group_id.into(),
            change,
        })
    }
}

records! {
    CommitItem as wire::KeptOffset {
        offset, leader_epoch, metadata;
        (partition): (topic_id, partition) with flat_partition;
        ignoring committed_at_ms
    }
    CommittedOffset as wire::KeptOffset {
        offset, leader_epoch, metadata, committed_at_ms;
        ignoring topic_id, partition
    }
}

/// A field adapter for partitions. Consecutive partitions of the same topic share one message.
mod partition_list {
    use highwater_proto::{PartitionIndex, TopicId, TopicIdPartition};

    use super::{Wire, wire};

    pub(super) fn encode<'a>(
        partitions: impl IntoIterator<Item = &'a TopicIdPartition>,
    ) -> Vec<wire::IndexesOfTopic> {
        let mut topics: Vec<wire::IndexesOfTopic> = Vec::new();
        for TopicIdPartition { topic, index } in partitions {
            match topics.last_mut() {
                Some(last) if last.topic_id[..] == topic.as_bytes()[..] => {
                    last.partitions.push(index.0);
                }
                _ => topics.push(wire::IndexesOfTopic {
                    topic_id: topic.encode(),
                    partitions: vec![index.0],
                }),
            }
        }
        topics
    }

    pub(super) fn decode(
        topics: Vec<wire::IndexesOfTopic>,
    ) -> Result<Vec<TopicIdPartition>, String> {
        let mut partitions = Vec::new();
        for message in topics {
            let topic = TopicId::decode(message.topic_id)?;
            for index in message.partitions {
                let index = PartitionIndex(index);
                partitions.push(TopicIdPartition { topic, index });
            }
        }
        Ok(partitions)
    }
}

/// A field adapter for a set of partitions, which is written as a [`partition_list`].
pub(super) mod partition_set {
    use std::collections::BTreeSet;

    use highwater_proto::TopicIdPartition;

    use super::{partition_list, wire};

    pub(crate) fn encode(partitions: &BTreeSet<TopicIdPartition>) -> Vec<wire::IndexesOfTopic> {
        partition_list::encode(partitions)
    }

    pub(crate) fn decode(
        topics: Vec<wire::IndexesOfTopic>,
    ) -> Result<BTreeSet<TopicIdPartition>, String> {
        Ok(partition_list::decode(topics)?.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;
    use std::sync::Arc;

    use highwater_proto::{PartitionIndex, TopicId, TopicIdPartition};
    use uuid::Uuid;

    use super::*;
    use crate::assignor::Assignor;
    use crate::consumer::group::Change as ConsumerChange;
    use crate::consumer::member::{CurrentAssignment, Member};
    use crate::state::State;
    use crate::subscription::Subscription;
    use crate::tasks::Tasks;
    use crate::{classic, share, snapshot};

    fn partition(topic: u128, index: u32) -> TopicIdPartition {
        TopicIdPartition {
            topic: TopicId(Uuid::from_u128(topic)),
            index: PartitionIndex(index),
        }
    }

    /// One event of each kind, in an order that makes sense.
    fn events() -> Vec<Event> {
        let (one, two) = (partition(1, 0), partition(2, 300));
        let member: Arc<str> = "m".into();
        let said = Member {
            tasks: Tasks::default(),
            classic_protocols: Vec::new(),
            active_since_ms: None,
            id: Arc::clone(&member),
            instance: Some("i".into()),
            rack: Some("r".to_owned()),
            client_id: "c".to_owned(),
            client_host: "::1".to_owned(),
            rebalance_timeout_ms: 60_000,
            session_timeout_ms: 30_000,
            subscription: Subscription {
                readable: None,
                names: ["t".to_owned()].into(),
                regex: Some("t.*".to_owned()),
            },
            assignor: Some(Assignor::Range),
            topics: [one.topic, two.topic].into(),
        };
        let held = CurrentAssignment {
            epoch: Epoch(3),
            known_epoch: Epoch(2),
            is_away: true,
            assigned: [(one, Epoch(3))].into(),
            revoking: [(two, Epoch(1))].into(),
        };
        let offset = CommitItem {
            partition: one,
            offset: 7,
            leader_epoch: Some(0),
            metadata: "x".to_owned(),
        };
        let changes = [
            Change::EpochSet {
                epoch: Epoch(2),
                catalog_version: 9,
                topics: [(one.topic, 1), (two.topic, 301)].into(),
            },
            ConsumerChange::MemberSet(Arc::new(said)).into(),
            Change::Consumer(ConsumerChange::TargetSet {
                member: Arc::clone(&member),
                target: Arc::new([one, two].into()),
            }),
            Change::Consumer(ConsumerChange::HeldSet(Arc::clone(&member), Arc::new(held))),
            Change::OffsetsCommitted {
                at_ms: 5,
                offsets: vec![offset],
            },
            Change::OffsetsRemoved(vec![two]),
            Change::Consumer(ConsumerChange::MemberRemoved { member, at_ms: 6 }),
            Change::OffsetsExpired {
                committed_until_ms: 4,
            },
            Change::Removed,
        ];
        let of_group = |change| Event {
            group: "g".into(),
            change,
        };
        changes.map(of_group).into()
    }

    fn hex(bytes: &[u8]) -> String {
        let mut text = String::new();
        for byte in bytes {
            write!(text, "{byte:02x}").unwrap();
        }
        text
    }

    #[test]
    fn events_are_read_as_they_were_written() {
        assert_eq!(decode(&encode(&events())), Ok(events()));
    }

    #[test]
    fn a_commit_has_these_bytes() {
        let commit: Vec<_> = events().into_iter().skip(4).take(1).collect();
        assert_eq!(
            hex(&encode(&commit)),
            "080112220a01673a1d080512190a1000000000000000000000000000000001180720002a0178"
        );
    }

    #[test]
    fn a_classic_event_has_these_bytes_and_every_snapshot_the_same_version() {
        let change = classic::group::Change::PendingAdded("m".into(), 6);
        let event = Event {
            group: "g".into(),
            change: Change::Classic { at_ms: 5, change },
        };
        let mut state = State::default();
        assert_eq!(snapshot::encode(&state)[..2], [8, 9]);
        state.apply(&event).unwrap();
        assert_eq!(snapshot::encode(&state)[..2], [8, 9]);
        assert_eq!(
            hex(&encode(&[event])),
            "0801120e0a01675a0908051a050a016d1006"
        );
    }

    #[test]
    fn a_share_event_has_these_bytes() {
        let event = |change| Event {
            group: "g".into(),
            change,
        };
        let change = share::group::Change::Founded {
            is_native: true,
            generation: 0,
        };
        let founded = event(Change::Share { at_ms: 5, change });
        let mut state = State::default();
        state.apply(&founded).unwrap();
        assert_eq!(snapshot::encode(&state)[..2], [8, 9]);
        assert_eq!(hex(&encode(&[founded])), "0801120c0a0167820106080512020801");
        state.apply(&event(Change::Removed)).unwrap();
        assert_eq!(state, State::default());
    }

    #[test]
    fn other_versions_are_refused() {
        let message = wire::CoordinatorEvents {
            version: VERSION + 1,
            events: Vec::new(),
        };
        decode(&message.encode_to_vec()).unwrap_err();
        let message = wire::CoordinatorSnapshot {
            version: snapshot::VERSION + 1,
            ..Default::default()
        };
        snapshot::decode(&message.encode_to_vec()).unwrap_err();
        decode(&[0xff]).unwrap_err();
    }

    #[test]
    fn a_snapshot_gives_the_state_that_made_it_after_each_event() {
        let mut state = State::default();
        for event in events() {
            state.apply(&event).unwrap();
            let bytes = snapshot::encode(&state);
            assert_eq!(snapshot::decode(&bytes).unwrap(), state, "{event:?}");
        }
        assert_eq!(state, State::default());
    }

    #[test]
    fn a_snapshot_that_contradicts_itself_is_refused() {
        let mut state = State::default();
        for event in events().into_iter().take(4) {
            state.apply(&event).unwrap();
        }
        let bytes = snapshot::encode(&state);
        let mut twice = wire::CoordinatorSnapshot::decode(&bytes[..]).unwrap();
        twice.groups.push(twice.groups[0].clone());
        snapshot::decode(&twice.encode_to_vec()).unwrap_err();
        let mut empty = wire::CoordinatorSnapshot::decode(&bytes[..]).unwrap();
        empty.groups[0].empty_since_ms = Some(1);
        snapshot::decode(&empty.encode_to_vec()).unwrap_err();
        let mut mixed = wire::CoordinatorSnapshot::decode(&bytes[..]).unwrap();
        mixed.groups[0].classic = Some(classic::group::ClassicGroup::default().encode());
        mixed.groups[0].empty_since_ms = Some(1);
        snapshot::decode(&mixed.encode_to_vec()).unwrap_err();
        let mut shared = wire::CoordinatorSnapshot::decode(&bytes[..]).unwrap();
        let mut other = shared.groups[0].members[0].clone();
        other.member.as_mut().unwrap().member_id = "n".to_owned();
        shared.groups[0].members.push(other);
        snapshot::decode(&shared.encode_to_vec()).unwrap_err();
    }
}
