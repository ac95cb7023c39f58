//! A shard publishes while readers load.

use highwater_consensus::machine::Machine;
use highwater_partition::{Command, TrimTo};
use highwater_proto::batch::{self, ProducerStamp};
use highwater_proto::transaction::{Marker, Outcome, Producer};
use highwater_proto::{ProducerEpoch, ProducerId, Sequence};
use highwater_storage::Offset;
use highwater_storage::sync::thread;

use crate::partition::{SERVING, apply, produce, replica, shared};
use crate::{disk, explore};

fn produce_in_transaction() -> Command {
    let stamp = ProducerStamp {
        id: ProducerId(1),
        epoch: ProducerEpoch(0),
        sequence: Sequence(0),
    };
    let mut batch = disk::batch(0).to_vec();
    batch::set_transactional(&mut batch, stamp).unwrap();
    produce(batch.into())
}

fn abort() -> Command {
    Command::EndTransaction(Marker {
        producer: Producer::new(1, 0),
        number: 0,
        outcome: Outcome::Abort,
        ends_epoch: false,
    })
}

#[test]
fn offsets_that_are_loaded_in_order_are_in_order_and_never_go_back() {
    explore(2000, || {
        let shared = shared();
        let mut replica = replica(&[], &shared);
        let shard = thread::spawn(move || {
            for mark in 0..2 {
                apply(&mut replica, produce(disk::batch(mark)));
                let to = TrimTo::HighWatermark;
                apply(&mut replica, Command::Trim { to });
                replica.publish();
            }
        });
        let mut before = [Offset(0); 3];
        for _ in 0..6 {
            let (start, stable) = (shared.log_start(), shared.last_stable_offset());
            let seen = [start, stable, shared.high_watermark()];
            assert!(seen.is_sorted(), "{seen:?}");
            assert!(before.iter().zip(&seen).all(|(old, new)| old <= new));
            before = seen;
        }
        shard.join().unwrap();
    });
}

#[test]
fn a_reader_knows_of_each_abort_below_its_stable_offset() {
    explore(2000, || {
        let shared = shared();
        let mut replica = replica(&[], &shared);
        let shard = thread::spawn(move || {
            for command in [produce_in_transaction(), abort()] {
                apply(&mut replica, command);
                replica.publish();
            }
        });
        for _ in 0..12 {
            let stable = shared.last_stable_offset();
            let aborted = shared.transactions().aborted.overlapping(Offset(0)..stable);
            assert_eq!(aborted.is_empty(), stable == Offset(0), "below {stable}");
        }
        shard.join().unwrap();
    });
}

#[test]
fn a_leader_that_serves_shows_all_that_it_has_applied() {
    explore(2000, || {
        let shared = shared();
        let mut replica = replica(&[], &shared);
        let shard = thread::spawn(move || {
            apply(&mut replica, produce(disk::batch(0)));
            replica.role_changed(SERVING);
        });
        for _ in 0..12 {
            if shared.role().is_serving() {
                assert_eq!(shared.high_watermark(), Offset(1));
            }
        }
        shard.join().unwrap();
    });
}
