//! A follower whose disk is below its floor.

use highwater_storage::Offset;
use highwater_testscript::{Command, Stage as _};

use super::Cluster;
use super::node::FLOOR_BYTES;
use crate::{ReplicaId, ShardOperation};

const DISK_BYTES: u64 = 1 << 30;
/// Free bytes that leave room only for urgent records.
const LITTLE: u64 = FLOOR_BYTES * 3 / 4;
/// Free bytes that leave room for no records.
const TOO_LITTLE: u64 = FLOOR_BYTES / 4;
const PLENTY: u64 = FLOOR_BYTES * 4;

/// Plays commands that are separated by semicolons, and returns what they say.
fn play(cluster: &mut Cluster, commands: &str) -> Vec<String> {
    let said = |line: &str| cluster.command(&Command::parse(line)).unwrap();
    commands.split(';').flat_map(said).collect()
}

/// Leaves `bytes` free on node 2.
fn leave_free(cluster: &mut Cluster, bytes: u64) {
    let node = cluster.node(2).unwrap();
    node.fs.set_capacity_bytes(DISK_BYTES);
    let used = DISK_BYTES - node.running.as_ref().unwrap().store.space().free_bytes;
    node.fs.set_capacity_bytes(used + bytes);
}

/// Three voters, of which node 1 leads and node 2 has `bytes` free.
fn with_free(bytes: u64) -> Cluster {
    let mut cluster = Cluster::default();
    play(&mut cluster, "cluster 1 2 3; tick 1 8; settle");
    leave_free(&mut cluster, bytes);
    cluster
}

#[test]
fn a_record_that_the_group_waits_for_may_take_half_of_the_floor() {
    for (free, published) in [(LITTLE, "1: [#a]"), (TOO_LITTLE, "1: []")] {
        let cluster = &mut with_free(free);
        play(cluster, "isolate 3; propose 1 #a; settle; tick 2 1; settle");
        assert_eq!(play(cluster, "published 1"), [published]);
    }
}

#[test]
fn a_record_that_the_others_have_committed_waits_for_room() {
    let cluster = &mut with_free(LITTLE);
    play(cluster, "propose 1 #a; turn 1; deliver 1 2; turn 2");
    play(cluster, "propose 1 b; step 1; deliver 1 3; step 3");
    play(cluster, "deliver 3 1; step 1; settle; tick 2 1; settle");
    let said = play(cluster, "published 1; log 2");
    assert_eq!(said, ["1: [#a b]", "2: 1/1 noop"]);
}

#[test]
fn a_follower_without_room_keeps_few_answers_and_catches_up() {
    let cluster = &mut with_free(TOO_LITTLE);
    play(cluster, "propose 1 #a; settle");
    for _ in 0..100 {
        play(cluster, "tick 1 1; settle");
    }
    leave_free(cluster, PLENTY);
    let said = play(cluster, "tick 2 1; step 2");
    let answers = said.iter().filter(|it| it.contains("HeartbeatResponse"));
    assert!((1..=64).contains(&answers.count()), "{said:?}");
    play(cluster, "settle; tick 1 2; settle");
    assert_eq!(play(cluster, "published 2"), ["2: [#a]"]);
}

#[test]
fn a_follower_without_room_keeps_no_later_entries_in_memory() {
    let cluster = &mut with_free(TOO_LITTLE);
    play(cluster, "propose 1 #a; settle; propose 1 b; settle");
    leave_free(cluster, PLENTY);
    play(cluster, "tick 2 1; step 2");
    let stored = "2: 1/1 noop, 2/1 batch at offset 0";
    assert_eq!(play(cluster, "log 2"), [stored]);
    play(cluster, "settle; tick 1 2; settle");
    assert_eq!(play(cluster, "published 2"), ["2: [#a b]"]);
}

#[test]
fn a_follower_without_room_deletes_what_is_trimmed_ahead_and_catches_up() {
    let cluster = &mut with_free(PLENTY);
    play(
        cluster,
        "propose 1 #a; settle; roll 2; propose 1 #b; settle",
    );
    play(cluster, "tick 1 1; settle; roll 2; checkpoint 2");
    // No room for records, but for a checkpoint.
    leave_free(cluster, FLOOR_BYTES / 2);
    play(cluster, "propose 1 #c; settle; propose 1 trim1; settle");
    let (replica, below) = (ReplicaId(2), Offset(1));
    let trim = ShardOperation::TrimAhead { replica, below };
    cluster.running(2).unwrap().inbox.operations.push(trim);
    let said = play(cluster, "turn 2");
    assert!(said.iter().any(|it| it == "2: has no records below 1"));
    play(cluster, "checkpoint 2");
    assert_eq!(play(cluster, "log 2"), ["2: 3/1 batch at offset 1"]);
    leave_free(cluster, PLENTY);
    play(cluster, "tick 2 1; settle; tick 1 2; settle");
    assert_eq!(play(cluster, "published 2"), ["2: [#a #b #c trim1]"]);
}
