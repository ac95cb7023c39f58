//! Clusters that skip offsets after a loss.

use std::time::Duration;

use highwater_proto::loss::UNKNOWN_END_DISTANCE as FAR;

use super::changes::follow;
use super::failover::{standby, values};
use super::way_back::{finish, produce, quick, unread};
use super::{CHECKPOINTS, Pair, TOPIC, commit, copy, options};
use crate::{Finish, Mirror, Options};

#[tokio::test]
async fn a_loss_is_copied_as_one_skip_and_is_no_lag() {
    let pair = standby().await;
    produce(&pair.source, &[100]);
    pair.source.log(TOPIC).lose(101..FAR);
    produce(&pair.source, &[101, 102]);

    let dry = Options {
        dry_run: true,
        ..quick()
    };
    let mirror = Mirror::new(&pair.source, &pair.target, dry.clone(), &drop);
    mirror.run(&[TOPIC.into()]).await;
    assert_eq!(mirror.status()[0].lag, Some(3));
    let finish = Finish::new(Some(&pair.source), &pair.target, &dry, &drop);
    assert_eq!(finish.measure(TOPIC).await.unwrap()[0].missing, Some(3));

    assert_eq!(pair.run().await, "");
    let copies = pair.target.log(TOPIC);
    assert_eq!(copies.values(), values(0..103));
    assert_eq!(copies.end, FAR + 2);
    assert_eq!(copies.losses, pair.source.log(TOPIC).losses);
    assert_eq!(copies.batches.len(), 4);
}

#[tokio::test]
async fn copies_of_records_that_the_source_has_lost_stay_and_no_group_skips_them() {
    for keeps_offsets in [false, true] {
        let pair = Pair::default().keeping(keeps_offsets);
        produce(&pair.source, &values(0..10));
        commit(&pair.source, "slow", 5);
        commit(&pair.source, "quick", 10);
        assert_eq!(pair.run().await, "");
        pair.source.log(TOPIC).lose(7..FAR);
        produce(&pair.source, &[10, 11]);
        commit(&pair.source, "slow", FAR + 1);
        commit(&pair.source, "quick", FAR + 1);
        let said = pair.run().await;
        assert!(
            said.contains("at offsets 7 to 9") && !said.contains("error"),
            "{said}"
        );
        finish(None, &pair.target).await;
        assert_eq!(unread(&pair.target, "slow"), values(7..12));
        assert_eq!(unread(&pair.target, "quick"), [11]);
    }
}

#[tokio::test]
async fn a_follower_goes_on_after_a_loss_in_the_source() {
    let pair = standby().await;
    let errors = follow(&pair, Duration::from_secs(60), 101, || {
        pair.source.log(TOPIC).lose(90..FAR);
        produce(&pair.source, &[100]);
    });
    assert_eq!(errors.await, "");
    assert_eq!(pair.target.log(TOPIC).end, FAR + 1);
}

#[tokio::test]
async fn a_long_gap_that_the_source_does_not_call_a_loss_is_skipped_too() {
    let pair = standby().await;
    pair.source.log(TOPIC).put(FAR, 100);
    assert_eq!(pair.run().await, "");
    assert_eq!(pair.target.log(TOPIC).losses.epoch(), FAR);
    assert_eq!(pair.target.log(TOPIC).end, FAR + 1);
}

#[tokio::test]
async fn a_target_that_cannot_skip_fills_the_gap() {
    let pair = standby().await;
    pair.target.is_old.set(true);
    pair.source.log(TOPIC).lose(100..100_000);
    produce(&pair.source, &[100]);
    assert_eq!(pair.run().await, "");
    assert_eq!(finish(None, &pair.target).await.target_offset, 100_001);
}

#[tokio::test]
async fn a_target_that_has_lost_copies_is_not_continued() {
    let pair = standby().await;
    pair.target.log(TOPIC).lose(50..FAR);
    produce(&pair.source, &[100]);
    let said = pair.run().await;
    assert!(
        said.starts_with("error: the target has lost records"),
        "{said}"
    );
}

#[tokio::test]
async fn checkpoints_are_read_across_a_loss() {
    let pair = Pair::copied().await;
    let end = pair.target.log(CHECKPOINTS).end;
    pair.target.log(CHECKPOINTS).lose(end..FAR);
    commit(&pair.source, "late", 21);
    produce(&pair.source, &[40]);
    assert_eq!(copy(&pair.source, &pair.target, options()).await, "");
    assert_eq!(unread(&pair.target, "late"), [22, 23, 24, 25, 29, 40]);
}
