//! Facts, and what follows from them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_client::election::{Election, Standing};
use highwater_client::{
    FencedMember, Finding, FindingReason, MemberClock, MemberDescription, PartitionSet,
    PausedPartition, TopicId, TopicPartition,
};

use crate::cause::{Cause, Diagnosis};
use crate::facts::{
    CommittedFacts, GroupFacts, Leaderless, Moving, PartitionFacts, ReplicaFacts, ReplicaHealth,
    RequestMemory,
};
use crate::group::explain_partition;
use crate::partition;

pub(crate) const NOW_MS: i64 = 1_000_000;

fn place() -> TopicPartition {
    TopicPartition {
        topic: "t".into(),
        partition: 0,
    }
}

/// A partition on brokers 1 to 3 that 1 leads, with the offsets 10 to 20.
pub(crate) fn replicated() -> PartitionFacts {
    let replica = |broker| ReplicaFacts {
        broker,
        health: if broker == 1 {
            ReplicaHealth::Leads
        } else {
            ReplicaHealth::Votes
        },
    };
    PartitionFacts {
        topic: "t".to_owned(),
        leader: Some(1),
        epoch: 4,
        replicas: (1..=3).map(replica).collect(),
        in_sync: vec![1, 2, 3],
        min_in_sync: 2,
        start: 10,
        end: 20,
        newest_ms: Some(NOW_MS - 5_000),
        ..PartitionFacts::default()
    }
}

/// The same on broker 1 only.
pub(crate) fn sole(health: ReplicaHealth) -> PartitionFacts {
    PartitionFacts {
        replicas: vec![ReplicaFacts { broker: 1, health }],
        in_sync: vec![1],
        min_in_sync: 1,
        ..replicated()
    }
}

fn finding(reason: FindingReason, message: &str) -> Finding {
    let mut finding = Finding::default();
    (finding.reason, finding.message) = (reason.to_string(), message.to_owned());
    finding
}

/// The same, found five minutes ago.
fn old_finding(reason: FindingReason, message: &str) -> Finding {
    let mut finding = finding(reason, message);
    finding.since_ms = Some(NOW_MS - 300_000);
    finding
}

pub(crate) fn member(id: &str) -> MemberDescription {
    MemberDescription {
        id: id.to_owned(),
        client_id: "program".to_owned(),
        topics: ["t".to_owned()].into(),
        session_timeout: Duration::from_secs(30),
        rebalance_timeout: Duration::from_secs(60),
        clock: clock(1, None),
        ..MemberDescription::default()
    }
}

/// The timers of a member with a session timeout of 30 s. The times are seconds.
fn clock(unheard_for: u64, revoke_ends_in: Option<u64>) -> Option<MemberClock> {
    Some(MemberClock {
        unheard_for: Duration::from_secs(unheard_for),
        session_ends_in: Duration::from_secs(30 - unheard_for),
        revoke_ends_in: revoke_ends_in.map(Duration::from_secs),
    })
}

/// A set with only the partition of [`place`].
fn only_place() -> PartitionSet {
    let place = place();
    let mut set = PartitionSet::default();
    set.insert(&place.topic, TopicId::default(), &[place.partition]);
    set
}

/// One that has the partition and is to keep it.
fn owner() -> MemberDescription {
    let mut owner = member("m");
    owner.partitions = only_place();
    owner.target = only_place();
    owner
}

/// A group with this member that committed `offset` so long ago, when its next record was waiting
/// for as long.
fn group(member: MemberDescription, offset: u64, ago_ms: i64) -> GroupFacts {
    let committed = CommittedFacts {
        offset,
        at_ms: NOW_MS - ago_ms,
        next_record_ms: Some(NOW_MS - ago_ms),
    };
    GroupFacts {
        group: "g".to_owned(),
        now_ms: NOW_MS,
        commits_within_ms: 30_000,
        members: vec![member],
        committed: BTreeMap::from([(place(), committed)]),
        ..GroupFacts::default()
    }
}

fn of_topic(facts: &PartitionFacts) -> Diagnosis {
    partition::explain(facts, NOW_MS)
}

#[track_caller]
fn assert_said(diagnosis: &Diagnosis, cause: Cause, words: &[&str]) {
    assert_eq!(diagnosis.cause, cause, "{}", diagnosis.explanation);
    for words in words {
        let said = &diagnosis.explanation;
        assert!(said.contains(words), "\"{words}\" is not in \"{said}\"");
    }
}

