//! Sequences and offsets that are out of order are neither written nor read as good.

use highwater_proto::internal::v1 as wire;
use highwater_proto::transaction::Producer;
use prost::Message;

use super::*;

/// Producer 7 has written the sequences 0 to 3 in epoch 1, in two batches.
fn leader() -> Leader {
    let mut leader = Leader::new();
    for sequence in [0, 2] {
        leader.handle(produce(stamp(7, 1, sequence), 2)).unwrap();
    }
    leader.commit_all();
    leader
}

#[test]
fn a_batch_that_is_not_its_producers_next_is_not_proposed() {
    let stops = |epoch, sequence| {
        let (data, header) = batch(stamp(7, epoch, sequence), 2, 0);
        let kind = EntryKind::Batch((&header).into());
        let propose = || (leader().machine).proposed(RaftIndex(3), &NewEntry { kind, data });
        let panic = std::panic::catch_unwind(propose).err();
        panic.is_some_and(|why| (why.downcast::<String>().unwrap()).contains("does not follow"))
    };
    assert!(!stops(1, 4) && !stops(2, 0));
    for (epoch, sequence) in [(1, 2), (1, 5), (0, 4), (2, 4)] {
        assert!(stops(epoch, sequence), "epoch {epoch}, sequence {sequence}");
    }
}

/// Why the snapshot of [`leader`] is refused after a change.
fn refusal(change: impl FnOnce(&mut wire::PartitionSnapshot)) -> Option<String> {
    let mut snapshot = wire::PartitionSnapshot::decode(leader().machine.snapshot()).unwrap();
    change(&mut snapshot);
    let read = PartitionMachine::new(&snapshot.encode_to_vec(), LIMITS);
    read.err().map(|bad| bad.reason)
}

#[test]
fn a_snapshot_with_batches_out_of_order_is_refused() {
    let last_at = |sequence, base_offset| {
        refusal(|snapshot| {
            let last = &mut snapshot.producers[0].batches[1];
            (last.sequence, last.base_offset) = (sequence, base_offset);
        })
    };
    assert_eq!(last_at(2, 2), None);
    for (sequence, base_offset) in [(3, 2), (2, 1), (2, 3), (2, u64::MAX)] {
        assert_eq!(
            last_at(sequence, base_offset).unwrap(),
            "the batches of producer 7 are out of sequence, or beyond offset 4"
        );
    }
}

#[test]
fn a_snapshot_with_transactions_outside_of_its_log_is_refused() {
    let with = |open: [u64; 2], marker_offset| {
        let open = (1..)
            .zip(open)
            .map(|(id, first_offset)| wire::OpenTransaction {
                producer: Some(Producer::new(id, 0).into()),
                first_offset,
                number: None,
            });
        let transactions = wire::PartitionTransactions {
            open: open.collect(),
            aborted: vec![wire::AbortedRange {
                marker_offset,
                ..Default::default()
            }],
            fences: vec![],
        };
        refusal(|snapshot| snapshot.transactions = Some(transactions))
    };
    assert_eq!(with([1, 2], 3), None);
    for open in [[2, 1], [1, 4]] {
        assert_eq!(
            with(open, 3).unwrap(),
            "its open transactions are out of order, or beyond offset 4"
        );
    }
    assert_eq!(
        with([1, 2], 4).unwrap(),
        "a transaction is aborted beyond offset 4"
    );
}
