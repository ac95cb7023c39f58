//! Two partitions on two shards, with all the threads of a broker's data directory.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::{
    Acks, Clock, Config, GroupId, Instruments, LogSource, Members, NoPeers, ReplicaId, Reply,
    Request, ShardOperation, ShardThreads, Shards, ShardsSpec,
};
use highwater_partition::{PartitionLog, PartitionReplica, PartitionShared};
use highwater_storage::fs::{Fault, FsOperation, SimFs};
use highwater_storage::sync::shuttle::future::block_on;
use highwater_storage::sync::thread::{self, JoinHandle};
use highwater_storage::{Offset, Term};

use crate::disk::{self, is_intact, power_loss, records_found};
use crate::long_polls::poll;
use crate::{explore, partition};

const GROUPS: [u64; 2] = [1, 2];
/// Enough for a second segment.
const BATCHES: u64 = 3;

type Partitions = Shards<PartitionReplica>;

fn start(fs: &SimFs) -> (Partitions, ShardThreads<PartitionReplica>) {
    let spec = ShardsSpec {
        store: disk::open(fs).store,
        config: Config {
            // A round ends by a timeout.
            gathering: Duration::ZERO,
            reader_threads: 1,
            ..Config::default()
        },
        count: NonZeroUsize::new(GROUPS.len()).unwrap(),
        seed: &mut || 1,
        transport: &mut || Box::new(NoPeers),
        instruments: Instruments::default(),
        clock: Clock::default(),
    };
    Shards::start(spec).unwrap()
}

fn create(shards: &Partitions, id: u64) -> (Arc<PartitionShared>, PartitionLog) {
    let (group, replica, shared) = (GroupId(id), ReplicaId(id), partition::shared());
    let published = Arc::clone(&shared);
    let started = shards.perform(group, |answer| ShardOperation::Start {
        group,
        replica,
        origin: LogSource::New {
            spec: disk::spec(id),
            members: Members::of_voters([replica]),
            snapshot: bytes::Bytes::new(),
            term: Term(0),
        },
        build: Box::new(move |_, applied| Ok(partition::replica(&applied.snapshot, &published))),
        answer,
    });
    let reader = block_on(started).unwrap().reader;
    (Arc::clone(&shared), PartitionLog::new(shared, reader, None))
}

/// Sends one batch at a time, so that no later one wakes a shard that missed something, until one
/// fails. Returns how many were acknowledged, and the disk as it was when the last answer came.
fn spawn_producer(fs: &SimFs, shards: &Partitions, id: u64) -> JoinHandle<(u64, SimFs)> {
    let (fs, shards) = (fs.clone(), shards.clone());
    thread::spawn(move || {
        let is_acknowledged = |mark: &u64| {
            let (reply, answer) = Reply::once();
            let batch = disk::batch(*mark);
            shards.send(Request {
                group: GroupId(id),
                bytes: batch.len(),
                command: partition::produce(batch),
                sender: None,
                acks: Acks::default(),
                reply,
            });
            block_on(answer).expect("each request is answered").is_ok()
        };
        let count = (0..BATCHES).take_while(is_acknowledged).count();
        (count as u64, power_loss(&fs))
    })
}

/// How many batches each producer had acknowledged. They are all durable.
fn acknowledged(producers: [JoinHandle<(u64, SimFs)>; 2]) -> [u64; 2] {
    let ended = producers.map(|producer| producer.join().unwrap());
    for (id, (count, disk)) in GROUPS.into_iter().zip(&ended) {
        assert!(records_found(disk, id) >= *count, "partition {id}");
    }
    ended.map(|(count, _)| count)
}

#[test]
fn each_write_is_answered_durable_and_read_whoever_syncs_it() {
    explore(100, || {
        let fs = SimFs::new(1);
        let (shards, threads) = start(&fs);
        let [(shared, log), _] = GROUPS.map(|id| create(&shards, id));
        let producers = GROUPS.map(|id| spawn_producer(&fs, &shards, id));
        for offset in (0..BATCHES).map(Offset) {
            poll(&shared, |shared| shared.high_watermark() > offset);
            let found = log.read(offset, shared.high_watermark(), 1).unwrap();
            assert_eq!(found.frames[0].base_offset, offset);
            assert!(is_intact(&found.frames[0]));
        }
        assert_eq!(acknowledged(producers), [BATCHES; 2]);
        threads.stop();
    });
}

#[test]
fn a_shutdown_answers_everybody_and_ends_every_thread() {
    explore(100, || {
        let fs = SimFs::new(1);
        let (shards, threads) = start(&fs);
        let [(shared, _), _] = GROUPS.map(|id| create(&shards, id));
        let producers = GROUPS.map(|id| spawn_producer(&fs, &shards, id));
        poll(&shared, |shared| shared.high_watermark() > Offset(0));
        let awaiting = thread::spawn(move || block_on(shards.checkpointed()));
        threads.stop();
        awaiting.join().unwrap();
        assert!(acknowledged(producers)[0] > 0);
    });
}

/// Strikes before a producer has had a sync for each of its batches.
fn failed_sync() -> Fault {
    Fault::new(FsOperation::SyncData, "journal").after(BATCHES - 1)
}

/// How many batches each producer had acknowledged. The fault must fail the data directory.
fn acknowledged_despite(fault: Fault) -> [u64; 2] {
    let fs = SimFs::new(1);
    let (shards, threads) = start(&fs);
    drop(GROUPS.map(|id| create(&shards, id)));
    fs.inject(fault);
    let counts = acknowledged(GROUPS.map(|id| spawn_producer(&fs, &shards, id)));
    threads.stop();
    assert!(shards.stalled_for().is_some(), "nobody noticed the fault");
    counts
}

#[test]
fn a_failed_journal_answers_everybody() {
    explore(100, || {
        let counts = acknowledged_despite(failed_sync().lasting());
        assert!(counts.iter().all(|count| *count < BATCHES), "{counts:?}");
    });
}

/// Any count is right here. The sync may be that of the next file, which is empty, and groups are
/// synced in the current one until the thread that prepares files reports its failure.
#[test]
fn one_failed_sync_fails_the_journal_and_loses_nothing() {
    explore(100, || {
        acknowledged_despite(failed_sync());
    });
}