#[test]
fn a_leader_that_serves_is_named_with_the_age_of_its_newest_record() {
    let diagnosis = of_topic(&replicated());
    assert_said(
        &diagnosis,
        Cause::Serving,
        &["broker 1", "newest of its 10 records is 5 s old"],
    );
    let mut lagging = replicated();
    lagging.in_sync = vec![1, 2];
    lagging.replicas[2].health = ReplicaHealth::Down;
    let words = ["the one on broker 3 (down) does not"];
    assert_said(&of_topic(&lagging), Cause::UnderReplicated, &words);
}

#[test]
fn a_majority_that_is_missing_is_told_by_replica() {
    let mut facts = replicated();
    facts.leader = None;
    facts.replicas[0].health = ReplicaHealth::Down;
    facts.replicas[1].health =
        ReplicaHealth::Failed(old_finding(FindingReason::LogDamaged, "a hole."));
    facts.leaderless = Some(Leaderless {
        broker: 3,
        for_ms: 5_000,
    });
    let words = [
        "2 of its 3 replicas are missing",
        "broker 1 is down",
        "the replica on broker 2 failed 5 min ago (a hole)",
        "; broker 3 has known no leader for 5 s; bring broker 1 back",
    ];
    assert_said(&of_topic(&facts), Cause::NoQuorum, &words);
    let words = ["because its only replica is missing: broker 1 is down; bring broker 1 back"];
    assert_said(
        &of_topic(&sole(ReplicaHealth::Down)),
        Cause::NoQuorum,
        &words,
    );
}

#[test]
fn replicas_that_are_there_elect_a_leader() {
    let mut facts = replicated();
    facts.leader = None;
    facts.replicas[0].health = ReplicaHealth::Down;
    facts.leaderless = Some(Leaderless {
        broker: 3,
        for_ms: 700,
    });
    let since = "; broker 3 has known no leader for 700 ms; if this persists";
    let words = ["brokers 2, 3 elect one", since];
    assert_said(&of_topic(&facts), Cause::Electing, &words);
    facts.replicas[1].health = ReplicaHealth::Starting;
    let words = ["until the replicas on broker 2 have started", since];
    assert_said(&of_topic(&facts), Cause::Electing, &words);
    facts.moving = Some(Moving {
        to: vec![4, 5],
        copied: None,
        is_cancelled: false,
        down: Vec::new(),
    });
    let words = ["its move may also need a majority of brokers 4, 5"];
    assert_said(&of_topic(&facts), Cause::Electing, &words);
    let mut alone = sole(ReplicaHealth::Votes);
    alone.moving = facts.moving;
    assert_said(&of_topic(&alone), Cause::Electing, &words);
    // The listed leader denies that it leads.
    let mut facts = replicated();
    facts.replicas[0].health = ReplicaHealth::Votes;
    assert_said(&of_topic(&facts), Cause::Electing, &["brokers 1, 2, 3"]);
    // A sole replica elects itself on demand.
    assert_said(&of_topic(&sole(ReplicaHealth::Votes)), Cause::Serving, &[]);
}

#[test]
fn a_replica_that_is_being_rebuilt_elects_nobody() {
    // The broker of the rebuilt replica still names the failed one as the leader.
    let mut facts = replicated();
    facts.replicas[0].health = ReplicaHealth::Failed(finding(FindingReason::LogDamaged, "a hole"));
    let standings = [Standing::Failed, Standing::Votes, Standing::Rebuilding];
    facts.election = Some(Election {
        replicas: vec![1, 2, 3],
        standings: (1..).zip(standings).collect(),
        ..Election::default()
    });
    let words = [
        "the replica on broker 1 failed (a hole), the replica on broker 3 is being rebuilt",
        "waiting does not help: `highwater cluster recover t`",
    ];
    assert_said(&of_topic(&facts), Cause::NoQuorum, &words);
}

#[test]
fn a_staged_offset_is_not_blamed_on_the_program() {
    let mut facts = group(owner(), 15, 0);
    facts.committed.clear();
    facts.unstable.insert(place());
    let diagnosis = explain_partition(&facts, &replicated());
    assert_said(&diagnosis, Cause::UnstableOffset, &["has staged an offset"]);
}

#[test]
fn a_leader_that_does_not_answer_here_is_not_down() {
    let mut facts = replicated();
    facts.replicas[0].health = ReplicaHealth::Silent("timed out".to_owned());
    let words = ["broker 1 leads it and does not respond here (timed out)"];
    assert_said(&of_topic(&facts), Cause::LeaderUnreachable, &words);
}

