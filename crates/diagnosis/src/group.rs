//! Why a group does or does not make progress in a partition.

use std::collections::BTreeSet;

use highwater_client::{FencedMember, MemberDescription, MemberState, TopicPartition, lag};

use crate::age::{since, span, span_of};
use crate::cause::{Cause, Diagnosis};
use crate::count::Held;
use crate::facts::{CommittedFacts, GroupFacts, PartitionFacts};
use crate::quoted;
use crate::{classic, partition};

/// A member sends at least three heartbeats per session, so silence for more than half a session
/// indicates a problem.
const SILENT_PART_OF_SESSION: u32 = 2;

/// The diagnosis for the group in a partition.
pub(crate) fn explain_partition(group: &GroupFacts, partition: &PartitionFacts) -> Diagnosis {
    let of_partition = partition::explain(partition, group.now_ms);
    if of_partition.cause.stops_readers() || partition.is_refused() {
        return of_partition;
    }
    let place = TopicPartition {
        topic: partition.topic.as_str().into(),
        partition: partition.partition,
    };
    let of_classic = classic::explain_group(group);
    if let Some(diagnosis) = of_classic.or_else(|| classic::explain_unassigned(group, &place)) {
        return diagnosis;
    }
    let case = Case {
        group,
        partition,
        committed: group.committed.get(&place),
        place,
    };
    match case.owner_or_why_none() {
        Err(diagnosis) => diagnosis,
        Ok(owner) => case.explain_owned(owner, of_partition),
    }
}

/// The diagnosis for a subscribed or requested topic that does not exist.
pub(crate) fn explain_unknown_topic(group: &GroupFacts, topic: &str) -> Diagnosis {
    let wants = group
        .members
        .iter()
        .filter(|one| one.topics.contains(topic));
    let wants: Vec<_> = wants.map(name).collect();
    let who = match &wants[..] {
        [] => "there is no such topic".to_owned(),
        [one] => format!("{one} subscribes to it and there is no such topic"),
        many => format!(
            "{} members subscribe to it and there is no such topic",
            many.len()
        ),
    };
    let why = format!("{who}; check the name, or create it: highwater topic create {topic}");
    Diagnosis::new(Cause::TopicUnknown, why)
}

/// The diagnosis for offsets whose topic is gone.
pub(crate) fn explain_deleted(partitions: usize) -> Diagnosis {
    let why = format!(
        "the group has offsets for {partitions} {} of deleted topics: their records are gone, and \
         a new topic of the same name starts without these offsets, which hold nothing up",
        if partitions == 1 {
            "partition"
        } else {
            "partitions"
        }
    );
    Diagnosis::new(Cause::TopicDeleted, why)
}

/// The diagnosis for a group that has neither members nor offsets.
pub(crate) fn explain_idle() -> Diagnosis {
    let why = "the group has no members and has committed nothing; start the program that reads \
               with this group";
    Diagnosis::new(Cause::NoMember, why)
}

/// The diagnosis, if any, for a member without partitions.
pub(crate) fn explain_member(
    group: &GroupFacts,
    member: &MemberDescription,
    existing: &BTreeSet<String>,
) -> Option<Diagnosis> {
    let has_something =
        !(member.partitions.is_empty() && member.target.is_empty() && member.revoking.is_empty());
    if has_something {
        return None;
    }
    let name = name(member);
    let reads = |topic: &String| member.topics.contains(topic) || matches(member, topic);
    if existing.iter().any(reads) {
        let count = group.members.len();
        let why = format!(
            "{name} has nothing to read, because the group has {count} members and fewer \
             partitions; give the topics more partitions, or run fewer members"
        );
        return Some(Diagnosis::new(Cause::SpareMember, why));
    }
    let regex = member
        .topic_regex
        .as_ref()
        .filter(|_| member.topics.is_empty())?;
    let why = format!(
        "{name} has nothing to read, because no topic matches its expression \"{regex}\" as a \
         whole; topics that are created later count when they match"
    );
    Some(Diagnosis::new(Cause::RegexMatchesNothing, why))
}

