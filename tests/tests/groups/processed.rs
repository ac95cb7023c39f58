//! What counts as processed, and is committed.

use std::time::Duration;

use highwater_client::{GroupConsumer, Offset, StartOffset};

use crate::groups::stage::{Stage, TOPIC, places, receive, turn_until};

/// A broker with four records in one partition, and a member that commits by itself, but at the end
/// and before it gives something away.
async fn scene(names_what_is_done: bool) -> (Stage, GroupConsumer) {
    let stage = Stage::filled(1, &["a", "b", "c", "d"]).await;
    let group = stage.group().auto_commit(Duration::from_secs(3_600));
    let group = match names_what_is_done {
        true => group.commit_done(),
        false => group,
    };
    let member = group.build().await.unwrap();
    (stage, member)
}

#[tokio::test]
async fn who_closes_in_the_middle_of_a_record_leaves_it_to_the_next() {
    let (stage, mut member) = scene(false).await;
    receive(&mut member, 3).await;
    member.close().await.unwrap();
    assert_eq!(stage.committed().await, [(0, 2)]);
    let mut next = stage.member().await;
    assert_eq!(places(&receive(&mut next, 1).await), [(0, 2)]);
}

#[tokio::test]
async fn the_last_record_counts_when_it_is_said_to_be_done() {
    for how in ["done", "commit", "the next is asked for", "another is done"] {
        let (stage, mut member) = scene(false).await;
        let received = receive(&mut member, 3).await;
        match how {
            "done" => member.done(&received[2]),
            "commit" => member.commit().await.unwrap(),
            "another is done" => member.done(&received[1]),
            // It is not even waited for, as where a signal comes first.
            _ => drop(member.recv()),
        }
        member.close().await.unwrap();
        let expected = if how == "another is done" { 2 } else { 3 };
        assert_eq!(stage.committed().await, [(0, expected)], "{how}");
    }
}

#[tokio::test]
async fn who_names_what_is_done_commits_up_to_the_first_record_that_is_not() {
    let (stage, mut member) = scene(true).await;
    let received = receive(&mut member, 4).await;
    for place in [1, 0, 3] {
        member.done(&received[place]);
    }
    member.commit().await.unwrap();
    assert_eq!(stage.committed().await, [(0, 2)]);
    member.done(&received[2]);
    member.close().await.unwrap();
    assert_eq!(stage.committed().await, [(0, 4)]);
}

#[tokio::test]
async fn what_is_not_done_when_its_partition_is_given_away_comes_to_the_next_owner() {
    let stage = Stage::filled(2, &["a", "b"]).await;
    let mut first = stage.group().commit_done().build().await.unwrap();
    for record in receive(&mut first, 4).await {
        if record.offset == 0 {
            first.done(&record);
        }
    }
    let mut second = stage.member().await;
    let received = tokio::select! {
        received = receive(&mut second, 1) => received,
        record = first.recv() => panic!("everything was received: {record:?}"),
    };
    assert_eq!(received[0].offset, 1);
}

#[tokio::test]
async fn what_was_received_before_a_seek_does_not_hold_up_what_is_committed() {
    let (stage, mut member) = scene(true).await;
    receive(&mut member, 1).await;
    member
        .seek(TOPIC, 0, StartOffset::Offset(Offset(2)))
        .unwrap();
    let received = receive(&mut member, 1).await;
    member.done(&received[0]);
    member.commit().await.unwrap();
    assert_eq!(stage.committed().await, [(0, 3)]);
}

#[tokio::test]
async fn records_at_hand_are_received_without_waiting() {
    let (stage, mut member) = scene(true).await;
    let mut offsets = vec![receive(&mut member, 1).await[0].offset];
    while offsets.len() < 4 {
        match member.try_recv().unwrap() {
            Some(record) => offsets.push(record.offset),
            None => offsets.push(receive(&mut member, 1).await[0].offset),
        }
    }
    assert_eq!(offsets, [0, 1, 2, 3]);
    assert_eq!(member.try_recv().unwrap(), None);
    turn_until(&mut member, "a member", async || stage.members().await == 1).await;
}
