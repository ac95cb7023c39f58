//! Sources and targets that change under a copy.

use std::cell::RefCell;
use std::pin::pin;
use std::time::Duration;

use crate::{Event, Groups, Mirror, Options};
use futures::future::{Either, select};

use super::memory::{Log, Memory};
use super::way_back::{produce, quick};
use super::{END, OFFSETS, Pair, TOPIC, commit, copy, options};

const LIMIT: &str = "max.message.bytes";

pub(crate) fn configure(cluster: &Memory, name: &str, value: &str) {
    let mut log = cluster.log(TOPIC);
    log.configs.insert(name.into(), value.into());
}

pub(crate) async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        tokio::task::yield_now().await;
    }
}

/// Follows until the copy ends or the target has `count` records, with a `change` when it has
/// caught up. Returns the errors.
pub(crate) async fn follow(
    pair: &Pair,
    interval: Duration,
    count: usize,
    change: impl Fn(),
) -> String {
    let errors = RefCell::new(String::new());
    let report = |event| {
        if let Event::Failed { error, .. } = event {
            *errors.borrow_mut() += &error.message;
        }
    };
    let following = Options {
        follow: true,
        interval,
        ..options()
    };
    let mirror = Mirror::new(&pair.source, &pair.target, following, &report);
    let changing = pin!(async {
        until(|| mirror.status().iter().any(|it| it.lag == Some(0))).await;
        change();
        until(|| pair.target.log(TOPIC).values().len() >= count).await;
    });
    select(mirror.run(&[TOPIC.into()]), changing).await;
    errors.take()
}

/// What a copy with kept offsets says of the groups that lie before the source's start.
fn expired_groups() -> String {
    let remark = "is at offsets that the target has deleted. Start it with \
                  auto.offset.reset=earliest, or it skips all records";
    ["0", "1", "2"]
        .map(|id| format!("group \"{id}\" {remark}"))
        .concat()
}

#[tokio::test]
async fn kept_offsets_stay_when_retention_overtakes_the_copy() {
    let pair = Pair::new().keeping(true);
    assert_eq!(pair.run().await, expired_groups());
    assert_eq!(pair.target.log(TOPIC).start, 3);
    produce(&pair.source, &[40, 41]);
    pair.source.log(TOPIC).start = END + 1;
    assert!(pair.run().await.contains("the source deleted offsets"));
    assert_eq!(pair.target.log(TOPIC).start, 3);
    let values = pair.target.log(TOPIC).values();
    assert_eq!(values, [&OFFSETS[..], &[41]].concat());
}

#[tokio::test]
async fn the_offsets_of_a_transaction_in_the_target_are_not_taken_for_copies() {
    for policy in ["delete", "compact"] {
        let pair = Pair::copied().await;
        configure(&pair.target, "cleanup.policy", policy);
        pair.source.log(TOPIC).put(END - 1, 40);
        pair.target.log(TOPIC).end += 1;
        let said = pair.run().await;
        assert!(said.contains("another producer"), "{policy}: {said}");
    }
}

#[tokio::test]
async fn a_gap_at_the_end_of_kept_offsets_hides_no_difference() {
    async fn said_after(change: impl Fn(&Memory, &Memory)) -> String {
        let pair = Pair::new().keeping(true);
        pair.source.log(TOPIC).end = END + 100;
        assert_eq!(pair.run().await, expired_groups());
        change(&pair.source, &pair.target);
        pair.run().await
    }
    assert_eq!(
        said_after(|from, _| produce(from, &[40])).await,
        expired_groups()
    );
    let aborted = said_after(|from, to| {
        produce(from, &[40]);
        from.log(TOPIC).end += 1;
        to.log(TOPIC).end += 2;
    });
    assert!(aborted.await.contains("offset 131 differs"));
    let restored = said_after(|from, _| {
        from.log(TOPIC).put(29, 0);
        from.log(TOPIC).end = END + 100;
    });
    assert!(restored.await.contains("offset 29 differs"));
}

