//! Why a partition does or does not take records.

use std::time::Duration;

use highwater_client::election::{Election, Outlook, Standing};
use highwater_client::{Finding, FindingReason};
use highwater_proto::CollectTree as _;

use crate::age::{since, span};
use crate::bucket;
use crate::cause::{Cause, Diagnosis};
use crate::facts::{Leaderless, PartitionFacts, ReplicaFacts, ReplicaHealth};

/// The diagnosis for a partition at `now_ms`.
pub(crate) fn explain(facts: &PartitionFacts, now_ms: i64) -> Diagnosis {
    bucket::stuck_restore(facts)
        .or_else(|| unreadable(facts, now_ms))
        .or_else(|| failed(facts, now_ms))
        .or_else(|| refusing(facts, now_ms))
        .or_else(|| damaged(facts))
        .or_else(|| refusing_producers(facts))
        .or_else(|| crate::transaction::explain(facts))
        .or_else(|| bucket::unreadable(facts))
        .or_else(|| moving(facts))
        .unwrap_or_else(|| serving(facts, now_ms))
}

impl PartitionFacts {
    fn leading(&self) -> Option<&ReplicaFacts> {
        let leader = self.leader?;
        self.replicas.iter().find(|one| one.broker == leader)
    }

    /// Replicas that do not vote.
    fn missing(&self) -> Vec<&ReplicaFacts> {
        let is_missing = |replica: &&ReplicaFacts| {
            matches!(
                replica.health,
                ReplicaHealth::Failed(_) | ReplicaHealth::Down | ReplicaHealth::Silent(_)
            )
        };
        self.replicas.iter().filter(is_missing).collect()
    }

    /// Who votes: as all replicas together have said or, failing that, by their health alone.
    fn election(&self) -> Election {
        let standing = |replica: &ReplicaFacts| match replica.health {
            ReplicaHealth::Failed(_) => (replica.broker, Standing::Failed),
            ReplicaHealth::Down | ReplicaHealth::Silent(_) => (replica.broker, Standing::Down),
            _ => (replica.broker, Standing::Votes),
        };
        let is_starting = |one: &ReplicaFacts| one.health == ReplicaHealth::Starting;
        let leaderless = self
            .leaderless
            .filter(|_| !self.replicas.iter().any(is_starting));
        self.election.clone().unwrap_or_else(|| Election {
            replicas: self.replicas.iter().map(|one| one.broker).collect(),
            standings: self.replicas.iter().map(standing).collect_tree(),
            leaderless_for: Duration::from_millis(leaderless.map_or(0, |one| one.for_ms)),
            ..Election::default()
        })
    }

    fn majority(&self) -> usize {
        self.replicas.len() / 2 + 1
    }

    /// The explanation if enough replicas are available, or soon will be, to elect a leader.
    fn electing(&self) -> String {
        let votes = |health: &ReplicaHealth| {
            matches!(
                health,
                ReplicaHealth::Leads | ReplicaHealth::Votes | ReplicaHealth::Refusing(_)
            )
        };
        let voting = self.brokers_where(votes);
        let starting = self.brokers_where(|health| matches!(health, ReplicaHealth::Starting));
        let what = if voting.len() < self.majority() {
            format!(
                "it has no leader until the replicas on {} have started, which takes a second or \
                 two",
                brokers_text(&starting)
            )
        } else {
            format!(
                "it has no leader at the moment: its replicas on {} elect one, which takes a \
                 second or two",
                brokers_text(&voting)
            )
        };
        let since = self.since_when();
        let moving = self.moving.as_ref().map_or(String::new(), |moving| {
            let to: Vec<String> = moving.to.iter().map(u32::to_string).collect();
            format!(
                "its move may also need a majority of {}; ",
                brokers_text(&to)
            )
        });
        format!("{what}; {moving}{since}if this persists, see: highwater cluster health")
    }

    /// Whether its leader refused the request for lack of memory, so that nothing else is known.
    pub(crate) fn is_refused(&self) -> bool {
        let leading = self.leading();
        leading.is_some_and(|leading| matches!(leading.health, ReplicaHealth::Refusing(_)))
    }

    fn brokers_where(&self, is_meant: impl Fn(&ReplicaHealth) -> bool) -> Vec<String> {
        let replicas = self.replicas.iter();
        let meant = replicas.filter(|one| is_meant(&one.health));
        meant.map(|one| one.broker.to_string()).collect()
    }

