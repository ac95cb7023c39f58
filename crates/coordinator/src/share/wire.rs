//! Share groups and their changes as the protobuf messages of `share_groups.proto`.

use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::{Wire, newtype, records, variants};
use wire::share_event::Change as WireChange;

use super::Confirmed;
use super::group::{Change, Member, ShareGroup};

variants! {
    Change as WireChange {
        Founded { is_native, generation } as wire::ShareGroupFounded;
        MemberSet(member);
        MemberRemoved(id);
        TopicSet { id: topic_id, name, partitions } as wire::QueuedTopic;
        TopicRemoved(id);
        QueuesSet(queues with queues) as wire::KeptQueues;
        DeletionBegun(= true);
    } else "a change of a share group is not known"
}

records! {
    Member as wire::ShareMember {
        id: member_id,
        client_id,
        client_host,
        rack,
        session_timeout_ms,
        topics: topic_names,
        is_spread
    }
    Confirmed as wire::ConfirmedQueue { generation, term with newtype }
}

/// Encodes a group for a snapshot, as the changes that build it.
pub(crate) fn encode_group(group: &ShareGroup) -> Vec<wire::ShareEvent> {
    let encode = |change: &Change| wire::ShareEvent {
        at_ms: 0,
        change: change.encode(),
    };
    group.changes().iter().map(encode).collect()
}

pub(crate) fn decode_group(events: Vec<wire::ShareEvent>) -> Result<ShareGroup, String> {
    let mut group = ShareGroup::default();
    for event in events {
        group.apply(&Change::decode(event.change)?)?;
    }
    Ok(group)
}

/// A field adapter for the queues of a group. A message without a control removes the queue.
mod queues {
    use std::sync::Arc;

    use highwater_proto::TopicIdPartition;
    use highwater_proto::queue::Control;
    use highwater_proto::wire::flat_partition;

    use super::{Wire, wire};
    use crate::share::group::Queue;

    type Entry = (TopicIdPartition, Option<Queue>);

    pub(super) fn encode(queues: &[Entry]) -> Vec<wire::KeptQueue> {
        queues.iter().map(encode_entry).collect()
    }

    pub(super) fn decode(messages: Vec<wire::KeptQueue>) -> Result<Vec<Entry>, String> {
        messages.into_iter().map(decode_entry).collect()
    }

    fn encode_entry((partition, queue): &Entry) -> wire::KeptQueue {
        let control = queue.map(|queue| Control {
            group: Arc::default(),
            generation: queue.generation,
            is_native: false,
            action: queue.action,
        });
        wire::KeptQueue {
            topic_id: partition.topic.encode(),
            partition: partition.index.0,
            control: control.encode(),
            log: queue.map_or(0, |queue| queue.log),
            is_confirmed: queue.is_some_and(|queue| queue.is_confirmed),
            confirmed: queue.and_then(|queue| queue.confirmed).encode(),
        }
    }

    fn decode_entry(kept: wire::KeptQueue) -> Result<Entry, String> {
        let partition = flat_partition::decode(kept.topic_id, kept.partition)?;
        if kept.control.is_none() {
            return Ok((partition, None));
        }
        let control = Control::decode(kept.control)?;
        let queue = Queue {
            generation: control.generation,
            action: control.action,
            log: kept.log,
            is_confirmed: kept.is_confirmed,
            confirmed: Wire::decode(kept.confirmed)?,
        };
        Ok((partition, Some(queue)))
    }
}
