//! Readers wait for a partition. None of them has a deadline, so a missed change is a deadlock.

use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::machine::Machine;
use highwater_partition::{PartitionRole, PartitionShared};
use highwater_storage::Offset;
use highwater_storage::sync::shuttle::future::block_on;
use highwater_storage::sync::thread::{self, JoinHandle};
use tokio::sync::Notify;

use crate::partition::{SERVING, apply, produce, replica, shared};
use crate::{disk, explore};

/// Waits as a long poll does: registers, looks, and looks again whenever it is woken.
pub(crate) fn poll(shared: &PartitionShared, is_there: impl Fn(&PartitionShared) -> bool) {
    let changed = Arc::new(Notify::new());
    let _watch = shared.watch(Arc::clone(&changed));
    while !is_there(shared) {
        block_on(changed.notified());
    }
}

fn spawn_poll(
    shared: &Arc<PartitionShared>,
    is_there: impl Fn(&PartitionShared) -> bool + Send + 'static,
) -> JoinHandle<()> {
    let shared = Arc::clone(shared);
    thread::spawn(move || poll(&shared, is_there))
}

#[test]
fn polls_that_come_and_go_miss_no_record() {
    explore(2000, || {
        let shared = shared();
        let mut replica = replica(&[], &shared);
        let polls = [
            spawn_poll(&shared, |shared| shared.high_watermark() >= Offset(1)),
            spawn_poll(&shared, |shared| shared.high_watermark() >= Offset(2)),
            spawn_poll(&shared, |shared| shared.last_stable_offset() >= Offset(2)),
        ];
        for mark in 0..2 {
            apply(&mut replica, produce(disk::batch(mark)));
            replica.publish();
        }
        polls.into_iter().for_each(|poll| poll.join().unwrap());
    });
}

#[test]
fn a_poll_that_leaves_does_not_hide_one_that_comes() {
    explore(2000, || {
        let shared = shared();
        let mut replica = replica(&[], &shared);
        let leaving = shared.watch(Arc::new(Notify::new()));
        let poll = spawn_poll(&shared, |shared| shared.high_watermark() > Offset(0));
        drop(leaving);
        apply(&mut replica, produce(disk::batch(0)));
        replica.publish();
        poll.join().unwrap();
    });
}

#[test]
fn a_poll_hears_that_its_topic_is_deleted() {
    explore(1000, || {
        let shared = shared();
        let poll = spawn_poll(&shared, PartitionShared::is_deleted);
        shared.set_deleted();
        poll.join().unwrap();
    });
}

#[test]
fn a_wait_for_a_leader_ends_when_one_serves() {
    // Nothing drives it, so its timers never fire.
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().build().unwrap();
    let _timers = runtime.enter();
    explore(2000, || {
        let shared = shared();
        let mut replica = replica(&[], &shared);
        let shard = thread::spawn(move || replica.role_changed(SERVING));
        let by = tokio::time::Instant::now() + Duration::from_secs(3600);
        let role = block_on(shared.wait_until(by, PartitionRole::is_serving));
        assert!(role.is_some_and(PartitionRole::is_serving));
        shard.join().unwrap();
    });
}