/// The diagnosis for a partition of an empty group. `lag` says how much there is to read, and
/// `start` how to start a member.
pub(crate) fn without_members(
    group: &GroupFacts,
    place: &TopicPartition,
    lag: &str,
    start: &str,
) -> Diagnosis {
    let has_no_members = match group.empty_since_ms {
        Some(then_ms) => format!(
            "has had no members for {}",
            span(since(then_ms, group.now_ms))
        ),
        None => "has no members".to_owned(),
    };
    // Ignore a member that was removed earlier: others took over its partitions, and have left
    // voluntarily since.
    let emptied = |fenced: &&FencedMember| {
        group
            .empty_since_ms
            .is_none_or(|then_ms| fenced.fenced_at_ms >= then_ms)
    };
    let had = |fenced: &&FencedMember| fenced.partitions.contains(place);
    let mut last = group.fenced.iter().filter(emptied);
    match last.clone().find(had).or(last.next()) {
        Some(fenced) => {
            let why = format!(
                "the group {has_no_members}: {}; {lag}; find out why that process \
                 stopped or stalled, and start it again",
                removal(fenced, group.now_ms)
            );
            Diagnosis::new(Cause::MemberFenced, why)
        }
        None => {
            let why = format!("the group {has_no_members}; {lag}; {start}");
            Diagnosis::new(Cause::NoMember, why)
        }
    }
}

/// Everything is `read`: what matters is whether more can come.
pub(crate) fn at_end(read: String, of_partition: Diagnosis) -> Diagnosis {
    let Diagnosis {
        cause, explanation, ..
    } = of_partition;
    if cause.stops_writers_only() {
        let why = format!("{read}, and nothing more comes: {explanation}");
        return Diagnosis::new(cause, why);
    }
    Diagnosis::new(Cause::CaughtUp, read)
}

/// How a member is called in sentences.
pub(crate) fn name(member: &MemberDescription) -> String {
    named(&member.id, member.instance_id.as_deref(), &member.client_id)
}

/// Whether a member's regular expression matches a topic.
fn matches(member: &MemberDescription, topic: &str) -> bool {
    let pattern = (member.topic_regex.as_deref()).map(highwater_client::whole_name_pattern);
    let regex = pattern.and_then(|pattern| regex::Regex::new(&pattern).ok());
    regex.is_some_and(|regex| regex.is_match(topic))
}

/// When and why a member was removed.
fn removal(fenced: &FencedMember, now_ms: i64) -> String {
    let name = named(&fenced.id, fenced.instance_id.as_deref(), &fenced.client_id);
    let ago = span(since(fenced.fenced_at_ms, now_ms));
    let why = if fenced.was_slow_to_revoke {
        "did not give up its revoked partitions within its rebalance timeout"
    } else {
        "sent no heartbeat within its session timeout"
    };
    format!("{name} was removed {ago} ago because it {why}")
}

fn named(id: &str, instance: Option<&str>, client: &str) -> String {
    match instance {
        Some(instance) => format!("member {instance} ({client}, {id})"),
        None => format!("member {id} ({client})"),
    }
}

/// One partition of a group.
struct Case<'a> {
    group: &'a GroupFacts,
    partition: &'a PartitionFacts,
    committed: Option<&'a CommittedFacts>,
    place: TopicPartition,
}