    /// How long it has had no leader, if known, with a trailing separator. No broker sees the whole
    /// cluster, so the text names its source.
    fn since_when(&self) -> String {
        self.leaderless.map_or(String::new(), |leaderless| {
            let Leaderless { broker, for_ms } = leaderless;
            format!("broker {broker} has known no leader for {}; ", span(for_ms))
        })
    }
}

/// The diagnosis if no replica can be read or queried.
fn unreadable(facts: &PartitionFacts, now_ms: i64) -> Option<Diagnosis> {
    let count = facts.replicas.len();
    let is_stuck = facts.election.as_ref().is_some_and(Election::is_stuck);
    match facts.leading().map(|leader| &leader.health) {
        // It has yet to notice that its majority is gone, or has failed without a successor.
        _ if count > 1 && is_stuck => {}
        // A sole replica counts as the leader before it is elected, even if it never is.
        Some(ReplicaHealth::Leads | ReplicaHealth::Votes) if is_stuck => {}
        Some(ReplicaHealth::Leads | ReplicaHealth::Failed(_)) => return None,
        // A sole replica elects itself when it is first needed, unless a move has added voters.
        Some(ReplicaHealth::Votes) if count == 1 && facts.moving.is_none() => return None,
        Some(ReplicaHealth::Silent(problem)) => {
            let leader = facts.leader.unwrap_or_default();
            return Some(Diagnosis::new(
                Cause::LeaderUnreachable,
                format!(
                    "broker {leader} leads it and does not respond here ({problem}); check the \
                     network between here and that broker"
                ),
            ));
        }
        Some(ReplicaHealth::Refusing(problem)) => {
            let leader = facts.leader.unwrap_or_default();
            return Some(Diagnosis::new(
                Cause::Throttled,
                format!(
                    "broker {leader}, which leads it, has no memory left for requests and refused \
                     this request too ({problem}); send less at once, or raise \
                     requests.memory_bytes"
                ),
            ));
        }
        Some(ReplicaHealth::Votes | ReplicaHealth::Down | ReplicaHealth::Starting) | None => {}
    }
    if let [sole] = &facts.replicas[..]
        && matches!(sole.health, ReplicaHealth::Failed(_))
    {
        return None;
    }
    let election = facts.election();
    Some(match election.outlook() {
        Outlook::Electing => Diagnosis::new(Cause::Electing, facts.electing()),
        Outlook::Overdue => {
            Diagnosis::new(Cause::ElectionOverdue, election.why_stuck(&facts.topic)?)
        }
        Outlook::NoQuorum(lack) => {
            let cause = lack.cause(|broker, standing| {
                let replica = facts.replicas.iter().find(|one| one.broker == broker);
                let detail = replica.and_then(|replica| told(replica, standing, now_ms));
                detail.unwrap_or_else(|| standing.describe(broker))
            });
            let (since, advice) = (facts.since_when(), lack.advice(&facts.topic));
            Diagnosis::new(Cause::NoQuorum, format!("{cause}; {since}{advice}"))
        }
    })
}

/// The replica that counts takes no records.
fn failed(facts: &PartitionFacts, now_ms: i64) -> Option<Diagnosis> {
    let leading = facts.leading().or(match &facts.replicas[..] {
        [sole] => Some(sole),
        _ => None,
    });
    let leading = leading?;
    let ReplicaHealth::Failed(finding) = &leading.health else {
        return None;
    };
    let of_directory = facts.finding(FindingReason::DirectoryFailed);
    let (cause, finding) = match (of_directory, finding.known_reason()) {
        (Some(directory), _) => (Cause::DirectoryFailed, directory),
        (None, Some(FindingReason::LogFailed)) => (Cause::LogFailed, finding),
        (None, _) => (Cause::Quarantined, finding),
    };
    let broker = leading.broker;
    Some(Diagnosis::new(
        cause,
        format!(
            "its replica on broker {broker} {}: {}",
            lasting(finding, "takes no records", "has taken no records", now_ms),
            text(finding)
        ),
    ))
}