#[tokio::test]
async fn a_target_whose_last_offsets_were_compacted_away_is_continued() {
    let pair = Pair::new().keeping(true);
    configure(&pair.source, "cleanup.policy", "compact");
    assert_eq!(pair.run().await, expired_groups());
    pair.target.log(TOPIC).batches.remove(&(END - 1)).unwrap();
    produce(&pair.source, &[40]);
    assert_eq!(pair.run().await, expired_groups());
    assert_eq!(pair.target.log(TOPIC).values().last(), Some(&40));
}

#[tokio::test]
async fn a_follower_notices_that_the_source_has_reused_offsets() {
    // With the short interval, each pause between two fetches counts as an outage.
    for (interval, epoch) in [(Duration::from_secs(60), 1), (Duration::from_nanos(1), 0)] {
        let pair = Pair::new();
        let errors = follow(&pair, interval, OFFSETS.len() + 1, || {
            pair.source.log(TOPIC).epoch = epoch;
            pair.source.log(TOPIC).end = 29;
            produce(&pair.source, &[40, 41, 42]);
        })
        .await;
        assert!(errors.contains("differs from its copy"), "{errors}");
        assert_eq!(pair.target.log(TOPIC).values(), OFFSETS);
    }
}

#[tokio::test]
async fn reused_offsets_are_noticed_whatever_the_last_one_holds() {
    async fn said_after(policy: &str, change: impl Fn(&mut Log)) -> String {
        let pair = Pair::default();
        configure(&pair.source, "cleanup.policy", policy);
        produce(&pair.source, &[0, 1, 2, 3]);
        assert_eq!(pair.run().await, "");
        change(&mut pair.source.log(TOPIC));
        pair.source.log(TOPIC).put(4, 4);
        pair.run().await
    }
    let other_value = said_after("delete", |log| log.put(3, 9)).await;
    assert!(other_value.contains("offset 3 differs"), "{other_value}");
    let sent_again = said_after("delete", |log| {
        log.time_ms = 1;
        log.put(3, 3);
    });
    assert!(sent_again.await.contains("offset 3 differs"));
    let no_record = |log: &mut Log| drop(log.batches.remove(&3));
    assert!(
        said_after("delete", no_record)
            .await
            .contains("offset 3 differs")
    );
    assert_eq!(said_after("compact", no_record).await, "");
    assert_eq!(said_after("delete", |log| log.start = 4).await, "");
}

#[tokio::test]
async fn a_follower_reports_a_deleted_topic_but_not_one_that_a_broker_denies_for_a_moment() {
    let pair = Pair::new();
    let deleting = || pair.source.denials.set(u32::MAX);
    let errors = follow(&pair, Duration::from_millis(1), usize::MAX, deleting).await;
    assert!(errors.contains("deleted in the source"), "{errors}");

    let pair = Pair::new();
    let following = Options {
        follow: true,
        ..quick()
    };
    let mirror = Mirror::new(&pair.source, &pair.target, following, &drop);
    let denying = pin!(async {
        until(|| mirror.status().iter().any(|it| it.lag == Some(0))).await;
        pair.source.groups.take();
        for _ in 0..10 {
            pair.source.denials.set(1);
            until(|| pair.source.denials.get() == 0).await;
            // Configs are copied after a look that has found the topic.
            let value = uuid::Uuid::new_v4().to_string();
            configure(&pair.source, "segment.ms", &value);
            until(|| pair.target.log(TOPIC).configs.get("segment.ms") == Some(&value)).await;
        }
    });
    let topics = [TOPIC.into()];
    assert!(matches!(
        select(mirror.run(&topics), denying).await,
        Either::Right(_)
    ));
}