#[test]
fn a_leader_that_refuses_to_be_asked_has_no_memory() {
    let mut facts = replicated();
    facts.replicas[0].health = ReplicaHealth::Refusing("THROTTLED".to_owned());
    let words = [
        "broker 1, which leads it, has no memory left for requests and refused this request too \
         (THROTTLED)",
        "requests.memory_bytes",
    ];
    assert_said(&of_topic(&facts), Cause::Throttled, &words);
    // Where it ends is not known then.
    facts.end = 0;
    let diagnosis = explain_partition(&group(owner(), 15, 60_000), &facts);
    assert_said(&diagnosis, Cause::Throttled, &words);
    // A follower that refuses votes all the same.
    let mut facts = replicated();
    facts.replicas[1].health = ReplicaHealth::Refusing("THROTTLED".to_owned());
    assert_said(&of_topic(&facts), Cause::Serving, &[]);
    facts.leader = None;
    facts.replicas[0].health = ReplicaHealth::Down;
    let words = ["its replicas on brokers 2, 3 elect one"];
    assert_said(&of_topic(&facts), Cause::Electing, &words);
}

#[test]
fn the_only_replica_that_failed_says_how() {
    for (reason, cause) in [
        (FindingReason::LogDamaged, Cause::Quarantined),
        (FindingReason::LogFailed, Cause::LogFailed),
    ] {
        let facts = sole(ReplicaHealth::Failed(finding(reason, "log 7 is bad")));
        let words = ["its replica on broker 1 takes no records: log 7 is bad"];
        assert_said(&of_topic(&facts), cause, &words);
        let leaderless = PartitionFacts {
            leader: None,
            ..facts
        };
        assert_said(&of_topic(&leaderless), cause, &words);
    }
    let facts = sole(ReplicaHealth::Failed(old_finding(
        FindingReason::LogFailed,
        "log 7 is bad",
    )));
    let words = ["its replica on broker 1 has taken no records for 5 min: log 7 is bad"];
    assert_said(&of_topic(&facts), Cause::LogFailed, &words);
    let mut facts = sole(ReplicaHealth::Failed(finding(
        FindingReason::LogFailed,
        "of all",
    )));
    facts.leader_findings = vec![finding(FindingReason::DirectoryFailed, "the disk is gone.")];
    assert_said(
        &of_topic(&facts),
        Cause::DirectoryFailed,
        &["the disk is gone"],
    );
}

#[test]
fn a_follower_with_a_full_journal_is_named_when_writes_need_it() {
    let full = |broker| {
        (
            broker,
            finding(FindingReason::JournalFull, "the journal is full"),
        )
    };
    let mut facts = replicated();
    facts.follower_findings = vec![full(3)];
    assert_said(&of_topic(&facts), Cause::Serving, &["takes records"]);
    let words = ["it needs broker 3 to store records, and there the journal is full"];
    facts.replicas[1].health = ReplicaHealth::Down;
    assert_said(&of_topic(&facts), Cause::JournalFull, &words);
    facts.replicas[1].health = ReplicaHealth::Votes;
    facts.follower_findings.push(full(2));
    assert_said(&of_topic(&facts), Cause::JournalFull, &["needs broker 2"]);
    let no_room = |broker| (broker, finding(FindingReason::DiskFull, "5 bytes are free"));
    facts.follower_findings = vec![no_room(3)];
    assert_said(&of_topic(&facts), Cause::Serving, &["takes records"]);
    facts.follower_findings.push(no_room(2));
    assert_said(&of_topic(&facts), Cause::DiskFloor, &["needs broker 2"]);
}

#[test]
fn only_the_partition_that_refuses_new_producers_says_so() {
    let full = finding(FindingReason::TooManyProducers, "none can be evicted");
    let mut facts = replicated();
    facts.leader_findings = vec![full.clone()];
    assert_said(&of_topic(&facts), Cause::Serving, &["takes records"]);
    facts.leading_replica_finding = Some(full);
    let words = ["broker 1 leads it and refuses new producers as THROTTLED: none can be evicted"];
    assert_said(&of_topic(&facts), Cause::TooManyProducers, &words);
}

