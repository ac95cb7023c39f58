//! Copies that are finished, resumed, and turned round.

use std::time::Duration;

use crate::{Cluster, Commit, Ending, ErrorKind, Finish, Options};

use super::memory::{Fate, Fault, Memory};
use super::{END, OFFSETS, Pair, TOPIC, commit, copy, options, partition};

const COPIES: u64 = OFFSETS.len() as u64;

pub(crate) fn quick() -> Options {
    Options {
        interval: Duration::from_millis(1),
        ..options()
    }
}

pub(crate) async fn finish(source: Option<&Memory>, target: &Memory) -> Ending {
    let (options, source) = (quick(), source.map(|it| it as &dyn Cluster));
    let finish = Finish::new(source, target, &options, &drop);
    finish.topic(TOPIC).await.unwrap().remove(0)
}

pub(crate) fn produce(cluster: &Memory, values: &[u64]) {
    let mut log = cluster.log(TOPIC);
    for value in values {
        let end = log.end;
        log.put(end, *value);
    }
}

/// What a group has left to read.
pub(crate) fn unread(cluster: &Memory, group: &str) -> Vec<u64> {
    let offset = cluster.groups.borrow()[group][&partition()].offset;
    let log = cluster.log(TOPIC);
    let mut values = Vec::new();
    for batch in log.batches.range(offset..).map(|(_, batch)| batch.clone()) {
        for record in highwater_proto::batch::Records::open(batch, usize::MAX).unwrap() {
            let record = record.unwrap();
            if record.offset.0 >= offset {
                values.push(bytes::Buf::get_u64(&mut record.value.unwrap()));
            }
        }
    }
    values
}

/// The source took 40 and 41 and was lost. The target took 50 to 52 before the copy was finished.
pub(crate) async fn failed_over() -> Pair {
    let pair = Pair::copied().await;
    pair.source.groups.take();
    pair.target.groups.take();
    produce(&pair.source, &[40, 41]);
    produce(&pair.target, &[50, 51, 52]);
    let ending = finish(None, &pair.target).await;
    let found = (ending.source_offset, ending.target_offset, ending.missing);
    assert_eq!(found, (30, COPIES, None));
    pair
}

#[tokio::test]
async fn a_finish_tells_what_is_missing_and_no_run_copies_it() {
    let pair = failed_over().await;
    assert_eq!(
        finish(Some(&pair.source), &pair.target).await.missing,
        Some(2)
    );
    assert_eq!(pair.run().await, "error: its copy was finished");
    let resuming = Options {
        resume: true,
        ..options()
    };
    let said = copy(&pair.source, &pair.target, resuming).await;
    assert!(said.contains("another producer"), "{said}");
    assert_eq!(pair.target.log(TOPIC).end, COPIES + 3);
}

#[tokio::test]
async fn a_finish_at_any_append_is_resumed_without_a_loss() {
    let resuming = Options {
        resume: true,
        ..options()
    };
    for fate in [Fate::Lost, Fate::Stored, Fate::Trails] {
        for after in 0..12 {
            let pair = Pair::new();
            pair.interrupt(after, fate, ErrorKind::Permanent).await;
            finish(None, &pair.target).await;
            pair.target.log(TOPIC).deliver_delayed();
            let ending = finish(None, &pair.target).await;
            let copied = OFFSETS.partition_point(|offset| *offset < ending.source_offset);
            assert_eq!(pair.target.log(TOPIC).values(), OFFSETS[..copied]);
            let said = copy(&pair.source, &pair.target, resuming.clone()).await;
            assert!(!said.contains("error"), "{fate:?} {after}: {said}");
            pair.assert_holds(&OFFSETS);
        }
    }
}

#[tokio::test]
async fn a_topic_of_which_nothing_was_copied_takes_the_way_back() {
    let pair = Pair::new();
    pair.interrupt(0, Fate::Lost, ErrorKind::Permanent).await;
    assert_eq!(finish(None, &pair.target).await.target_offset, 0);
    produce(&pair.target, &[50]);
    let said = copy(&pair.target, &pair.source, options()).await;
    assert!(!said.contains("error"), "{said}");
    let values = pair.source.log(TOPIC).values();
    assert_eq!(values, [&OFFSETS[..], &[50]].concat());
}

