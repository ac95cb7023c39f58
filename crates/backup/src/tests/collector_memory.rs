//! The collector under a memory cap, with a bucket that makes up its objects on request.

use std::collections::BTreeMap;
use std::ops::Range;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::collector::{Outcome, collect};
use crate::{Capture, Captured, Draft, Error, Listed, Objects, Writer, partition_folder};
use bytes::Bytes;
use highwater_consensus::GroupId;
use highwater_controller::backup::{Backup, PointId};
use highwater_partition::PointState;
use highwater_partition::remote::{self, Object, PAGE_OBJECTS, SimBucket};
use highwater_proto::internal::v1 as wire;
use highwater_proto::{PartitionIndex, TopicId, TopicIdPartition};
use highwater_storage::Term;
use prost::Message as _;
use uuid::Uuid;

const CLUSTER: Uuid = Uuid::nil();
/// The chunks of each partition that the point names: three and a half days of them.
const NAMED: u64 = (PAGE_OBJECTS * PAGE_OBJECTS) as u64;
/// The chunks before them, which have expired.
const EXPIRED: u64 = 64;
const CHUNK_BYTES: u64 = 1_000;
/// The partitions of a bucket, and the cap in KiB on the data of the process, with the stacks of
/// its threads. The names in each bucket alone take more than its cap. The second bucket is only
/// collected with `THOROUGH`.
const SIZES: [(u32, u64); 2] = [(350, 48 << 10), (1_000, 96 << 10)];
/// The default stacks would take most of the smaller cap.
const STACK_BYTES: usize = 512 << 10;
/// Tells the process under the cap how many partitions to use.
const PARTITIONS: &str = "HIGHWATER_TEST_PARTITIONS";

/// Stores what points write, and makes up the objects of the partitions.
struct Synthetic {
    points: SimBucket,
    partitions: u32,
    deleted: AtomicU64,
}

fn partition(index: u32) -> TopicIdPartition {
    TopicIdPartition {
        topic: TopicId::default(),
        index: PartitionIndex(index),
    }
}

/// The index of the partition in whose folder a path is.
fn index_in(path: &str) -> Option<u32> {
    path.split('/')
        .nth(3)?
        .parse()
        .ok()
        .filter(|_| path.contains("/topics/"))
}

/// Each chunk has one record.
fn chunk(index: u32, offset: u64) -> Object {
    let span = wire::RemoteSpan {
        start_offset: offset,
        end_offset: offset + 1,
        start_bytes: offset * CHUNK_BYTES,
        end_bytes: (offset + 1) * CHUNK_BYTES,
        frames: 1,
        ..Default::default()
    };
    let object = wire::RemoteObject {
        folder: partition_folder(CLUSTER, partition(index)),
        group_id: index.into(),
        term: 1,
        number: offset,
        span: Some(span),
        footer_bytes: 1,
        ..Default::default()
    };
    Object::decode(object, None).unwrap()
}

/// The page whose first chunk has this offset. Its random number tells its level.
fn page(index: u32, offset: u64, level: u32) -> (Object, Bytes) {
    let step = (PAGE_OBJECTS as u64).pow(level - 1);
    let listed = (0..PAGE_OBJECTS as u64).map(|position| match level {
        1 => chunk(index, offset + position),
        _ => page(index, offset + position * step, level - 1).0,
    });
    let mut name = chunk(index, offset).name;
    name.random = level.into();
    remote::page(name, &listed.collect::<Vec<_>>())
}

impl Objects for Synthetic {
    fn put(&self, path: &str, bytes: Bytes) -> Result<(), Error> {
        self.points.put(path, bytes)
    }

    fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Bytes, Error> {
        let Some(index) = index_in(path) else {
            return self.points.get(path, range);
        };
        let name = path
            .rsplit('/')
            .next()
            .unwrap()
            .strip_suffix(".page")
            .unwrap();
        let parts: Vec<_> = name.split('-').collect();
        let (_, bytes) = page(index, parts[0].parse().unwrap(), parts[4].parse().unwrap());
        Ok(remote::part(&bytes, range.unwrap()).unwrap())
    }

