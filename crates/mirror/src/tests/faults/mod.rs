//! The mirror between clusters in memory: every crash point, and changes between two runs.

mod changes;
mod configs;
mod deleted;
mod failover;
mod legacy;
mod losses;
mod memory;
mod way_back;

use std::cell::RefCell;
use std::time::Duration;

use crate::{Commit, ErrorKind, Event, Groups, Mirror, Offsets, Options};
use highwater_proto::TopicPartition;
use memory::{Fate, Fault, Memory};

const TOPIC: &str = "orders";
const CHECKPOINTS: &str = "_mirror.orders";
/// The source's offsets. Each record has its offset as its value.
const OFFSETS: [u64; 16] = [5, 6, 8, 9, 10, 11, 14, 15, 16, 17, 20, 22, 23, 24, 25, 29];
const END: u64 = 31;
/// The appends before the first batch: the first checkpoint, and that of the batch.
const FIRST_BATCH: u32 = 2;

#[derive(Default)]
struct Pair {
    source: Memory,
    target: Memory,
}

impl Pair {
    /// The source has a group at every offset, also before its start and beyond its end.
    fn new() -> Self {
        let pair = Self::default();
        for offset in OFFSETS {
            pair.source.log(TOPIC).put(offset, offset);
        }
        pair.source.log(TOPIC).start = 3;
        pair.source.log(TOPIC).end = END;
        pair.source.batches_per_fetch.set(3);
        for offset in 0..END + 2 {
            commit(&pair.source, &offset.to_string(), offset);
        }
        pair
    }

    /// Lets the target keep offsets, or not.
    fn keeping(self, keeps_offsets: bool) -> Self {
        self.source.is_native.set(keeps_offsets);
        self.target.is_native.set(keeps_offsets);
        self
    }

    async fn copied() -> Self {
        let pair = Self::new();
        assert_eq!(pair.run().await, "");
        pair
    }

    /// Returns the notes and errors.
    async fn run(&self) -> String {
        copy(&self.source, &self.target, options()).await
    }

    /// Ends a run at an append. Returns false if the run needs fewer appends.
    async fn interrupt(&self, after: u32, fate: Fate, kind: ErrorKind) -> bool {
        self.target.fault.set(Some(Fault { after, fate, kind }));
        let groups = self.source.groups.take();
        self.run().await;
        self.source.groups.replace(groups);
        self.target.fault.take().is_none()
    }

    /// The target has these records, and each group continues at the same record as in the source.
    #[track_caller]
    fn assert_holds(&self, values: &[u64]) {
        assert_eq!(self.target.log(TOPIC).values(), values);
        for offset in 0..END + 2 {
            let read = values.partition_point(|value| *value < offset) as u64;
            assert_eq!(self.committed(&offset.to_string()), read, "group {offset}");
        }
    }

    fn committed(&self, group: &str) -> u64 {
        let commit = &self.target.groups.borrow()[group][&partition()];
        assert_eq!(commit.metadata, group);
        commit.offset
    }
}

/// Returns the notes and errors.
async fn copy(source: &Memory, target: &Memory, options: Options) -> String {
    let said = RefCell::new(String::new());
    let report = |event| {
        *said.borrow_mut() += &match event {
            Event::Note(note) if note.starts_with("waiting") => return,
            Event::Note(note) if note == "copying continues" => return,
            Event::Note(note) => note,
            Event::Failed { error, .. } => format!("error: {error}"),
        }
    };
    let mirror = Mirror::new(source, target, options, &report);
    mirror.run(&[TOPIC.into()]).await;
    said.take()
}

fn options() -> Options {
    Options {
        follow: false,
        dry_run: false,
        offsets: Offsets::Default,
        replaces_access: false,
        resume: false,
        prefix: String::new(),
        replicas: None,
        configs: [].into(),
        groups: Groups::All,
        interval: Duration::from_secs(5),
        timeout: Some(Duration::from_secs(60)),
        parallel: 2,
    }
}

fn partition() -> TopicPartition {
    TopicPartition {
        topic: TOPIC.into(),
        partition: 0,
    }
}

fn commit(cluster: &Memory, group: &str, offset: u64) {
    let metadata = group.to_owned();
    let commits = [(partition(), Commit { offset, metadata })].into();
    cluster.groups.borrow_mut().insert(group.into(), commits);
}

#[tokio::test]
async fn no_unanswered_append_loses_or_repeats_a_record() {
    for fate in [Fate::Lost, Fate::Stored, Fate::Overtakes, Fate::Trails] {
        // After a crash, the next run cuts its batches shorter, the same, or longer.
        let crashes = [1, 3, 7].map(|batches| (ErrorKind::Permanent, batches));
        for (kind, batches_per_fetch) in crashes.into_iter().chain([(ErrorKind::Transient, 3)]) {
            for after in 0.. {
                println!("{fate:?}, {kind:?}, {batches_per_fetch} per fetch, append {after}");
                let pair = Pair::new();
                if !pair.interrupt(after, fate, kind).await {
                    assert_eq!(after, 12, "six batches and six checkpoints");
                    break;
                }
                pair.source.batches_per_fetch.set(batches_per_fetch);
                assert_eq!(pair.run().await, "");
                pair.assert_holds(&OFFSETS);
            }
        }
    }
}

