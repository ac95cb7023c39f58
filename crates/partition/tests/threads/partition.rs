//! A partition's machine, driven as its shard drives it.

use std::sync::Arc;

use bytes::Bytes;
use highwater_consensus::machine::{CommittedEntry, Decision, Machine, Role, Timestamp};
use highwater_partition::{
    Command, FirstSequence, Limits, PartitionReplica, PartitionShared, Verification,
};
use highwater_proto::batch::BatchHeader;
use highwater_storage::{RaftIndex, Term};
use highwater_topic::TopicConfig;

pub(crate) const SERVING: Role = Role::Leader {
    term: Term(1),
    serving: true,
};

pub(crate) fn shared() -> Arc<PartitionShared> {
    let config = TopicConfig {
        timestamp_before_max_ms: u64::MAX,
        ..TopicConfig::default()
    };
    Arc::new(PartitionShared::new(Arc::new(config), Arc::default()))
}

pub(crate) fn replica(snapshot: &[u8], shared: &Arc<PartitionShared>) -> PartitionReplica {
    let (limits, budget) = (Limits::default(), Arc::default());
    PartitionReplica::new(snapshot, limits, budget, Arc::clone(shared)).unwrap()
}

pub(crate) fn produce(batch: Bytes) -> Command {
    let header = BatchHeader::parse(&batch).unwrap();
    Command::Produce {
        transaction: header.transactional.then_some(Verification {
            number: 0,
            shares_epoch: false,
        }),
        batch,
        header,
        first_sequence: FirstSequence::Zero,
    }
}

/// Decides a command and applies its entries. Readers are not shown them.
pub(crate) fn apply(replica: &mut PartitionReplica, command: Command) {
    let index = RaftIndex(1);
    let decided = replica.decide(command, index, Timestamp(0), &mut ());
    let Ok(Decision::Propose { entries, .. }) = decided else {
        panic!("not proposed: {decided:?}");
    };
    for entry in entries {
        let entry = CommittedEntry {
            index,
            term: Term(1),
            kind: entry.kind,
            base_offset: replica.next_offset().unwrap(),
            data: entry.data,
        };
        replica.apply(&entry).unwrap();
    }
}