    fn list(&self, folder: &str) -> Result<Vec<Listed>, Error> {
        let Some(index) = index_in(folder) else {
            return self.points.list(folder);
        };
        let listed = |offset: u64, level: u32, kind: &str| Listed {
            path: format!("{folder}/{offset:020}-{index}-1-{offset}-{level:016x}.{kind}"),
            bytes: 1 << 20,
        };
        let chunks = (0..EXPIRED + NAMED).map(|offset| listed(offset, 0, "chunk"));
        let pages = (EXPIRED..EXPIRED + NAMED).step_by(PAGE_OBJECTS);
        let pages = pages.map(|offset| listed(offset, 1, "page"));
        Ok(chunks
            .chain(pages)
            .chain([listed(EXPIRED, 2, "page")])
            .collect())
    }

    fn folders(&self, parent: &str) -> Result<Vec<String>, Error> {
        if parent.ends_with("/topics") {
            return Ok(vec![format!("{parent}/{}", TopicId::default().0)]);
        }
        if !parent.contains("/topics/") {
            return self.points.folders(parent);
        }
        let folder = |index| partition_folder(CLUSTER, partition(index));
        Ok((0..self.partitions).map(folder).collect())
    }

    fn delete(&self, paths: &[String]) -> Result<(), Error> {
        for path in paths {
            let offset: u64 = path.rsplit('/').next().unwrap()[..20].parse().unwrap();
            assert!(offset < EXPIRED, "{path} is deleted");
        }
        self.deleted
            .fetch_add(paths.len() as u64, Ordering::Relaxed);
        Ok(())
    }

    fn parallelism(&self) -> usize {
        16
    }
}

fn capture(index: u32) -> Capture {
    let snapshot = wire::PartitionSnapshot {
        version: 4,
        log_start: EXPIRED,
        next_offset: EXPIRED + NAMED,
        remote: Some(wire::RemoteLog {
            objects: vec![page(index, EXPIRED, 2).0.encode()],
            last_term: 1,
            last_number: EXPIRED + NAMED,
            ..Default::default()
        }),
        ..Default::default()
    };
    let state = PointState::decode(Term(1), &snapshot.encode_to_vec()).unwrap();
    Capture {
        partition: partition(index),
        group: GroupId(index.into()),
        epoch: 0,
        suspect_until: None,
        held: Captured::LeftOut(Box::new(state)),
    }
}

fn collect_bucket_of(partitions: u32) {
    let bucket = Synthetic {
        points: SimBucket::default(),
        partitions,
        deleted: AtomicU64::new(0),
    };
    let id = PointId {
        cluster: CLUSTER,
        number: 1,
        tenure: 1,
    };
    let captures = (0..partitions).map(capture).collect();
    let written = Writer::new(&bucket, id, 1 << 20, 1).write_all(captures, None, |_, _| ());
    let draft = Draft {
        id,
        time_ms: 0,
        interval_ms: 0,
        previous: None,
        image: Bytes::from_static(b"image"),
        next_group: GroupId(partitions.into()),
        parts: written.unwrap().0,
        missing: BTreeMap::new(),
        flaws: Vec::new(),
    };
    let mut backup = Backup::default();
    backup.begin(1);
    backup.keep(draft.complete(&bucket, 1 << 20, 2).unwrap().kept(), &[]);
    let outcome = collect(&bucket, CLUSTER, &backup, || (), || false).unwrap();
    let Outcome::Done(done) = outcome else {
        panic!("{outcome:?}");
    };
    assert_eq!((done.absent.count, done.unnamed), (0, 0));
    assert_eq!(bucket.deleted.into_inner(), u64::from(partitions) * EXPIRED);
}

#[test]
fn a_pass_takes_less_memory_than_the_names_in_its_bucket() {
    if let Ok(partitions) = std::env::var(PARTITIONS) {
        return collect_bucket_of(partitions.parse().unwrap());
    }
    let is_thorough = std::env::var_os("THOROUGH").is_some();
    let sizes = if is_thorough { &SIZES[..] } else { &SIZES[..1] };
    for (partitions, cap_kib) in sizes {
        let run = Command::new("sh")
            .args(["-c", &format!("ulimit -d {cap_kib} && exec \"$@\"")])
            .arg("sh")
            .arg(std::env::current_exe().unwrap())
            .arg("collector_memory::")
            .env(PARTITIONS, partitions.to_string())
            .env("RUST_MIN_STACK", STACK_BYTES.to_string())
            .output()
            .unwrap();
        let passed = String::from_utf8_lossy(&run.stdout).contains("1 passed");
        assert!(
            run.status.success() && passed,
            "{partitions} partitions: {run:?}"
        );
    }
}
