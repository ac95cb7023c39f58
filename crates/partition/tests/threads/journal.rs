//! Shards submit turns, and any thread syncs them.

use std::sync::Arc;

use highwater_storage::fs::{Fault, FsOperation, SimFs};
use highwater_storage::sync::thread::{self, JoinHandle};
use highwater_storage::{Error, Log, Store};

use crate::disk::{append_marked, create, open, power_loss, records_found};
use crate::explore;

/// Appends to its log, and syncs unless another thread has. Returns the disk as it was
/// when its ticket was seen to be done; `None` if the journal failed before that.
fn spawn_shard(fs: &SimFs, store: &Arc<Store>, mut log: Log) -> JoinHandle<Option<SimFs>> {
    let (fs, store) = (fs.clone(), Arc::clone(store));
    thread::spawn(move || {
        let ticket = append_marked(&store, &mut log, 0).ok()?;
        while store.synced() < ticket {
            match store.sync() {
                Ok(synced) => assert!(synced >= ticket, "{synced:?} < {ticket:?}"),
                Err(Error::Poisoned { .. }) if store.synced() < ticket => return None,
                Err(error) => assert!(error.is_retriable() || store.poisoned().is_some()),
            }
        }
        Some(power_loss(&fs))
    })
}

/// Three shards and a heartbeat. Returns how many of the shards saw their ticket done.
fn tickets_done(fault: Option<Fault>) -> usize {
    let fs = SimFs::new(1);
    let store = open(&fs).store;
    fault.into_iter().for_each(|fault| fs.inject(fault));
    let logs = [1, 2, 3].map(|id| create(&store, id));
    let shards = logs.map(|log| (log.id().0, spawn_shard(&fs, &store, log)));
    let before = store.synced();
    // A failure concerns only the shards that wait.
    let _written = store.heartbeat_journal();
    assert!(before <= store.synced());
    let disks = shards.map(|(id, shard)| Some((id, shard.join().unwrap()?)));
    for (id, disk) in disks.iter().flatten() {
        assert_eq!(records_found(disk, *id), 1, "log {id}");
    }
    disks.iter().flatten().count()
}

#[test]
fn a_ticket_that_is_done_is_durable() {
    explore(300, || assert_eq!(tickets_done(None), 3));
}

#[test]
fn turns_that_found_no_room_are_written_by_the_next_sync() {
    explore(300, || {
        let full = Fault::new(FsOperation::Write, "journal").no_space();
        assert_eq!(tickets_done(Some(full.after(1))), 3);
    });
}

#[test]
fn no_ticket_is_done_after_a_failed_sync() {
    explore(300, || {
        let failure = Fault::new(FsOperation::SyncData, "journal");
        assert_eq!(tickets_done(Some(failure)), 0);
    });
}