#[test]
fn a_bucket_that_fails_is_the_cause_only_for_who_needs_it() {
    let down = finding(FindingReason::RemoteBehind, "the object storage b is down");
    let mut facts = replicated();
    facts.leader_findings = vec![down.clone()];
    assert_said(&of_topic(&facts), Cause::Serving, &[]);
    facts.evicted_below = 15;
    let words = ["below offset 15 only in the bucket: the object storage b is down"];
    assert_said(&of_topic(&facts), Cause::BucketFailing, &words);
    let at = |offset| explain_partition(&group(owner(), offset, 1_000), &facts).cause;
    assert_eq!([at(14), at(15)], [Cause::BucketFailing, Cause::Consuming]);

    let lost = |place: &str| {
        let message = format!("an object of {place} is lost");
        let mut lost = finding(FindingReason::RemoteMissing, &message);
        lost.is_critical = true;
        lost
    };
    let uncollected = finding(FindingReason::RemoteBehind, "objects cannot be deleted");
    facts.leader_findings = vec![uncollected, lost("partition 0 of topic t2")];
    assert_said(&of_topic(&facts), Cause::Serving, &[]);
    facts.leader_findings.push(lost("partition 0 of topic t"));
    assert_said(&of_topic(&facts), Cause::BucketFailing, &["t is lost"]);

    facts.leader_findings = vec![down, finding(FindingReason::DiskFull, "no room")];
    let words = ["no room; it cannot evict records: the object storage"];
    assert_said(&of_topic(&facts), Cause::DiskFloor, &words);
}

#[test]
fn a_stuck_restore_is_the_cause_for_a_partition_that_never_had_a_leader() {
    let stuck = finding(FindingReason::RemoteRestoreStuck, "a restore cannot go on");
    let mut facts = sole(ReplicaHealth::Votes);
    facts.leader_findings = vec![stuck];
    assert_said(&of_topic(&facts), Cause::Serving, &[]);
    facts.epoch = 0;
    assert_said(&of_topic(&facts), Cause::RestoreStuck, &["cannot go on"]);
}

#[test]
fn damage_that_is_not_repaired_by_itself_is_stuck() {
    let mut damage = finding(FindingReason::SegmentDamaged, "start brokers 3");
    let mut facts = replicated();
    facts.leading_replica_finding = Some(damage.clone());
    assert_said(&of_topic(&facts), Cause::Serving, &["takes records"]);
    damage.is_critical = true;
    facts.leading_replica_finding = Some(damage);
    let words = ["broker 1 leads it and cannot serve all of its records: start brokers 3"];
    assert_said(&of_topic(&facts), Cause::SegmentDamaged, &words);
}

#[test]
fn a_leader_that_takes_no_records_says_why() {
    let mut facts = replicated();
    facts.leader_findings = vec![finding(FindingReason::DiskFull, "5 bytes are free.")];
    assert_said(
        &of_topic(&facts),
        Cause::DiskFloor,
        &["refuses records: 5 bytes are free"],
    );
    facts.leader_findings = vec![old_finding(FindingReason::DiskFull, "full")];
    let words = ["broker 1, which leads it, has refused records for 5 min: full"];
    assert_said(&of_topic(&facts), Cause::DiskFloor, &words);
    facts.leader_findings = vec![finding(FindingReason::JournalFull, "the journal is full")];
    let words = ["on broker 1, which leads it, the journal is full"];
    assert_said(&of_topic(&facts), Cause::JournalFull, &words);
    (facts.leader_findings).push(finding(FindingReason::DiskStalled, "a sync runs"));
    assert_said(&of_topic(&facts), Cause::DiskStalled, &["a sync runs"]);
    let mut facts = replicated();
    facts.leader_findings = vec![finding(FindingReason::DirectoryFailed, "sync failed")];
    assert_said(
        &of_topic(&facts),
        Cause::DirectoryFailed,
        &["cannot write: sync failed"],
    );
    facts.leader_findings = vec![old_finding(FindingReason::DirectoryFailed, "sync failed")];
    let words = ["has not been able to write for 5 min: sync failed"];
    assert_said(&of_topic(&facts), Cause::DirectoryFailed, &words);
    let mut facts = replicated();
    facts.min_in_sync = 3;
    facts.in_sync = vec![1];
    let words = ["1 of the 3 replicas", "those on broker 2, broker 3 do not"];
    assert_said(&of_topic(&facts), Cause::NotEnoughInSync, &words);
}

#[test]
fn memory_that_is_used_up_throttles() {
    let mut facts = replicated();
    facts.leader_memory = RequestMemory {
        held: 89,
        limit: 100,
    };
    assert_eq!(of_topic(&facts).cause, Cause::Serving);
    facts.leader_memory.held = 95;
    let words = ["95 % of its memory", "requests.memory_bytes"];
    assert_said(&of_topic(&facts), Cause::Throttled, &words);
}