#[tokio::test]
async fn a_follower_goes_on_when_the_limit_for_batches_changes() {
    // The mirror's batches are larger than the source's, and one record is too large for 70 bytes.
    for (before, after) in [("1000", "80"), ("70", "1000")] {
        let pair = Pair::default();
        configure(&pair.source, LIMIT, before);
        pair.source.batches_per_fetch.set(3);
        let errors = follow(&pair, Duration::from_secs(60), 3, || {
            configure(&pair.source, LIMIT, after);
            if after == "80" {
                configure(&pair.target, LIMIT, after);
            }
            produce(&pair.source, &[40, 41, 42]);
        })
        .await;
        assert_eq!(errors, "");
        assert_eq!(pair.target.log(TOPIC).values(), [40, 41, 42]);
    }
}

#[tokio::test]
async fn a_record_above_a_limit_that_stays_is_reported() {
    let pair = Pair::new();
    configure(&pair.source, LIMIT, "70");
    let said = pair.run().await;
    assert!(said.contains("the target refuses offsets 5 to 5"), "{said}");
}

#[tokio::test]
async fn commits_in_a_topics_successor_are_not_copied() {
    let pair = Pair::new();
    follow(&pair, Duration::from_secs(60), usize::MAX, || {
        pair.source.logs.borrow_mut().remove(TOPIC);
        produce(&pair.source, &[40; 10]);
        commit(&pair.source, "new", 9);
    })
    .await;
    assert!(!pair.target.groups.borrow().contains_key("new"));
}

#[tokio::test]
async fn a_later_topic_that_begins_with_the_prefix_is_copied_unless_it_is_a_copy() {
    let cluster = Pair::new().source;
    let following = Options {
        follow: true,
        prefix: "o".into(),
        ..quick()
    };
    let mirror = Mirror::new(&cluster, &cluster, following, &drop);
    let has = |name: &str| cluster.logs.borrow().contains_key(name);
    let creating = pin!(async {
        until(|| has("oorders")).await;
        cluster.log("offers");
        until(|| has("ooffers")).await;
    });
    let (topics, is_wanted) = ([TOPIC.into()], |name: &str| name.starts_with('o'));
    let ended = select(mirror.run_matching(&topics, &is_wanted), creating).await;
    assert!(matches!(ended, Either::Right(_)) && !has("ooorders"));
}

#[tokio::test]
async fn a_follower_copies_records_that_take_the_offsets_of_a_lost_gap() {
    let pair = Pair::new();
    let errors = follow(&pair, Duration::from_secs(60), OFFSETS.len() + 1, || {
        pair.source.log(TOPIC).epoch = 1;
        pair.source.log(TOPIC).end = END - 1;
        produce(&pair.source, &[40, 41]);
    })
    .await;
    assert_eq!(errors, "");
    assert_eq!(pair.target.log(TOPIC).values()[OFFSETS.len()..], [40, 41]);
}

#[tokio::test]
async fn a_transaction_in_a_compacted_target_is_noticed_opposite_a_marker_too() {
    let pair = Pair::copied().await;
    configure(&pair.target, "cleanup.policy", "compact");
    pair.source.log(TOPIC).put(END - 1, 40);
    pair.source.log(TOPIC).end += 1;
    pair.target.log(TOPIC).end += 2;
    let said = pair.run().await;
    assert!(said.contains("another producer"), "{said}");
}

#[tokio::test]
async fn a_follower_copies_again_what_the_target_loses_while_the_source_is_idle() {
    let pair = Pair::default();
    produce(&pair.source, &[0, 1, 2, 3]);
    let errors = follow(&pair, Duration::from_millis(1), 4, || {
        let mut restored = pair.target.log(TOPIC);
        restored.batches.retain(|last, _| *last < 2);
        restored.end = 2;
        restored.producers.clear();
    })
    .await;
    assert_eq!(errors, "");
    assert_eq!(pair.target.log(TOPIC).values(), [0, 1, 2, 3]);
}