#[tokio::test]
async fn runs_at_the_same_time_copy_each_record_once() {
    let pair = Pair::new();
    let said = futures::future::join_all([pair.run(), pair.run(), pair.run()]).await;
    assert_eq!(said.concat(), "");
    pair.assert_holds(&OFFSETS);
}

#[tokio::test]
async fn compaction_between_two_runs_shifts_nothing() {
    for (fate, has_six) in [(Fate::Stored, true), (Fate::Lost, false)] {
        let pair = Pair::new();
        pair.interrupt(FIRST_BATCH, fate, ErrorKind::Permanent)
            .await;
        pair.source.log(TOPIC).batches.remove(&6);
        assert_eq!(pair.run().await, "");
        let mut expected = OFFSETS.to_vec();
        expected.retain(|offset| *offset != 6 || has_six);
        pair.assert_holds(&expected);
    }
}

#[tokio::test]
async fn a_late_batch_from_before_a_compaction_is_detected() {
    let pair = Pair::new();
    pair.interrupt(FIRST_BATCH, Fate::Overtakes, ErrorKind::Permanent)
        .await;
    pair.source.log(TOPIC).batches.remove(&6);
    assert!(pair.run().await.contains("differs from its copy"));
}

#[tokio::test]
async fn an_expired_producer_id_is_replaced() {
    let pair = Pair::new();
    pair.interrupt(FIRST_BATCH, Fate::Stored, ErrorKind::Permanent)
        .await;
    pair.target.log(TOPIC).producers.clear();
    assert_eq!(pair.run().await, "");
    pair.assert_holds(&OFFSETS);
}

#[tokio::test]
async fn a_deleted_target_is_copied_from_the_start() {
    let pair = Pair::copied().await;
    pair.target.logs.borrow_mut().remove(TOPIC);
    pair.target.groups.take();
    pair.source.log(TOPIC).start = 14;
    assert_eq!(pair.run().await, "");
    pair.assert_holds(&OFFSETS[6..]);
}

#[tokio::test]
async fn checkpoints_of_expired_records_are_deleted() {
    let pair = Pair::copied().await;
    pair.target.log(TOPIC).start = 10;
    commit(&pair.source, "late", 21);
    assert!(pair.run().await.contains("deleted its offsets below 10"));
    assert_eq!(pair.target.log(CHECKPOINTS).start, 3);
    assert_eq!(pair.committed("late"), 11);
}

#[tokio::test]
async fn a_group_that_has_moved_on_in_the_target_returns_to_the_sources_offset() {
    let pair = Pair::copied().await;
    commit(&pair.target, "8", 12);
    assert_eq!(pair.run().await, "");
    assert_eq!(pair.committed("8"), 2);
}

#[tokio::test]
async fn sides_that_have_diverged_are_refused() {
    async fn refused(expected: &str, change: impl Fn(&Memory, &Memory)) {
        let pair = Pair::copied().await;
        pair.source.log(TOPIC).put(END, END);
        change(&pair.source, &pair.target);
        let said = pair.run().await;
        assert!(
            said.starts_with("error") && said.contains(expected),
            "{said}"
        );
        assert!(!pair.target.log(TOPIC).values().contains(&END));
    }
    let other_id = uuid::Uuid::new_v4().into();
    refused("another topic", |from, _| from.log(TOPIC).id = other_id).await;
    refused("source has lost", |from, _| from.log(TOPIC).end = 20).await;
    refused("differs", |from, _| from.log(TOPIC).put(29, 0)).await;
    refused("another producer", |_, to| to.log(TOPIC).put(16, 0)).await;
    refused("target has lost", |_, to| to.log(TOPIC).end = 3).await;
    refused("not a checkpoint", |_, to| to.log(CHECKPOINTS).put(4, 0)).await;
    refused("already holds", |_, to| {
        to.logs.borrow_mut().remove(CHECKPOINTS);
    })
    .await;
}

#[tokio::test]
async fn a_followed_topic_that_has_failed_never_looks_up_to_date() {
    let pair = Pair::copied().await;
    let following = Options {
        follow: true,
        interval: Duration::from_millis(1),
        ..options()
    };
    let mirror = Mirror::new(&pair.source, &pair.target, following, &drop);
    let lags = || Vec::from_iter(mirror.status().into_iter().map(|status| status.lag));
    let recreate = async {
        while lags() != [Some(0)] {
            tokio::task::yield_now().await;
        }
        pair.source.log(TOPIC).id = uuid::Uuid::new_v4().into();
    };
    let topics = [TOPIC.into()];
    tokio::join!(mirror.run(&topics), recreate);
    assert_eq!(lags(), [None]);
}