#[test]
fn replicas_that_move_are_told_with_how_far_they_are() {
    let mut facts = replicated();
    facts.moving = Some(Moving {
        to: vec![1, 2, 4],
        copied: Some((3, 10)),
        is_cancelled: false,
        down: Vec::new(),
    });
    let words = ["its replicas move to brokers 1, 2, 4, 3 of 10 log entries are copied"];
    assert_said(&of_topic(&facts), Cause::MovingReplicas, &words);
    facts.moving.as_mut().unwrap().is_cancelled = true;
    assert_said(
        &of_topic(&facts),
        Cause::MovingReplicas,
        &["is being undone"],
    );
}

#[test]
fn a_member_that_commits_nothing_is_told_from_one_that_does() {
    let diagnosis = explain_partition(&group(owner(), 15, 40_000), &replicated());
    let words = [
        "committed nothing for 40 s",
        "5 records are left to read, the oldest of which is 40 s old",
    ];
    assert_said(&diagnosis, Cause::NotCommitting, &words);
    let diagnosis = explain_partition(&group(owner(), 15, 20_000), &replicated());
    assert_said(&diagnosis, Cause::Consuming, &["committed 20 s ago"]);
    // It had nothing to read for long, and now there is something.
    let mut woken = group(owner(), 15, 9_000_000);
    woken.committed.get_mut(&place()).unwrap().next_record_ms = Some(NOW_MS - 100);
    assert_said(
        &explain_partition(&woken, &replicated()),
        Cause::Consuming,
        &[],
    );
}

#[test]
fn offsets_outside_the_partition_are_told() {
    let diagnosis = explain_partition(&group(owner(), 4, 0), &replicated());
    assert_said(
        &diagnosis,
        Cause::RecordsLost,
        &["6 records", "highwater group seek g --to start"],
    );
    let diagnosis = explain_partition(&group(owner(), 21, 0), &replicated());
    let words = ["committed 21 and the partition ends at 20"];
    assert_said(&diagnosis, Cause::CommittedBeyondEnd, &words);
}

#[test]
fn who_has_read_everything_is_told_why_nothing_more_comes() {
    let at_end = group(owner(), 20, 0);
    assert_eq!(
        explain_partition(&at_end, &replicated()).cause,
        Cause::CaughtUp
    );
    let mut full = replicated();
    full.leader_findings = vec![finding(FindingReason::DiskFull, "full")];
    let words = ["up to offset 20, and nothing more comes: broker 1"];
    assert_said(&explain_partition(&at_end, &full), Cause::DiskFloor, &words);
    // As long as there is something to read, that does not matter.
    assert_eq!(
        explain_partition(&group(owner(), 15, 0), &full).cause,
        Cause::Consuming
    );
}

#[test]
fn what_cannot_be_read_comes_first() {
    let mut facts = replicated();
    facts.leader = None;
    for replica in &mut facts.replicas {
        replica.health = ReplicaHealth::Down;
    }
    assert_eq!(
        explain_partition(&group(owner(), 15, 0), &facts).cause,
        Cause::NoQuorum
    );
}

#[test]
fn who_must_let_go_is_named_with_the_time_it_has() {
    let (mut holder, mut target) = (member("old"), member("new"));
    holder.revoking = only_place();
    holder.clock = clock(1, Some(20));
    target.target = only_place();
    let mut facts = group(holder, 15, 0);
    facts.members.push(target);
    let words = [
        "member new (program) will read it once member old (program)",
        "40 s ago and is removed in 20 s",
    ];
    let diagnosis = explain_partition(&facts, &replicated());
    assert_said(&diagnosis, Cause::WaitingForRevocation, &words);
}

#[test]
fn a_classic_group_names_the_member_that_holds_up_its_rebalance() {
    let mut facts = group(owner(), 15, 0);
    facts.classic_protocol_type = Some("consumer".to_owned());
    let diagnosis = |facts: &GroupFacts| explain_partition(facts, &replicated());
    assert_said(&diagnosis(&facts), Cause::Consuming, &[]);
    facts.members = vec![member("quick"), member("slow")];
    assert_said(&diagnosis(&facts), Cause::Unassigned, &[]);
    facts.is_rebalancing = true;
    assert_said(&diagnosis(&facts), Cause::Rebalancing, &["have joined"]);
    facts.members[1].clock = clock(1, Some(20));
    let words = ["up to 20 s for member slow (program) to join again"];
    assert_said(&diagnosis(&facts), Cause::Rebalancing, &words);
    facts.is_rebalancing = false;
    facts.classic_protocol_type = Some("connect".to_owned());
    assert_said(&diagnosis(&facts), Cause::OpaqueProtocol, &["connect"]);
}

