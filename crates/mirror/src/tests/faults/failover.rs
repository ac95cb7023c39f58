//! Failovers between two Highwater clusters: the link, the fence, offsets and groups.

use highwater_proto::loss::UNKNOWN_END_DISTANCE;

use super::changes::configure;
use super::memory::Memory;
use super::way_back::{finish, produce, quick, unread};
use super::{Pair, TOPIC, commit, copy, options, partition};
use crate::{ErrorKind, Finish, Groups, Mirror, Offsets, Options};

/// The source has the records 0 to 99 at these offsets, and the group `billing` is at 20.
pub(crate) async fn standby() -> Pair {
    let pair = Pair::default().keeping(true);
    pair.source.batches_per_fetch.set(50);
    produce(&pair.source, &values(0..100));
    commit(&pair.source, "billing", 20);
    assert_eq!(pair.run().await, "");
    pair
}

pub(crate) fn values(range: std::ops::Range<u64>) -> Vec<u64> {
    range.collect()
}

pub(crate) fn owner(cluster: &Memory) -> Option<String> {
    cluster.log(TOPIC).configs.get("owner").cloned()
}

fn read_all(cluster: &Memory, group: &str) {
    let end = cluster.log(TOPIC).end;
    commit(cluster, group, end);
}

fn resuming() -> Options {
    Options {
        resume: true,
        ..options()
    }
}

#[tokio::test]
async fn a_drill_skips_nothing_after_the_failover() {
    let pair = standby().await;
    read_all(&pair.target, "billing");
    finish(None, &pair.target).await;
    assert_eq!(unread(&pair.target, "billing"), values(20..100));

    // Repeating the promotion does not undo what the group has read since.
    commit(&pair.target, "billing", 30);
    finish(None, &pair.target).await;
    assert_eq!(unread(&pair.target, "billing"), values(30..100));
}

#[tokio::test]
async fn a_drill_that_still_runs_stops_the_promotion_unless_its_group_is_left_out() {
    let pair = standby().await;
    read_all(&pair.target, "billing");
    pair.target.active_groups.borrow_mut().insert("billing");
    let mut options = quick();
    let finish = Finish::new(None, &pair.target, &options, &drop);
    let error = finish.topic(TOPIC).await.unwrap_err();
    assert!(error.message.contains("has read further"), "{error}");
    assert_eq!(owner(&pair.target).as_deref(), Some("_mirror"));

    options.groups = Groups::Named(Vec::new());
    let finish = Finish::new(None, &pair.target, &options, &drop);
    finish.topic(TOPIC).await.unwrap();
    assert_eq!(owner(&pair.target), None);
    assert_eq!(
        pair.target.groups.borrow()["billing"][&partition()].offset,
        100
    );
}

#[tokio::test]
async fn a_failback_keeps_offsets_and_returns_groups_to_the_records_that_stayed_behind() {
    let Pair { source, target } = standby().await;
    produce(&source, &values(100..130));
    commit(&source, "quick", 130);
    commit(&source, "halfway", 115);
    let ending = finish(None, &target).await;
    assert_eq!(ending.source_offset, 100);
    assert!(ending.target_offset > 100 + UNKNOWN_END_DISTANCE);
    produce(&target, &[200, 201]);
    for group in ["billing", "quick", "halfway", "new"] {
        read_all(&target, group);
    }

    assert!(!copy(&target, &source, options()).await.contains("error"));
    assert_eq!(finish(Some(&target), &source).await.missing, Some(0));
    assert_eq!(source.log(TOPIC).end, ending.target_offset + 2);
    let rest_from = |first| [values(first..130), vec![200, 201]].concat();
    assert_eq!(unread(&source, "billing"), rest_from(100));
    assert_eq!(unread(&source, "new"), rest_from(100));
    assert_eq!(unread(&source, "halfway"), rest_from(115));
    assert_eq!(unread(&source, "quick"), [0; 0]);
}

#[tokio::test]
async fn a_failback_keeps_offsets_in_a_first_cluster_that_was_recovered_meanwhile() {
    let Pair { source, target } = standby().await;
    let ending = finish(None, &target).await;
    produce(&target, &[200]);
    source
        .log(TOPIC)
        .lose(100..100 + 2 * UNKNOWN_END_DISTANCE - 1);
    assert_eq!(copy(&target, &source, options()).await, "");
    assert_eq!(source.log(TOPIC).end, ending.target_offset + 1);
}

#[tokio::test]
async fn a_promotion_that_has_everything_skips_nothing() {
    let pair = standby().await;
    let ending = finish(Some(&pair.source), &pair.target).await;
    assert_eq!((ending.target_offset, ending.missing), (100, Some(0)));
    assert_eq!(pair.target.log(TOPIC).end, 100);
    produce(&pair.source, &[100]);
    assert_eq!(copy(&pair.source, &pair.target, resuming()).await, "");
    assert_eq!(pair.target.log(TOPIC).values(), values(0..101));
    assert_eq!(owner(&pair.target).as_deref(), Some("_mirror"));
}