#[tokio::test]
async fn commits_in_a_source_that_has_reused_offsets_are_not_copied() {
    let pair = Pair::new();
    let errors = follow(&pair, Duration::from_secs(60), usize::MAX, || {
        pair.source.log(TOPIC).epoch = 1;
        pair.source.log(TOPIC).end = 29;
        produce(&pair.source, &[40, 41, 42]);
        commit(&pair.source, "new", 32);
    })
    .await;
    assert!(errors.contains("differs from its copy"), "{errors}");
    assert!(!pair.target.groups.borrow().contains_key("new"));
}

#[tokio::test]
async fn a_topic_that_was_empty_in_the_first_run_keeps_its_offsets() {
    let pair = Pair::default().keeping(true);
    produce(&pair.source, &[]);
    assert_eq!(pair.run().await, "");
    pair.source.log(TOPIC).put(2, 40);
    assert_eq!(pair.run().await, "");
    assert_eq!(pair.target.log(TOPIC).end, 3);
}

#[tokio::test]
async fn no_group_is_moved_by_a_follower_that_has_yet_to_notice_reused_offsets() {
    let pair = Pair::default();
    produce(&pair.source, &[0, 1, 2]);
    let following = Options {
        follow: true,
        ..quick()
    };
    let has_remarked = std::cell::Cell::new(false);
    let report = |event| has_remarked.set(matches!(event, Event::Note(_)));
    let mirror = Mirror::new(&pair.source, &pair.target, following, &report);
    let has_group = || pair.target.groups.borrow().contains_key("new");
    let restoring = pin!(async {
        until(|| mirror.status().iter().any(|it| it.lag == Some(0))).await;
        pair.source.log(TOPIC).end = 1;
        produce(&pair.source, &[40, 41]);
        commit(&pair.source, "new", 3);
        until(|| has_remarked.get() || has_group()).await;
    });
    select(mirror.run(&[TOPIC.into()]), restoring).await;
    assert!(!has_group());
}

#[tokio::test]
async fn a_streams_app_goes_on_filling_at_the_same_record() {
    let pair = Pair::new();
    let set = |commit: &mut crate::Commit| commit.metadata = "w1 1 2 false f14,2,7".into();
    pair.source
        .groups
        .borrow_mut()
        .get_mut("22")
        .unwrap()
        .values_mut()
        .for_each(set);
    assert_eq!(pair.run().await, "");
    let commit = &pair.target.groups.borrow()["22"][&super::partition()];
    assert_eq!(
        (commit.offset, &*commit.metadata),
        (11, "w1 1 2 false f6,2,7")
    );
}

#[tokio::test]
async fn a_source_that_ends_before_its_copy_does_not_pass_for_complete() {
    let (pair, options) = (Pair::copied().await, quick());
    let finish = crate::Finish::new(Some(&pair.source), &pair.target, &options, &drop);
    finish.topic(TOPIC).await.unwrap();
    pair.source.log(TOPIC).batches.clear();
    pair.source.log(TOPIC).end = 3;
    produce(&pair.source, &[40]);
    let error = finish.topic(TOPIC).await.unwrap_err();
    assert!(error.message.contains("ends before its copy"), "{error}");
}

#[tokio::test]
async fn a_follower_appends_nothing_behind_an_open_transaction_in_the_target() {
    let pair = Pair::default();
    produce(&pair.source, &[0]);
    let following = Options {
        follow: true,
        timeout: Some(Duration::ZERO),
        ..quick()
    };
    let mirror = Mirror::new(&pair.source, &pair.target, following, &drop);
    let switching = async {
        until(|| mirror.status().iter().any(|it| it.lag == Some(0))).await;
        pair.target.log(TOPIC).open_from = Some(1);
        produce(&pair.target, &[50]);
        produce(&pair.source, &[1]);
    };
    let topics = [TOPIC.into()];
    tokio::join!(mirror.run(&topics), switching);
    assert_eq!(pair.target.log(TOPIC).values(), [0, 50]);
}

