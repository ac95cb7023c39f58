//! What the source deletes before it is copied.

use crate::{Ending, ErrorKind, Finish};

use super::memory::{Fate, Memory};
use super::way_back::quick;
use super::{CHECKPOINTS, END, FIRST_BATCH, Pair, TOPIC, copy, options};

impl Pair {
    async fn ending(&self, source: Option<&Memory>) -> Ending {
        let (options, source) = (quick(), source.map(|it| it as _));
        let finish = Finish::new(source, &self.target, &options, &|_| ());
        finish.topic(TOPIC).await.unwrap().remove(0)
    }

    /// The source gets offsets up to `end`, and deletes all.
    fn expire(&self, end: u64) {
        let mut log = self.source.log(TOPIC);
        (log.start, log.end) = (end, end);
    }
}

#[tokio::test]
async fn records_deleted_before_they_were_copied_are_reported() {
    let pair = Pair::new();
    pair.interrupt(FIRST_BATCH, Fate::Stored, ErrorKind::Permanent)
        .await;
    pair.source.log(TOPIC).start = 24;
    assert!(pair.run().await.contains("deleted offsets 9 to 23"));
    pair.assert_holds(&[5, 6, 8, 24, 25, 29]);
}

#[tokio::test]
async fn a_finish_tells_what_earlier_runs_have_found_deleted() {
    for keep_offsets in [false, true] {
        let pair = Pair::new().keeping(keep_offsets);
        pair.run().await;
        // Two runs each pass over two offsets, and a third over none.
        for (start, next) in [(33, 33), (36, 36), (36, 38)] {
            pair.source.log(TOPIC).put(next, next);
            pair.source.log(TOPIC).start = start;
            pair.run().await;
        }
        let ending = pair.ending(Some(&pair.source)).await;
        assert_eq!((ending.missing, ending.deleted), (Some(0), Some(END..=35)));
    }
}

#[tokio::test]
async fn a_finish_tells_what_was_deleted_behind_the_last_copy() {
    let pair = Pair::copied().await;
    pair.expire(END + 2);
    let ending = pair.ending(Some(&pair.source)).await;
    assert_eq!(
        (ending.missing, ending.deleted),
        (Some(0), Some(END..=END + 1))
    );
}

#[tokio::test]
async fn what_had_expired_before_the_copy_began_is_no_loss() {
    let pair = Pair::new();
    pair.expire(END);
    pair.run().await;
    assert_eq!(pair.ending(Some(&pair.source)).await.deleted, None);
}

#[tokio::test]
async fn a_marker_behind_the_last_copy_is_no_loss() {
    for keep_offsets in [false, true] {
        let pair = Pair::new().keeping(keep_offsets);
        pair.run().await;
        pair.expire(END);
        assert!(!pair.run().await.contains("deleted offsets"));
        assert_eq!(pair.ending(Some(&pair.source)).await.deleted, None);
    }
}

#[tokio::test]
async fn a_loss_counts_from_where_the_source_began_for_a_run_that_copied_nothing() {
    for (keep_offsets, start) in [(false, 3), (false, 10), (true, 3), (true, 10)] {
        let pair = Pair::new().keeping(keep_offsets);
        let small = ("max.message.bytes".to_owned(), "1".to_owned());
        pair.target.log(TOPIC).configs.extend([small]);
        pair.target.log(CHECKPOINTS);
        let said = pair.run().await;
        assert!(said.contains("too large"), "{said}");
        pair.target.log(TOPIC).configs.clear();
        pair.source.log(TOPIC).start = start;
        pair.run().await;
        // The checkpoint of the refused batch begins at its first record, unless offsets are kept.
        let first = if keep_offsets { 3 } else { 5 };
        let deleted = (start > first).then_some(first..=start - 1);
        assert_eq!(pair.ending(None).await.deleted, deleted);
    }
}

#[tokio::test]
async fn a_failover_tells_what_a_run_has_found_deleted_at_the_end() {
    let pair = Pair::copied().await;
    pair.expire(END + 2);
    assert!(pair.run().await.contains("deleted offsets 31 to 32"));
    let ending = pair.ending(None).await;
    assert_eq!(ending.deleted, Some(END..=END + 1));
    // A batch that arrives late is still mapped to its own offsets.
    assert_eq!(ending.source_offset, 30);
}

#[tokio::test]
async fn a_copied_marker_is_no_loss_on_the_way_back() {
    let pair = Pair::new().keeping(true);
    pair.run().await;
    pair.ending(Some(&pair.source)).await;
    pair.target.log(TOPIC).put(END, END);
    pair.target.log(TOPIC).start = END;
    let said = copy(&pair.target, &pair.source, options()).await;
    assert!(!said.contains("deleted offsets"), "{said}");
    assert_eq!(pair.source.log(TOPIC).values().last(), Some(&END));
}

#[tokio::test]
async fn a_trim_of_the_target_at_any_moment_ends_no_run() {
    for turns in 0..100 {
        let pair = Pair::new().keeping(true);
        pair.expire(END);
        pair.source.groups.take();
        pair.run().await;
        // Another run has written the gap, and is about to trim it.
        pair.target.log(TOPIC).start = 0;
        pair.expire(END + 2);
        let trim = async {
            for _ in 0..turns {
                tokio::task::yield_now().await;
            }
            pair.target.log(TOPIC).start = END;
        };
        let (said, ()) = tokio::join!(pair.run(), trim);
        assert!(!said.contains("error"), "after {turns} turns: {said}");
    }
}