/// The leader takes no records, for reasons of its broker or of the topic.
fn refusing(facts: &PartitionFacts, now_ms: i64) -> Option<Diagnosis> {
    let leader = facts.leader?;
    if let Some(finding) = facts.finding(FindingReason::DirectoryFailed) {
        let why = format!(
            "broker {leader}, which leads it, {}: {}",
            lasting(
                finding,
                "cannot write",
                "has not been able to write",
                now_ms
            ),
            text(finding)
        );
        return Some(Diagnosis::new(Cause::DirectoryFailed, why));
    }
    if let Some(finding) = facts.finding(FindingReason::DiskFull) {
        let of_bucket = bucket::failure(facts).map_or(String::new(), |failure| {
            format!("; it cannot evict records: {}", text(failure))
        });
        let why = format!(
            "broker {leader}, which leads it, {}: {}{of_bucket}",
            lasting(finding, "refuses records", "has refused records", now_ms),
            text(finding)
        );
        return Some(Diagnosis::new(Cause::DiskFloor, why));
    }
    if let Some(diagnosis) = waiting_for_disks(facts, leader) {
        return Some(diagnosis);
    }
    let needed = facts.min_in_sync;
    if !facts.in_sync.is_empty() && facts.in_sync.len() < needed {
        let lagging = facts.lagging();
        return Some(Diagnosis::new(
            Cause::NotEnoughInSync,
            format!(
                "broker {leader} leads it and refuses records with NOT_ENOUGH_REPLICAS, because {} \
                 of the {needed} replicas that min.insync.replicas asks for keep up; {} not: bring \
                 them back, or lower min.insync.replicas",
                facts.in_sync.len(),
                lagging,
            ),
        ));
    }
    let memory = facts.leader_memory;
    // Requests wait in order: a large one that does not fit keeps the others waiting.
    if memory.limit > 0 && memory.held >= memory.limit / 10 * 9 {
        let percent = u128::from(memory.held) * 100 / u128::from(memory.limit);
        return Some(Diagnosis::new(
            Cause::Throttled,
            format!(
                "broker {leader}, which leads it, makes requests wait or refuses them as \
                 THROTTLED: {percent} % of its memory for requests is in use; send less at once, \
                 or raise requests.memory_bytes"
            ),
        ));
    }
    None
}

/// The leader cannot serve some old records, and no replica in reach gives them back.
fn damaged(facts: &PartitionFacts) -> Option<Diagnosis> {
    let (leader, finding) = (facts.leader?, facts.leading_replica_finding.as_ref()?);
    (finding.is(FindingReason::SegmentDamaged) && finding.is_critical).then(|| {
        let why = format!(
            "broker {leader} leads it and cannot serve all of its records: {}",
            text(finding)
        );
        Diagnosis::new(Cause::SegmentDamaged, why)
    })
}

/// The leader takes records only from the producers that it knows.
fn refusing_producers(facts: &PartitionFacts) -> Option<Diagnosis> {
    let (leader, finding) = (facts.leader?, facts.leading_replica_finding.as_ref()?);
    finding.is(FindingReason::TooManyProducers).then(|| {
        let why = format!(
            "broker {leader} leads it and refuses new producers as THROTTLED: {}",
            text(finding)
        );
        Diagnosis::new(Cause::TooManyProducers, why)
    })
}

/// Writes wait for the leader's disk, or for those of so many followers that no majority is left.
fn waiting_for_disks(facts: &PartitionFacts, leader: u32) -> Option<Diagnosis> {
    let waits = [
        (FindingReason::DiskStalled, Cause::DiskStalled),
        (FindingReason::JournalFull, Cause::JournalFull),
        (FindingReason::DiskFull, Cause::DiskFloor),
    ];
    let of_leader = waits.iter().find_map(|(reason, cause)| {
        let finding = facts.finding(*reason)?;
        let why = format!("on broker {leader}, which leads it, {}", text(finding));
        Some(Diagnosis::new(*cause, why))
    });
    let wait_on = |follower: u32| {
        waits.iter().find_map(|(reason, cause)| {
            let mut findings = facts.follower_findings.iter();
            let (_, finding) = findings.find(|(of, one)| *of == follower && one.is(*reason))?;
            Some((follower, *cause, finding))
        })
    };
    let missing = facts.missing();
    let present = facts.replicas.iter().filter(|one| !missing.contains(one));
    let waiting: Vec<_> = present.filter_map(|one| wait_on(one.broker)).collect();
    let writing = facts.replicas.len() - missing.len() - waiting.len();
    let needed = facts.majority().max(facts.min_in_sync);
    of_leader.or_else(|| {
        let (follower, cause, finding) = waiting.first().filter(|_| writing < needed)?;
        let why = format!(
            "it needs broker {follower} to store records, and there {}",
            text(finding)
        );
        Some(Diagnosis::new(*cause, why))
    })
}

