//! Raft's messages, the entries of log copies and the controls of queues, as they come from other
//! brokers.
//!
//! The decoders are private to `highwater-cluster`, which needs most of the broker. They depend
//! on none of that, so their files are compiled here.

#[allow(dead_code, reason = "the sender's side is not fuzzed")]
#[path = "../../../crates/cluster/src/peer/pieces.rs"]
mod pieces;
#[path = "../../../crates/cluster/src/peer/wire.rs"]
mod wire;

use bytes::Bytes;
use highwater_proto::batch::Compression;
use highwater_proto::internal::v1::{
    ControlQueueRequest, DataRequest, LogEntry, LogEntryKind, QueueTarget, RaftMessage,
    RaftMessageType, RaftSnapshot,
};
use highwater_proto::queue::{Action, Control, Start};
use highwater_proto::transaction::decode_partition;
use highwater_proto::{PartitionIndex, TopicId, TopicIdPartition};
use prost::Message;

use crate::batch;

const LIMITS: wire::Limits = wire::Limits {
    entry_bytes: 512,
    snapshot_bytes: 512,
};

/// The input is a request with messages, or with a control.
pub(crate) fn peer_message(input: &[u8]) -> bool {
    raft_messages(input) | queue_control(input).is_some()
}

fn queue_control(input: &[u8]) -> Option<()> {
    let request = ControlQueueRequest::decode(input).ok()?;
    let partition = decode_partition(request.target?.partition).ok()?;
    assert_eq!(decode_partition(Some(partition.into())), Ok(partition));
    let control = Control::decode(request.control).ok()?;
    let again = Control::decode(Some((&control).into()));
    assert_eq!(again, Ok(control));
    Some(())
}

/// A checksum of 0 stands for the right one.
fn raft_messages(input: &[u8]) -> bool {
    let Ok(request) = DataRequest::decode(input) else {
        return false;
    };
    let (mut assembly, mut is_taken) = (pieces::Assembly::default(), false);
    for message in request.messages {
        let Ok(Some(mut message)) = assembly.take(message, LIMITS.snapshot_bytes) else {
            continue;
        };
        seal(&mut message);
        is_taken |= check_copy(message.index, message.entries.clone());
        match wire::decode(message, &LIMITS) {
            Ok(taken) => {
                let (group, message) = (taken.group, taken.message.clone());
                // The group refuses those of its entries that have no encoding.
                if let Ok(sent) = wire::encode(taken) {
                    let again = wire::decode(sent, &LIMITS).expect("our own message");
                    assert_eq!((again.group, again.message), (group, message));
                }
                is_taken = true;
            }
            Err(refused) => assert!(!refused.label().is_empty()),
        }
    }
    is_taken
}

fn check_copy(first: u64, entries: Vec<LogEntry>) -> bool {
    let Ok(entries) = wire::decode_entries(first, entries, &LIMITS) else {
        return false;
    };
    if let Some(sent) = wire::encode_entries(entries.clone()) {
        let again = wire::decode_entries(first, sent, &LIMITS);
        assert_eq!(again.as_ref(), Ok(&entries));
    }
    !entries.is_empty()
}

fn seal(message: &mut RaftMessage) {
    for entry in message.entries.iter_mut().filter(|it| it.checksum == 0) {
        if entry.kind() == LogEntryKind::Batch {
            let mut data = entry.data.to_vec();
            batch::seal(&mut data);
            entry.data = data.into();
        } else {
            entry.checksum = crc_fast::crc32_iscsi(&entry.data);
        }
    }
    if let Some(snapshot) = message.snapshot.as_mut().filter(|it| it.checksum == 0) {
        snapshot.checksum = crc_fast::crc32_iscsi(&snapshot.data);
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    [raft_seeds(), control_seeds()].concat()
}

fn control_seeds() -> Vec<Vec<u8>> {
    let partition = TopicIdPartition {
        topic: TopicId::default(),
        index: PartitionIndex(1),
    };
    let request = |action| {
        let control = Control {
            group: "g".into(),
            generation: 7,
            is_native: true,
            action,
        };
        let target = QueueTarget {
            partition: Some(partition.into()),
            ..QueueTarget::default()
        };
        let request = ControlQueueRequest {
            confirmed: None,
            target: Some(target),
            control: Some((&control).into()),
        };
        request.encode_to_vec()
    };
    let actions = [
        Action::Open(Start::Latest),
        Action::Open(Start::Time(900)),
        Action::Reset(Start::Offset(3)),
        Action::Drop,
    ];
    Vec::from(actions.map(request))
}

fn raft_seeds() -> Vec<Vec<u8>> {
    let message = |kind: RaftMessageType, index| RaftMessage {
        group_id: 3,
        r#type: kind.into(),
        from_replica_id: 1,
        to_replica_id: 2,
        term: 4,
        index,
        ..RaftMessage::default()
    };
    let append = |kind: LogEntryKind, data: Bytes, index| RaftMessage {
        entries: vec![LogEntry {
            term: 4,
            kind: kind.into(),
            checksum: 0,
            data,
        }],
        ..message(RaftMessageType::Append, index)
    };
    let piece = |position| RaftMessage {
        snapshot: Some(RaftSnapshot {
            index: 9,
            term: 4,
            voter_ids: vec![1, 2],
            data: "half".into(),
            total_bytes: 8,
            position,
            ..RaftSnapshot::default()
        }),
        ..message(RaftMessageType::Snapshot, 0)
    };
    let batch = batch::sample(Compression::None, None);
    let requests = [
        vec![message(RaftMessageType::Heartbeat, 0)],
        vec![message(RaftMessageType::RequestVote, u64::MAX - 1)],
        vec![append(LogEntryKind::Batch, batch, 7)],
        vec![append(LogEntryKind::Events, "events".into(), 1 << 63)],
        vec![append(LogEntryKind::Filler, vec![9; 12].into(), 7)],
        vec![piece(0), piece(4)],
    ];
    let request = |messages| DataRequest {
        hello: None,
        messages,
    };
    Vec::from(requests.map(|messages| request(messages).encode_to_vec()))
}