#[tokio::test]
async fn one_look_at_a_partition_serves_all_of_its_groups() {
    async fn looks_for(groups: Groups) -> u32 {
        let pair = Pair::new();
        let options = Options {
            groups,
            parallel: 16,
            ..options()
        };
        assert_eq!(copy(&pair.source, &pair.target, options).await, "");
        pair.source.looks.get()
    }
    let one = Groups::Named(vec!["8".into()]);
    assert_eq!(looks_for(Groups::All).await, looks_for(one).await);
}

#[tokio::test]
async fn offsets_that_compaction_has_emptied_in_the_last_batch_are_not_missing() {
    use highwater_proto::batch::{BatchHeader, HEADER_BYTES, set_producer};

    let (pair, options) = (Pair::default(), quick());
    produce(&pair.source, &[0]);
    let batch = pair.source.log(TOPIC).batches.remove(&0).unwrap();
    let header = BatchHeader {
        offset_count: 3,
        ..BatchHeader::parse(&batch).unwrap()
    };
    let mut batch = [&header.encode(), &batch[HEADER_BYTES..]].concat();
    // This renews the checksum.
    set_producer(&mut batch, None).unwrap();
    pair.source.log(TOPIC).batches.insert(2, batch.into());
    pair.source.log(TOPIC).end = 3;
    assert_eq!(pair.run().await, "");
    let finish = crate::Finish::new(Some(&pair.source), &pair.target, &options, &drop);
    assert_eq!(finish.topic(TOPIC).await.unwrap()[0].missing, Some(0));
}

#[tokio::test]
async fn the_targets_bounds_are_not_asked_for_each_batch() {
    let (pair, values) = (Pair::default(), Vec::from_iter(0..100));
    produce(&pair.source, &values);
    assert_eq!(pair.run().await, "");
    assert_eq!(pair.target.log(TOPIC).values(), values);
    assert!(pair.target.measurements.get() < 50);
}

#[tokio::test]
async fn a_target_may_forbid_small_segments() {
    let pair = Pair::new();
    pair.target.forbidden_config.set("segment.bytes");
    assert_eq!(pair.run().await, "");
    assert_eq!(
        pair.target.log("_mirror.orders").configs["retention.ms"],
        "-1"
    );
}

#[tokio::test]
async fn records_behind_an_open_transaction_are_lag() {
    let pair = Pair::new();
    pair.source.log(TOPIC).open_from = Some(20);
    let mirror = Mirror::new(&pair.source, &pair.target, options(), &drop);
    mirror.run(&[TOPIC.into()]).await;
    assert_eq!(mirror.status()[0].lag, Some(END - 20));
}

#[tokio::test]
async fn a_followed_topic_is_listed_while_it_waits_to_begin() {
    let pair = Pair::copied().await;
    pair.target.is_down.set(true);
    let following = Options {
        follow: true,
        timeout: None,
        ..quick()
    };
    let mirror = Mirror::new(&pair.source, &pair.target, following, &drop);
    let listed = pin!(until(|| !mirror.status().is_empty()));
    select(mirror.run(&[TOPIC.into()]), listed).await;
    assert_eq!(mirror.status()[0].lag, None);
}

#[tokio::test]
async fn a_policy_and_its_limits_change_in_one_step() {
    let pair = Pair::copied().await;
    let following = pin!(follow(&pair, quick().interval, usize::MAX, || {
        configure(&pair.source, "cleanup.policy", "delete");
        configure(&pair.source, "retention.ms", "-1");
    }));
    let has_limit = || pair.target.log(TOPIC).configs.contains_key("retention.ms");
    select(following, pin!(until(has_limit))).await;
    assert_eq!(pair.target.log(TOPIC).alterations, 1);
}