#[test]
fn what_is_paused_is_told_with_how_long_the_coordinator_has_known() {
    let mut paused = owner();
    paused.paused.push(PausedPartition {
        partition: place(),
        topic_id: TopicId::default(),
        known_for: Duration::from_secs(300),
    });
    let words = ["has paused it, as the coordinator has known for 5 min; 5 records"];
    let diagnosis = explain_partition(&group(paused, 15, 0), &replicated());
    assert_said(&diagnosis, Cause::Paused, &words);
}

#[test]
fn a_member_id_that_several_connections_use_is_told() {
    let mut shared = owner();
    shared.id_is_shared = true;
    let diagnosis = explain_partition(&group(shared, 15, 0), &replicated());
    assert_said(&diagnosis, Cause::MemberIdShared, &["random UUID"]);
}

#[test]
fn members_that_are_not_there_are_told() {
    let mut silent = owner();
    silent.clock = clock(16, None);
    let words = ["sent no heartbeat for 16 s: without one it is removed in 14 s"];
    let diagnosis = explain_partition(&group(silent, 15, 0), &replicated());
    assert_said(&diagnosis, Cause::MemberSilent, &words);

    let mut facts = group(owner(), 15, 0);
    facts.members.clear();
    facts.empty_since_ms = Some(NOW_MS - 7_000);
    let diagnosis = explain_partition(&facts, &replicated());
    assert_said(&diagnosis, Cause::NoMember, &["no members for 7 s"]);
    facts.fenced = vec![FencedMember {
        id: "m".to_owned(),
        instance_id: None,
        client_id: "program".to_owned(),
        was_slow_to_revoke: true,
        fenced_at_ms: NOW_MS - 7_000,
        partitions: only_place(),
    }];
    let words = ["was removed 7 s ago because it did not give up its revoked"];
    assert_said(
        &explain_partition(&facts, &replicated()),
        Cause::MemberFenced,
        &words,
    );
    // Others took over what it had, and left by themselves.
    facts.empty_since_ms = Some(NOW_MS - 2_000);
    let diagnosis = explain_partition(&facts, &replicated());
    assert_said(&diagnosis, Cause::NoMember, &["no members for 2 s"]);
}

#[test]
fn an_empty_group_is_told_of_lost_records_and_of_commits_from_outside() {
    let said = |offset, empty_ms_ago| {
        let mut facts = group(owner(), offset, 3_000);
        facts.members.clear();
        facts.empty_since_ms = Some(NOW_MS - empty_ms_ago);
        explain_partition(&facts, &replicated())
    };
    let lost = [
        "10 records are left to read",
        "deleted 6 unread; start the program",
        "without committing them: highwater consume t -p 0 -o 10 -e",
    ];
    assert_said(&said(4, 500), Cause::NoMember, &lost);
    assert_said(&said(99, 500), Cause::NoMember, &["beyond the end at 20"]);
    let outside = ["assigns partitions itself, committed 3 s ago; unless"];
    assert_said(&said(15, 7_000), Cause::NoMember, &outside);
}

#[test]
fn every_cause_has_a_name_of_its_own() {
    let names: BTreeSet<_> = Cause::ALL.iter().map(|cause| cause.name()).collect();
    assert_eq!(names.len(), Cause::ALL.len());
}

fn table_of(causes: &[Cause]) -> String {
    let mut table = "| cause | progress | what it means | what to do |\n".to_owned();
    table += "|---|---|---|---|\n";
    for cause in causes {
        let name = cause.name();
        let progress = cause.progress().name();
        let (meaning, remedy) = cause.documentation();
        table += &format!("| `{name}` | {progress} | {meaning} | {remedy} |\n");
    }
    table
}

#[test]
fn the_manual_explains_every_cause() {
    use highwater_testscript::pages::assert_section;

    let page = "docs/reference/diagnostics.md";
    let first_of_queues = Cause::ALL.iter().position(|it| *it == Cause::QueueOpening);
    let (general, of_queues) = Cause::ALL.split_at(first_of_queues.unwrap());
    assert_section(page, "causes", &table_of(general));
    assert_section(page, "causes in share groups", &table_of(of_queues));
}