#[tokio::test]
async fn offsets_that_are_taken_are_renumbered_only_on_request() {
    let pair = standby().await;
    finish(None, &pair.target).await;
    produce(&pair.source, &[100, 101]);
    commit(&pair.source, "late", 101);
    let said = copy(&pair.source, &pair.target, resuming()).await;
    assert!(said.contains("cannot keep their offsets"), "{said}");
    assert_eq!(owner(&pair.target), None);

    let renumbering = Options {
        offsets: Offsets::Renumber,
        ..resuming()
    };
    let said = copy(&pair.source, &pair.target, renumbering).await;
    assert!(!said.contains("error"), "{said}");
    assert_eq!(unread(&pair.target, "billing"), values(20..102));
    assert_eq!(unread(&pair.target, "late"), [101]);
}

#[tokio::test]
async fn the_topic_of_an_app_returns_to_the_app_at_each_promotion() {
    let pair = Pair::default().keeping(true);
    configure(&pair.source, "owner", "sums");
    for [from, to] in [[&pair.source, &pair.target], [&pair.target, &pair.source]] {
        assert_eq!(copy(from, to, options()).await, "");
        assert_eq!(owner(to).as_deref(), Some("_mirror:sums"));
        finish(Some(from), to).await;
        assert_eq!(owner(to).as_deref(), Some("sums"));
    }
}

#[tokio::test]
async fn a_source_with_another_cluster_id_is_refused_until_it_is_confirmed() {
    let pair = standby().await;
    pair.source.id.take();
    produce(&pair.source, &[100]);
    let mirror = Mirror::new(&pair.source, &pair.target, options(), &drop);
    let refusals = mirror.refusals(&[TOPIC.into()]).await;
    assert_eq!(refusals[0].1.kind, ErrorKind::OtherCluster);
    assert!(pair.run().await.contains("is another cluster"));
    assert_eq!(pair.target.log(TOPIC).end, 100);

    let stranger = standby().await.source;
    let said = copy(&stranger, &pair.target, resuming()).await;
    assert!(said.contains("is another cluster"), "{said}");

    assert_eq!(copy(&pair.source, &pair.target, resuming()).await, "");
    produce(&pair.source, &[101]);
    assert_eq!(pair.run().await, "");
    assert_eq!(pair.target.log(TOPIC).values(), values(0..102));
}

#[tokio::test]
async fn a_user_from_whom_groups_may_be_hidden_must_name_them() {
    let pair = standby().await;
    pair.source.hides_groups.set(true);
    let said = pair.run().await;
    assert!(
        said.starts_with("error: the source may hide groups"),
        "{said}"
    );
    let named = Options {
        groups: Groups::Named(vec!["billing".into()]),
        ..options()
    };
    assert_eq!(copy(&pair.source, &pair.target, named).await, "");
}

#[tokio::test]
async fn a_copy_that_has_missed_a_tombstone_fails() {
    for keeps_offsets in [false, true] {
        let pair = Pair::default().keeping(keeps_offsets);
        configure(&pair.source, "cleanup.policy", "compact");
        configure(&pair.source, "delete.retention.ms", "0");
        let put = |offset, key, value| pair.source.log(TOPIC).put_keyed(offset, Some(key), value);
        put(0, "ann", Some(1));
        put(1, "bob", Some(1));
        assert_eq!(pair.run().await, "");

        // Compaction has removed older values, and no key.
        put(3, "ann", Some(3));
        pair.source.log(TOPIC).batches.remove(&0);
        assert_eq!(pair.run().await, "");

        // Offset 4 had the tombstone of bob.
        put(5, "ann", Some(5));
        pair.source.log(TOPIC).batches.remove(&1);
        for _ in 0..2 {
            let said = pair.run().await;
            assert!(said.contains("the source has deleted (1 in"), "{said}");
        }
    }
}

#[tokio::test]
async fn groups_are_copied_while_the_partition_is_never_idle() {
    let pair = standby().await;
    commit(&pair.source, "late", 50);
    let following = Options {
        follow: true,
        ..quick()
    };
    let mirror = Mirror::new(&pair.source, &pair.target, following, &drop);
    let topics = [TOPIC.into()];
    let producing = async {
        while !pair.target.groups.borrow().contains_key("late") {
            produce(&pair.source, &[0]);
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        () = mirror.run(&topics) => {}
        () = producing => {}
    }
    assert_eq!(unread(&pair.target, "late")[0], 50);
}