#[tokio::test]
async fn a_refused_login_ends_the_wait_for_new_topics() {
    let (pair, last) = (Pair::copied().await, RefCell::new(String::new()));
    let following = Options {
        follow: true,
        ..quick()
    };
    let report = |event| {
        if let Event::Failed { subject, error } = event {
            last.replace(format!("{subject}: {error}"));
        }
    };
    let mirror = Mirror::new(&pair.source, &pair.target, following, &report);
    pair.source.refuses_login.set(true);
    mirror.run_matching(&[TOPIC.into()], &|_| true).await;
    assert_eq!(last.take(), "new topics: wrong password");
}

#[tokio::test]
async fn a_limit_without_effect_in_the_source_is_not_followed_under_a_chosen_policy() {
    let chosen = Options {
        configs: [("cleanup.policy".into(), "delete".into())].into(),
        ..quick()
    };
    follows_no_unused_limit(Pair::new(), chosen).await;
}

#[tokio::test]
async fn a_limit_without_effect_in_the_source_is_not_followed_under_the_targets_own_policy() {
    let pair = Pair::new();
    configure(&pair.target, "cleanup.policy", "delete");
    configure(&pair.target, "retention.ms", "-1");
    follows_no_unused_limit(pair, quick()).await;
}

async fn follows_no_unused_limit(pair: Pair, mut options: Options) {
    configure(&pair.source, "cleanup.policy", "compact");
    options.follow = true;
    let mirror = Mirror::new(&pair.source, &pair.target, options, &drop);
    let changing = pin!(async {
        until(|| mirror.status().iter().any(|it| it.lag == Some(0))).await;
        configure(&pair.source, "retention.ms", "7");
        configure(&pair.source, "segment.ms", "8");
        until(|| pair.target.log(TOPIC).configs.contains_key("segment.ms")).await;
    });
    select(mirror.run(&[TOPIC.into()]), changing).await;
    assert_eq!(pair.target.log(TOPIC).configs["retention.ms"], "-1");
}

#[tokio::test]
async fn a_followed_policy_wakes_no_limit_that_the_source_has_raised() {
    let pair = Pair::new();
    configure(&pair.source, "cleanup.policy", "compact");
    configure(&pair.source, "retention.ms", "7");
    pair.run().await;
    configure(&pair.source, "retention.ms", "-1");
    let following = pin!(follow(&pair, quick().interval, usize::MAX, || {
        configure(&pair.source, "cleanup.policy", "delete");
    }));
    let deletes = || pair.target.log(TOPIC).configs["cleanup.policy"] == "delete";
    select(following, pin!(until(deletes))).await;
    assert_eq!(pair.target.log(TOPIC).configs["retention.ms"], "-1");
}

#[tokio::test]
async fn records_that_come_and_go_in_a_partition_that_was_empty_are_missed() {
    let pair = Pair::default();
    pair.source.log(TOPIC);
    assert_eq!(pair.run().await, "");
    produce(&pair.source, &[0, 1, 2]);
    pair.source.log(TOPIC).start = 2;
    assert!(pair.run().await.contains("deleted offsets 0 to 1"));
}

#[tokio::test]
async fn a_run_that_was_held_up_between_two_batches_sends_no_stale_one() {
    let pair = Pair::new();
    // A batch for each record, all of one fetch.
    configure(&pair.source, LIMIT, "80");
    let held_up = Options {
        interval: Duration::ZERO,
        ..options()
    };
    let overtaking = async {
        let has_one = || {
            pair.target
                .logs
                .borrow()
                .get(TOPIC)
                .is_some_and(|it| it.end > 0)
        };
        until(has_one).await;
        produce(&pair.target, &[99]);
    };
    let (said, ()) = futures::join!(copy(&pair.source, &pair.target, held_up), overtaking);
    assert!(said.contains("another producer"), "{said}");
    assert_eq!(pair.target.log(TOPIC).values(), [OFFSETS[0], 99]);
}