/// The group's position is copied as soon as all records before the last one are.
async fn all_is_copied(pair: &Pair) {
    let has_group = || pair.target.groups.borrow().contains_key("29") && pair.committed("29") >= 15;
    while !has_group() || pair.target.log(TOPIC).end < COPIES {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_follower_appends_nothing_behind_the_targets_own_records() {
    let pair = Pair::new();
    let following = Options {
        follow: true,
        ..quick()
    };
    let switching = async {
        all_is_copied(&pair).await;
        produce(&pair.target, &[50]);
        produce(&pair.source, &[40]);
    };
    let (said, ()) = tokio::join!(copy(&pair.source, &pair.target, following), switching);
    assert!(said.contains("another producer"), "{said}");
    assert_eq!(pair.target.log(TOPIC).end, COPIES + 1);
}

#[tokio::test]
async fn a_follower_stops_at_a_finish_also_without_its_source() {
    for is_down in [false, true] {
        let pair = Pair::new();
        let following = Options {
            follow: true,
            timeout: None,
            ..quick()
        };
        let finishing = async {
            all_is_copied(&pair).await;
            pair.source.is_down.set(is_down);
            let ending = finish(None, &pair.target).await;
            produce(&pair.source, &[40]);
            ending
        };
        let (said, ending) = tokio::join!(copy(&pair.source, &pair.target, following), finishing);
        assert_eq!(said, "topic \"orders\": its copy was finished");
        assert_eq!(pair.target.log(TOPIC).end, ending.target_offset);
    }
}

#[tokio::test]
async fn the_way_back_copies_only_new_records_whatever_append_fails() {
    for fate in [Fate::Lost, Fate::Stored, Fate::Overtakes, Fate::Trails] {
        for after in 0..4 {
            let Pair { source, target } = failed_over().await;
            for (group, offset) in [("old", 14), ("copies", COPIES), ("new", COPIES + 2)] {
                commit(&target, group, offset);
            }
            let kind = ErrorKind::Permanent;
            source.fault.set(Some(Fault { after, fate, kind }));
            let said = copy(&target, &source, options()).await;
            assert!(
                said.contains(&format!("offsets {END} to {}", END + 1)),
                "{said}"
            );
            let said = copy(&target, &source, options()).await;
            assert!(!said.contains("error"), "{fate:?} {after}: {said}");
            let all = [&OFFSETS[..], &[40, 41, 50, 51, 52]].concat();
            assert_eq!(source.log(TOPIC).values(), all);
            assert_eq!(unread(&source, "old"), all[14..]);
            assert_eq!(unread(&source, "copies"), all[16..]);
            assert_eq!(unread(&source, "new"), all[16..]);
        }
    }
}

#[tokio::test]
async fn the_direction_changes_again_and_again() {
    let pair = Pair::copied().await;
    finish(None, &pair.target).await;
    produce(&pair.target, &[50, 51, 52]);
    let mut sides = [&pair.target, &pair.source];
    let mut new = vec![50, 51, 52];
    for round in 0..5 {
        let [from, to] = sides;
        // A group at each of the newest records, whichever side has written them.
        let end = from.log(TOPIC).end;
        to.groups.take();
        from.groups.take();
        let behind = 0..new.len() as u64;
        behind
            .clone()
            .for_each(|it| commit(from, &it.to_string(), end - it));
        assert!(!copy(from, to, options()).await.contains("error"));
        for group in behind.map(|it| it.to_string()) {
            assert_eq!(unread(to, &group), unread(from, &group), "round {round}");
        }
        assert!(copy(to, from, options()).await.contains("is not finished"));
        assert_eq!(finish(Some(from), to).await.missing, Some(0));
        assert_eq!(
            copy(from, to, options()).await,
            "error: its copy was finished"
        );
        // In every other round, nothing new is written.
        if round % 2 == 0 {
            produce(to, &[60 + round]);
            new.push(60 + round);
        }
        sides.reverse();
    }
    assert_eq!(pair.source.log(TOPIC).values()[16..], new);
}

#[tokio::test]
async fn the_way_back_waits_for_a_transaction_that_the_failover_left_open() {
    let Pair { source, target } = failed_over().await;
    source.log(TOPIC).open_from = Some(END + 1);
    let impatient = Options {
        timeout: Some(Duration::ZERO),
        ..options()
    };
    let said = copy(&target, &source, impatient).await;
    assert!(said.contains("has an open transaction"), "{said}");
    source.log(TOPIC).open_from = None;
    source.log(TOPIC).end += 1;
    assert!(!copy(&target, &source, options()).await.contains("error"));
    let values = source.log(TOPIC).values();
    assert_eq!(values[OFFSETS.len()..], [40, 41, 50, 51, 52]);
}

#[tokio::test]
async fn the_way_back_refuses_a_target_that_has_lost_what_it_gave() {
    let pair = failed_over().await;
    pair.source.log(TOPIC).end = 20;
    let said = copy(&pair.target, &pair.source, options()).await;
    assert!(said.contains("the target has lost records"), "{said}");
}

#[tokio::test]
async fn a_resumed_copy_notices_that_the_source_has_reused_offsets() {
    let pair = Pair::copied().await;
    finish(None, &pair.target).await;
    pair.source.log(TOPIC).end = 29;
    produce(&pair.source, &[40, 41, 42]);
    let resuming = Options {
        resume: true,
        ..options()
    };
    let said = copy(&pair.source, &pair.target, resuming).await;
    assert!(said.contains("offset 29 differs"), "{said}");
}

/// A copy from Kafka before 2.8.
async fn copied_without_id() -> Pair {
    let pair = Pair::new();
    pair.source.groups.take();
    pair.source.log(TOPIC).id = uuid::Uuid::nil().into();
    assert_eq!(pair.run().await, "");
    pair
}

#[tokio::test]
async fn a_copy_of_a_topic_without_an_id_goes_back_to_that_topic_only() {
    let (pair, third, stranger) = (
        copied_without_id().await,
        Memory::default(),
        Memory::default(),
    );
    let said = copy(&pair.target, &pair.source, options()).await;
    assert!(said.contains("that copy is not finished"), "{said}");
    assert_eq!(copy(&pair.target, &third, options()).await, "");
    finish(None, &pair.target).await;
    produce(&pair.target, &[50]);
    let all = [&OFFSETS[..], &[50]].concat();
    for target in [&pair.source, &third, &Memory::default()] {
        for _ in 0..2 {
            assert_eq!(copy(&pair.target, target, options()).await, "");
            assert_eq!(target.log(TOPIC).values(), all);
        }
    }
    produce(&stranger, &[99; 40]);
    let said = copy(&pair.target, &stranger, options()).await;
    assert!(said.contains("already holds other records"), "{said}");
}

#[tokio::test]
async fn a_copy_of_a_topic_without_an_id_is_continued_from_that_topic_only() {
    let pair = copied_without_id().await;
    for records in [3, 40] {
        let other = Memory::default();
        other.id.set(pair.source.id.get());
        other.log(TOPIC).id = uuid::Uuid::nil().into();
        produce(&other, &vec![99; records]);
        let said = copy(&other, &pair.target, options()).await;
        assert!(said.starts_with("error: the source"), "{said}");
    }
    // An upgrade gives the topic an id.
    pair.source.log(TOPIC).id = uuid::Uuid::new_v4().into();
    produce(&pair.source, &[40]);
    assert_eq!(pair.run().await, "");
    assert_eq!(pair.target.log(TOPIC).values().last(), Some(&40));
}

#[tokio::test]
async fn a_first_cluster_that_has_reused_offsets_is_neither_counted_nor_copied_to() {
    let pair = failed_over().await;
    pair.source.log(TOPIC).end = 29;
    produce(&pair.source, &[60, 61, 62, 63]);
    let (options, source) = (quick(), &pair.source as &dyn Cluster);
    let counting = Finish::new(Some(source), &pair.target, &options, &drop);
    let error = counting.topic(TOPIC).await.unwrap_err();
    assert!(error.message.contains("offset 29"), "{error}");
    let said = copy(&pair.target, &pair.source, quick()).await;
    assert!(said.contains("the target has lost records"), "{said}");
}

#[tokio::test]
async fn a_copy_is_not_resumed_behind_own_records_that_were_deleted() {
    let pair = failed_over().await;
    pair.target.log(TOPIC).start = COPIES + 3;
    let resuming = Options {
        resume: true,
        ..options()
    };
    let said = copy(&pair.source, &pair.target, resuming).await;
    assert!(said.contains("another producer"), "{said}");
}

#[tokio::test]
async fn a_group_in_the_gap_behind_the_last_copy_gets_the_records_that_stayed_behind() {
    let Pair { source, target } = Pair::new().keeping(true);
    source.groups.take();
    commit(&source, "idle", END);
    assert_eq!(copy(&source, &target, options()).await, "");
    produce(&source, &[40, 41]);
    finish(None, &target).await;
    produce(&target, &[50, 51]);
    commit(&target, "busy", END + 1);
    assert!(!copy(&target, &source, options()).await.contains("error"));
    assert_eq!(unread(&source, "idle"), [40, 41, 50, 51]);
    assert_eq!(unread(&source, "busy"), [40, 41, 50, 51]);
}

#[tokio::test]
async fn a_standby_follows_a_first_cluster_that_was_rebuilt_from_it() {
    let (standby, rebuilt) = (failed_over().await.target, Memory::default());
    assert_eq!(copy(&standby, &rebuilt, options()).await, "");
    let said = copy(&rebuilt, &standby, options()).await;
    assert!(said.starts_with("error"), "{said}");
    finish(Some(&standby), &rebuilt).await;
    produce(&rebuilt, &[60, 61]);
    let groups = [("old", 9), ("new", COPIES + 4)];
    for (group, offset) in groups {
        commit(&rebuilt, group, offset);
    }
    for _ in 0..2 {
        assert_eq!(copy(&rebuilt, &standby, options()).await, "");
        assert_eq!(standby.log(TOPIC).values(), rebuilt.log(TOPIC).values());
        for (group, _) in groups {
            assert_eq!(unread(&standby, group), unread(&rebuilt, group));
        }
    }
}

#[tokio::test]
async fn a_standby_that_has_lost_copies_passes_over_none_of_its_own_records() {
    for is_finished_first in [false, true] {
        let Pair { source, target } = Pair::copied().await;
        if is_finished_first {
            finish(None, &target).await;
        }
        target.log(TOPIC).batches.retain(|last, _| *last < 12);
        target.log(TOPIC).end = 12;
        for own in [&[][..], &[50, 51, 52, 53, 54]] {
            produce(&target, own);
            let options = quick();
            let finishing = Finish::new(None, &target, &options, &drop);
            let error = finishing.topic(TOPIC).await.unwrap_err();
            assert!(error.message.contains("has lost copies"), "{error}");
            let said = copy(&target, &source, quick()).await;
            assert!(said.contains("the source has lost copies"), "{said}");
            assert_eq!(source.log(TOPIC).values(), OFFSETS);
        }
    }
}

#[tokio::test]
async fn a_finished_copy_does_not_pass_for_that_of_another_topic() {
    let (pair, other) = (failed_over().await, Pair::new().source);
    let (options, source) = (quick(), &other as &dyn Cluster);
    let counting = Finish::new(Some(source), &pair.target, &options, &drop);
    let error = counting.topic(TOPIC).await.unwrap_err();
    assert!(error.message.contains("a copy of another topic"), "{error}");
}

#[tokio::test]
async fn a_group_that_rests_through_two_failovers_passes_over_nothing() {
    let Pair { source, target } = failed_over().await;
    commit(&target, "idle", COPIES);
    for [from, to] in [[&target, &source], [&source, &target], [&target, &source]] {
        assert!(!copy(from, to, options()).await.contains("error"));
        finish(Some(from), to).await;
    }
    assert_eq!(unread(&source, "idle"), [40, 41, 50, 51, 52]);
}

#[tokio::test]
async fn a_group_at_the_start_or_behind_a_gap_passes_over_nothing_either() {
    for copies in [&[][..], &[0, 1]] {
        let Pair { source, target } = Pair::default();
        produce(&source, copies);
        assert_eq!(copy(&source, &target, options()).await, "");
        produce(&source, &[40]);
        finish(None, &target).await;
        target.log(TOPIC).end += copies.len() as u64;
        let end = target.log(TOPIC).end;
        produce(&target, &[50]);
        commit(&target, "idle", end);
        for [from, to] in [[&target, &source], [&source, &target], [&target, &source]] {
            assert!(!copy(from, to, options()).await.contains("error"));
            finish(Some(from), to).await;
        }
        assert_eq!(unread(&source, "idle"), [40, 50]);
    }
}

#[tokio::test]
async fn a_source_that_was_restored_to_before_the_way_back_is_refused() {
    let Pair { source, target } = failed_over().await;
    assert!(!copy(&target, &source, options()).await.contains("error"));
    finish(Some(&target), &source).await;
    let said = copy(&source, &target, options()).await;
    assert!(
        said.contains("offsets 31 to 32 were not replicated"),
        "{said}"
    );
    source.logs.borrow_mut().remove(super::CHECKPOINTS);
    source.log(TOPIC).end = END + 2;
    produce(&source, &[60, 61, 62, 63]);
    let said = copy(&source, &target, options()).await;
    assert!(said.contains("differs from its copy"), "{said}");
}

#[tokio::test]
async fn a_follower_whose_partitions_have_all_failed_stops_at_a_finish() {
    let pair = Pair::copied().await;
    produce(&pair.target, &[50]);
    let following = Options {
        follow: true,
        ..quick()
    };
    let has_failed = tokio::sync::Notify::new();
    let report = |_| has_failed.notify_one();
    let mirror = crate::Mirror::new(&pair.source, &pair.target, following, &report);
    let finishing = async {
        has_failed.notified().await;
        finish(None, &pair.target).await;
    };
    let (topics, is_wanted) = ([TOPIC.into()], |_: &str| false);
    tokio::join!(mirror.run_matching(&topics, &is_wanted), finishing);
}

#[tokio::test]
async fn a_group_below_the_targets_start_is_raised_there_and_not_on_the_way_back() {
    let pair = Pair::copied().await;
    pair.source.groups.take();
    pair.target.groups.take();
    let slow = Commit {
        offset: OFFSETS[9],
        metadata: String::new(),
    };
    let commits = [(partition(), slow)].into();
    pair.source.commit("slow", &commits).await.unwrap();
    commit(&pair.source, "app", OFFSETS[9]);
    commit(&pair.source, "ahead", OFFSETS[0]);
    commit(&pair.target, "ahead", 9);
    pair.target.log(TOPIC).start = 10;
    let said = pair.run().await;
    assert!(
        said.contains("continues at the oldest") && said.matches("=earliest").count() == 2,
        "{said}"
    );
    assert_eq!(pair.target.groups.borrow()["slow"][&partition()].offset, 10);
    assert_eq!(pair.committed("app"), 9);
    finish(None, &pair.target).await;
    copy(&pair.target, &pair.source, options()).await;
    assert_eq!(pair.source.groups.borrow()["slow"], commits);
}

#[tokio::test]
async fn a_failback_is_refused_if_expired_records_of_others_were_taken_for_copies() {
    let pair = Pair::copied().await;
    produce(&pair.target, &[50, 51, 52, 53]);
    pair.target.log(TOPIC).start = COPIES + 3;
    finish(None, &pair.target).await;
    let said = copy(&pair.target, &pair.source, options()).await;
    assert!(said.contains("the target has lost records"), "{said}");
}