fn moving(facts: &PartitionFacts) -> Option<Diagnosis> {
    let (leader, moving) = (facts.leader?, facts.moving.as_ref()?);
    let copied = moving.copied.map_or(String::new(), |(copied, entries)| {
        format!(", {copied} of {entries} log entries are copied")
    });
    let what = if moving.is_cancelled {
        "a move of its replicas is being undone".to_owned()
    } else {
        let to: Vec<String> = moving.to.iter().map(u32::to_string).collect();
        format!("its replicas move to {}", brokers_text(&to))
    };
    let down: Vec<String> = moving.down.iter().map(u32::to_string).collect();
    let advice = if down.is_empty() || moving.is_cancelled {
        "no action is needed".to_owned()
    } else {
        format!(
            "the move does not end without {}: bring that back, or see `highwater cluster cancel`",
            brokers_text(&down)
        )
    };
    Some(Diagnosis::new(
        Cause::MovingReplicas,
        format!("broker {leader} leads it and takes records while {what}{copied}; {advice}"),
    ))
}

fn serving(facts: &PartitionFacts, now_ms: i64) -> Diagnosis {
    let leader = facts.leader.unwrap_or_default();
    let held = facts.losses.records_in(facts.start..facts.end);
    let records = match (held, facts.newest_ms, &facts.compaction) {
        (0, ..) => "it holds no records".to_owned(),
        (.., Some((dirty_bytes, status))) => format!("{dirty_bytes} bytes are dirty and {status}"),
        (_, None, _) => format!("it holds {held} records"),
        (_, Some(newest_ms), _) => {
            let age = span(since(newest_ms, now_ms));
            format!("the newest of its {held} records is {age} old")
        }
    };
    if facts.in_sync.len() < facts.replicas.len() && !facts.in_sync.is_empty() {
        return Diagnosis::new(
            Cause::UnderReplicated,
            format!(
                "broker {leader} leads it and takes records, but {} not: see `highwater cluster \
                 health`; {records}",
                facts.lagging()
            ),
        );
    }
    let takes = format!("broker {leader} leads it and takes records; {records}");
    Diagnosis::new(Cause::Serving, takes)
}

impl PartitionFacts {
    fn finding(&self, reason: FindingReason) -> Option<&Finding> {
        self.leader_findings.iter().find(|one| one.is(reason))
    }

    /// Which replicas do not keep up and, if known, why; followed by "do" or "does".
    fn lagging(&self) -> String {
        let is_lagging = |replica: &&ReplicaFacts| !self.in_sync.contains(&replica.broker);
        let lagging: Vec<_> = self.replicas.iter().filter(is_lagging).collect();
        match &lagging[..] {
            [one] => format!("the one on {} does", placed(one)),
            many => format!("those on {} do", list(many.iter().map(|one| placed(one)))),
        }
    }
}

/// The consequence of a finding, and how long it has lasted if that is known.
fn lasting(finding: &Finding, now: &str, for_some_time: &str, now_ms: i64) -> String {
    match finding.since_ms {
        None => now.to_owned(),
        Some(since_ms) => format!("{for_some_time} for {}", span(since(since_ms, now_ms))),
    }
}

/// Its message as a part of a sentence.
pub(crate) fn text(finding: &Finding) -> &str {
    match finding.message.as_str() {
        "" => "see: highwater cluster health",
        message => message.trim_end_matches('.'),
    }
}

/// What is wrong with a replica, if its broker has said more than its standing does.
fn told(replica: &ReplicaFacts, standing: Standing, now_ms: i64) -> Option<String> {
    let broker = replica.broker;
    match (&replica.health, standing) {
        (ReplicaHealth::Silent(problem), Standing::Down) => {
            Some(format!("broker {broker} does not respond here ({problem})"))
        }
        (ReplicaHealth::Failed(finding), Standing::Failed) => {
            let ago = finding.since_ms.map_or(String::new(), |since_ms| {
                format!(" {} ago", span(since(since_ms, now_ms)))
            });
            Some(format!(
                "the replica on broker {broker} failed{ago} ({})",
                text(finding)
            ))
        }
        _ => None,
    }
}

/// Where a replica is, and in which trouble.
fn placed(replica: &ReplicaFacts) -> String {
    let trouble = match &replica.health {
        ReplicaHealth::Down => " (down)",
        ReplicaHealth::Silent(_) => " (unreachable)",
        ReplicaHealth::Refusing(_) => " (without memory for requests)",
        ReplicaHealth::Failed(_) => " (failed)",
        ReplicaHealth::Starting => " (starting)",
        ReplicaHealth::Leads | ReplicaHealth::Votes => "",
    };
    format!("broker {}{trouble}", replica.broker)
}

fn brokers_text(brokers: &[String]) -> String {
    match brokers {
        [one] => format!("broker {one}"),
        many => format!("brokers {}", many.join(", ")),
    }
}

fn list(parts: impl Iterator<Item = String>) -> String {
    parts.collect::<Vec<_>>().join(", ")
}
