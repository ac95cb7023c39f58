//! Copies whose checkpoints have the versions 1 to 3, which name no clusters.

use std::ops::Range;

use bytes::BufMut;
use highwater_proto::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};

use super::failover::{owner, values};
use super::memory::Memory;
use super::way_back::{finish, produce, unread};
use super::{CHECKPOINTS, Pair, TOPIC, commit, copy, options};
use crate::Cluster;
use crate::link::read_link;

const KEEPS_OFFSETS: &[u8] = &[2];
const FINISHED: &[u8] = &[3, 3, 0, 0, 0, 0];
const RENUMBERED_FAILBACK: &[u8] = &[3, 0, 0, 0, 0, 1];

/// Writes into `to` as the release with those versions did.
struct OldMirror<'a> {
    from: &'a Memory,
    to: &'a Memory,
    producer_start: u64,
}

impl OldMirror<'_> {
    const PRODUCER: i64 = 77;

    /// A checkpoint that begins with `head`, and has one anchor.
    fn checkpoint(&self, head: &[u8], source: u64, target: u64) {
        let mut value = head.to_vec();
        value.put_u64(self.to.log(CHECKPOINTS).end);
        value.put_slice(self.from.log(TOPIC).id.as_bytes());
        value.put_slice(self.to.log(TOPIC).id.as_bytes());
        value.put_i64(Self::PRODUCER);
        value.put_i16(0);
        for number in [self.producer_start, source, target] {
            value.put_u64(number);
        }
        self.append(CHECKPOINTS, &value, None);
    }

    fn copy(&self, values: Range<u64>) {
        for value in values {
            let sequence = self.to.log(TOPIC).end - self.producer_start;
            let stamp = ProducerStamp {
                id: Self::PRODUCER.into(),
                epoch: 0.into(),
                sequence: i32::try_from(sequence).unwrap().into(),
            };
            self.append(TOPIC, &value.to_be_bytes(), Some(stamp));
        }
    }

    fn append(&self, topic: &str, value: &[u8], stamp: Option<ProducerStamp>) {
        let mut builder = BatchBuilder::new();
        let record = NewRecord {
            value: Some(value),
            ..NewRecord::default()
        };
        builder.append(&record).unwrap();
        let batch = builder.finish(Compression::None, stamp).unwrap();
        self.to.log(topic).append(&batch).unwrap();
    }
}

/// The source has the records 0 to 9, of which 7 were copied with their offsets.
fn followed(is_finished: bool) -> Pair {
    let pair = Pair::default().keeping(true);
    produce(&pair.source, &values(0..10));
    let old = OldMirror {
        from: &pair.source,
        to: &pair.target,
        producer_start: 0,
    };
    old.checkpoint(KEEPS_OFFSETS, 0, 0);
    old.copy(0..7);
    if is_finished {
        old.checkpoint(FINISHED, 7, 7);
    }
    pair
}

#[tokio::test]
async fn a_copy_that_follows_gets_its_link_and_its_fence() {
    let pair = followed(false);
    assert_eq!(pair.run().await, "");
    assert_eq!(pair.target.log(TOPIC).values(), values(0..10));
    assert_eq!(owner(&pair.target).as_deref(), Some("_mirror"));
    let link = read_link(&pair.target, TOPIC).await.unwrap().unwrap();
    assert_eq!(link.source_cluster, pair.source.id().await.unwrap());
    assert_eq!(link.target_cluster, pair.target.id().await.unwrap());
}

#[tokio::test]
async fn a_copy_that_is_in_use_without_a_finish_is_not_fenced() {
    let pair = followed(false);
    produce(&pair.target, &[50]);
    assert!(pair.run().await.contains("another producer"));
    assert_eq!(owner(&pair.target), None);
    assert_eq!(finish(None, &pair.target).await.target_offset, 7);
}

#[tokio::test]
async fn a_finished_copy_stays_finished_and_fails_back() {
    let Pair { source, target } = &followed(true);
    produce(target, &[50, 51]);
    commit(target, "billing", 9);
    let said = copy(source, target, options()).await;
    assert_eq!(said, "error: its copy was finished");
    assert_eq!(owner(target), None);

    // That release skipped no offsets, so the new records have those of the stranded ones.
    let said = copy(target, source, options()).await;
    assert!(said.contains("cannot keep their offsets"), "{said}");
    let mut renumbering = options();
    renumbering.offsets = crate::Offsets::Renumber;
    assert!(!copy(target, source, renumbering).await.contains("error"));
    assert_eq!(unread(source, "billing"), [7, 8, 9, 50, 51]);
}

#[tokio::test]
async fn a_finished_copy_notices_that_the_first_cluster_has_reused_offsets() {
    let Pair { source, target } = &followed(true);
    source.log(TOPIC).put(6, 60);
    let said = copy(target, source, options()).await;
    assert!(said.contains("the target has lost records"), "{said}");
}

#[tokio::test]
async fn a_failback_that_runs_goes_on_and_skips_no_stranded_record() {
    let Pair { source, target } = &followed(true);
    produce(target, &[50, 51]);
    let old = OldMirror {
        from: target,
        to: source,
        producer_start: 10,
    };
    old.checkpoint(RENUMBERED_FAILBACK, 7, 10);
    old.copy(50..51);
    commit(target, "billing", 9);
    commit(target, "slow", 3);
    assert_eq!(copy(target, source, options()).await, "");
    assert_eq!(unread(source, "billing"), [7, 8, 9, 50, 51]);
    assert_eq!(unread(source, "slow")[0], 3);
}