impl<'a> Case<'a> {
    /// The member that owns the partition, or the reason why none does.
    fn owner_or_why_none(&self) -> Result<&'a MemberDescription, Diagnosis> {
        let members = &self.group.members;
        if members.is_empty() {
            return Err(self.explain_empty());
        }
        let target = members.iter().find(|one| one.target.contains(&self.place));
        let holder = members
            .iter()
            .find(|one| one.partitions.contains(&self.place) || one.revoking.contains(&self.place));
        match (holder, target) {
            (Some(holder), Some(target)) if holder.id != target.id => {
                Err(self.explain_revocation(holder, target))
            }
            (Some(holder), _) => Ok(holder),
            (None, Some(target)) => Err(self.explain_not_taken(target)),
            (None, None) => {
                let why = format!(
                    "the group has {} {} and none reads this topic; subscribe one to it, or forget \
                     what was committed: highwater group offset-delete {} {}",
                    members.len(),
                    if members.len() == 1 {
                        "member"
                    } else {
                        "members"
                    },
                    quoted(&self.group.group),
                    self.place.topic,
                );
                Err(Diagnosis::new(Cause::NoSubscriber, why))
            }
        }
    }

    fn explain_empty(&self) -> Diagnosis {
        let mut start = self.outside_commit_text().unwrap_or_default();
        start.push_str("start the program that reads with this group");
        let held = self.partition.held();
        let committed = self.committed.map(|committed| committed.offset);
        let unread = lag::unread(committed, held.start..held.end);
        if !unread.is_empty() {
            // Never advise `consume -g`: it would commit records that the program has not seen.
            start += &format!(
                "; to look at the waiting records without committing them: highwater consume {} \
                 -p {} -o {} -e",
                self.place.topic, self.place.partition, unread.start
            );
        }
        let diagnosis = without_members(self.group, &self.place, &self.lag_text(), &start);
        let is_in_range = committed.is_none_or(|offset| (held.start..=held.end).contains(&offset));
        if is_in_range && held.lag(committed) == 0 {
            return diagnosis.without_backlog();
        }
        diagnosis
    }

    /// A warning if the empty group was just committed to: a member would fence that program.
    fn outside_commit_text(&self) -> Option<String> {
        let (group, at_ms) = (self.group, self.committed?.at_ms);
        let ago = since(at_ms, group.now_ms);
        (group.empty_since_ms < Some(at_ms) && ago <= group.commits_within_ms).then(|| {
            format!(
                "a seek, or a program that assigns partitions itself, committed {} ago; unless \
                 such a program reads it, ",
                span(ago)
            )
        })
    }

    fn explain_revocation(
        &self,
        holder: &MemberDescription,
        target: &MemberDescription,
    ) -> Diagnosis {
        let timeout = holder.rebalance_timeout;
        let times = match holder.clock.and_then(|clock| clock.revoke_ends_in) {
            Some(left) => format!(
                "was asked to {} ago and is removed in {} unless it does",
                span_of(timeout.saturating_sub(left)),
                span_of(left)
            ),
            None => "will be asked to with its next heartbeat".to_owned(),
        };
        let why = format!(
            "{} will read it once {} gives it up; that member {times}; if it takes long, find out \
             what keeps that process from receiving",
            name(target),
            name(holder),
        );
        Diagnosis::new(Cause::WaitingForRevocation, why)
    }

    fn explain_not_taken(&self, target: &MemberDescription) -> Diagnosis {
        if target.state == MemberState::Away {
            return self.explain_away(target);
        }
        let heard = target.clock.map_or(String::new(), |clock| {
            format!("; the last one came {} ago", span_of(clock.unheard_for))
        });
        let fenced = self.group.fenced.iter();
        let before = fenced
            .filter(|fenced| fenced.partitions.contains(&self.place))
            .map(|fenced| format!("; before, {}", removal(fenced, self.group.now_ms)))
            .next();
        let why = format!(
            "{} gets it with its next heartbeat{heard}{}; no action is needed",
            name(target),
            before.unwrap_or_default(),
        );
        Diagnosis::new(Cause::WaitingForMember, why)
    }

    fn explain_away(&self, owner: &MemberDescription) -> Diagnosis {
        let left = owner.clock.map_or_else(
            || "until its session ends".to_owned(),
            |clock| format!("for another {}", span_of(clock.session_ends_in)),
        );
        let why = format!(
            "{} left temporarily: the partition is kept for that instance {left}, then others get \
             it; {}; start it again with the same instance id",
            name(owner),
            self.lag_text()
        );
        Diagnosis::new(Cause::StaticMemberAway, why)
    }

    /// The diagnosis for a partition that `owner` owns.
    fn explain_owned(&self, owner: &MemberDescription, of_partition: Diagnosis) -> Diagnosis {
        if owner.state == MemberState::Away {
            return self.explain_away(owner);
        }
        if owner.id_is_shared {
            let why = format!(
                "{} owns it, and several connections use that member id, so each of them \
                 processes every record; draw a random UUID as the member id of each process",
                name(owner)
            );
            return Diagnosis::new(Cause::MemberIdShared, why);
        }
        if let Some(clock) = owner.clock
            && clock.unheard_for > owner.session_timeout / SILENT_PART_OF_SESSION
        {
            let why = format!(
                "{} owns it and has sent no heartbeat for {}: without one it is removed in {}, and \
                 another member gets the partition; {}",
                name(owner),
                span_of(clock.unheard_for),
                span_of(clock.session_ends_in),
                self.lag_text()
            );
            return Diagnosis::new(Cause::MemberSilent, why);
        }
        if let Some(pause) = owner.paused.iter().find(|it| it.partition == self.place) {
            let why = format!(
                "{} owns it and has paused it, as the coordinator has known for {}; {}; reading \
                 continues when the program resumes it",
                name(owner),
                span_of(pause.known_for),
                self.lag_text()
            );
            return Diagnosis::new(Cause::Paused, why);
        }
        if matches!(
            of_partition.cause,
            Cause::OpenTransaction | Cause::TooManyProducers
        ) && let Some(held_back) = crate::transaction::explain(self.partition)
        {
            return held_back;
        }
        if self.group.unstable.contains(&self.place) {
            let why = format!(
                "{} owns it, and a transaction has staged an offset for it and has not ended: a \
                 member that starts to read it waits for that; see `highwater transaction list`. \
                 If no coordinator knows the transaction, the offset is dropped within seconds, \
                 provided that all coordinators have a leader",
                name(owner)
            );
            return Diagnosis::new(Cause::UnstableOffset, why);
        }
        let Some(committed) = self.committed else {
            return self.explain_uncommitted(owner, of_partition);
        };
        self.out_of_range(committed)
            .unwrap_or_else(|| self.explain_lag(owner, committed, of_partition))
    }

    fn explain_uncommitted(&self, owner: &MemberDescription, of_partition: Diagnosis) -> Diagnosis {
        let start = self.partition.start;
        if self.partition.held().lag(None) == 0 {
            return self.explain_end(owner, of_partition);
        }
        let why = format!(
            "{} owns it and nothing was ever committed: it starts where `offset_reset` says, and \
             the partition has {} records from offset {start}; if this persists, the program does \
             not receive or does not commit",
            name(owner),
            self.unread(None),
        );
        Diagnosis::new(Cause::NeverCommitted, why)
    }

    /// The diagnosis if the committed offset is outside the partition's range.
    fn out_of_range(&self, committed: &CommittedFacts) -> Option<Diagnosis> {
        let (start, end) = (self.partition.start, self.partition.end);
        let offset = committed.offset;
        let (topic, group) = (&self.place.topic, quoted(&self.group.group));
        if offset < start {
            let why = format!(
                "retention or a trim deleted {} records that the group had not read: it committed \
                 {offset} and the first record left is {start}. Highwater consumers stop with an \
                 error unless they skip deleted records, and Kafka consumers follow \
                 auto.offset.reset; to go on, stop the members and run: highwater group seek \
                 {group} --to start --topics {topic}",
                start - offset
            );
            return Some(Diagnosis::new(Cause::RecordsLost, why));
        }
        (offset > end).then(|| {
            let why = format!(
                "the group committed {offset} and the partition ends at {end}: records that it had \
                 read were lost, as when a cluster starts from copied directories; stop the \
                 members and set the offset: highwater group seek {group} --to end --topics \
                 {topic}"
            );
            Diagnosis::new(Cause::CommittedBeyondEnd, why)
        })
    }

    fn explain_lag(
        &self,
        owner: &MemberDescription,
        committed: &CommittedFacts,
        of_partition: Diagnosis,
    ) -> Diagnosis {
        let now_ms = self.group.now_ms;
        if self.partition.held().lag(Some(committed.offset)) == 0 {
            return self.explain_end(owner, of_partition);
        }
        let reads_bucket = committed.offset < self.partition.evicted_below;
        if reads_bucket && of_partition.cause == Cause::BucketFailing {
            return of_partition;
        }
        let committed_ago = since(committed.at_ms, now_ms);
        // If the record's time is unknown, use that of the newest record. It is at least that old.
        let waiting_since_ms = committed.next_record_ms.or(self.partition.newest_ms);
        let waits = waiting_since_ms.map_or(committed_ago, |then_ms| since(then_ms, now_ms));
        let (name, lag) = (name(owner), self.lag_text());
        if waits.min(committed_ago) > self.group.commits_within_ms {
            let why = format!(
                "{name} owns it and has committed nothing for {}; {lag}; its heartbeats arrive, so \
                 check what the program does with the records it received, and whether it commits",
                span(committed_ago)
            );
            return Diagnosis::new(Cause::NotCommitting, why);
        }
        let why = format!(
            "{name} reads it and committed {} ago; {lag}",
            span(committed_ago)
        );
        Diagnosis::new(Cause::Consuming, why)
    }

    fn explain_end(&self, owner: &MemberDescription, of_partition: Diagnosis) -> Diagnosis {
        let end = self.partition.end;
        let read = format!("{} has read everything up to offset {end}", name(owner));
        at_end(read, of_partition)
    }

    fn unread(&self, committed: Option<u64>) -> String {
        let held = self.partition.held();
        Held::accuracy(Some(&held), committed).show(held.lag(committed))
    }

    /// How much there is to read.
    fn lag_text(&self) -> String {
        let (start, end) = (self.partition.start, self.partition.end);
        let Some(committed) = self.committed else {
            return format!(
                "nothing is committed, and the partition has {} records",
                self.unread(None)
            );
        };
        if committed.offset > end {
            return format!("it committed {}, beyond the end at {end}", committed.offset);
        }
        let left = match self.partition.held().lag(Some(committed.offset)) {
            0 => "nothing is left to read".to_owned(),
            lag => {
                let age = committed.next_record_ms.map_or(String::new(), |then_ms| {
                    let age = span(since(then_ms, self.group.now_ms));
                    format!(", the oldest of which is {age} old")
                });
                let (records, verb) = if lag == 1 {
                    ("record", "is")
                } else {
                    ("records", "are")
                };
                let lag = self.unread(Some(committed.offset));
                format!("{lag} {records} {verb} left to read{age}")
            }
        };
        match start.saturating_sub(committed.offset) {
            0 => left,
            lost => format!("{left}, and retention or a trim deleted {lost} unread"),
        }
    }
}
