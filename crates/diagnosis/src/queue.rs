//! Why the queue of a share group does or does not deliver.

use highwater_client::{MemberDescription, QueueObstacle, QueueState, TopicPartition};

use crate::age::{since, span};
use crate::cause::{Cause, Diagnosis};
use crate::facts::{GroupFacts, PartitionFacts, QueueFacts};
use crate::group::{at_end, without_members};
use crate::{partition, quoted};

/// It names no command, because `consume --queue` would accept jobs that no worker has done.
const START_WORKERS: &str = "start the group's workers";

/// The diagnosis for a share group in a partition, where it may have no queue.
pub(crate) fn explain(
    group: &GroupFacts,
    partition: &PartitionFacts,
    queue: Option<&QueueFacts>,
) -> Diagnosis {
    let of_partition = partition::explain(partition, group.now_ms);
    if of_partition.cause.stops_queues() || partition.is_refused() {
        return of_partition;
    }
    let state = match queue {
        Some(QueueFacts::Open(state)) => state,
        Some(QueueFacts::Unavailable(why)) => {
            let why = format!("its queue cannot be opened or read: {why}");
            return Diagnosis::new(Cause::QueueUnavailable, why);
        }
        Some(QueueFacts::Opening) => return explain_opening(),
        None => {
            let idle = without_workers(group, partition, "it has no queue here");
            return idle.unwrap_or_else(explain_opening);
        }
    };
    let left = left_text(state, group.now_ms);
    // The leader writes dead letters, whether or not there are members.
    if state.obstacle != Some(QueueObstacle::DeadLetterBlocked)
        && let Some(diagnosis) = without_workers(group, partition, &left)
    {
        if state.lag() == 0 {
            return diagnosis.without_backlog();
        }
        return diagnosis;
    }
    if let Some(Diagnosis {
        cause, explanation, ..
    }) = obstacle(&group.group, state, group.now_ms)
    {
        return Diagnosis::new(cause, format!("{left}; {explanation}"));
    }
    let is_held_back = match of_partition.cause {
        Cause::OpenTransaction => state.reads_committed && state.available == 0,
        Cause::BucketFailing => state.lag() > 0 && state.start_offset < partition.evicted_below,
        _ => false,
    };
    if is_held_back {
        of_partition
    } else if state.lost > 0 {
        explain_loss(&left)
    } else if state.lag() == 0 {
        at_end(end_text(&group.group, partition, state), of_partition)
    } else {
        Diagnosis::new(Cause::Consuming, format!("members read it; {left}"))
    }
}

/// The diagnosis for a share group that has neither members nor queues.
pub(crate) fn explain_idle() -> Diagnosis {
    let why = format!("the group has no members and no queues; {START_WORKERS}");
    Diagnosis::new(Cause::NoMember, why)
}

/// The diagnosis if the leader of a queue names an obstacle.
pub(crate) fn obstacle(group: &str, state: &QueueState, now_ms: i64) -> Option<Diagnosis> {
    let group = quoted(group);
    let (cause, why) = match state.obstacle? {
        QueueObstacle::LocksFull => (
            Cause::LocksFull,
            format!(
                "members hold {}, and get no more until they acknowledge some; if they need \
                 more at a time: highwater group alter {group} -c \
                 share.partition.max.record.locks=N",
                records(state.locked)
            ),
        ),
        QueueObstacle::QueueFull => (
            Cause::QueueFull,
            format!(
                "the queue has reached its limit of 100,000 unfinished records, or its part of \
                 groups.queue_memory_bytes, which dead letters take too; it delivers no record \
                 from offset {} on until some are finished, replayed or discarded",
                state.next_offset
            ),
        ),
        QueueObstacle::KeyBlocked => (
            Cause::KeyBlocked,
            format!(
                "records wait for an earlier one of their key, the first of them for offset {}; \
                 they follow when that is accepted, rejected or at its delivery limit",
                state.blocking_offset
            ),
        ),
        QueueObstacle::BackingOff => (
            Cause::BackingOff,
            format!(
                "records wait for their back-off or delay, and the next is due in {}",
                span(since(now_ms, state.next_due_ms.unwrap_or(now_ms)))
            ),
        ),
        QueueObstacle::DeadLetterBlocked => (
            Cause::DeadLetterBlocked,
            format!(
                "dead letters cannot be written, so they stay in the queue and are tried again: \
                 {}",
                state.dead_letter_error.as_deref().unwrap_or_default()
            ),
        ),
        _ => return None,
    };
    Some(Diagnosis::new(cause, why))
}

/// The diagnosis if no member takes records of the partition's topic.
fn without_workers(
    group: &GroupFacts,
    partition: &PartitionFacts,
    left: &str,
) -> Option<Diagnosis> {
    let topic = &partition.topic;
    if group.members.is_empty() {
        let place = TopicPartition {
            topic: topic.as_str().into(),
            partition: partition.partition,
        };
        return Some(without_members(group, &place, left, START_WORKERS));
    }
    let reads = |member: &MemberDescription| member.topics.contains(topic);
    (!group.members.iter().any(reads)).then(|| {
        let why = format!(
            "no member of the group reads this topic; {left}; subscribe one to it, or stop the \
             members and delete its queues: highwater group offset-delete {} {topic}",
            quoted(&group.group)
        );
        Diagnosis::new(Cause::NoSubscriber, why)
    })
}

fn explain_opening() -> Diagnosis {
    let why = "its queue is being opened, and members get the partition when its leader has \
               confirmed that; no action is needed";
    Diagnosis::new(Cause::QueueOpening, why)
}

/// What has become of the records of a queue that has none left.
fn end_text(group: &str, partition: &PartitionFacts, state: &QueueState) -> String {
    let group = quoted(group);
    let end = state.next_offset;
    let given_up = state.rejected + state.exhausted;
    let skipped = partition
        .losses
        .records_in(partition.start..state.initial_offset);
    if state.dead_letters > 0 {
        format!(
            "nothing is left to deliver up to offset {end}, but the queue has given up {}; see \
             them: highwater queue dead {group}",
            records(state.dead_letters)
        )
    } else if given_up > 0 {
        format!(
            "nothing is left to deliver up to offset {end}; since the last reset it has given up \
             {}",
            records(given_up)
        )
    } else if skipped > 0 {
        format!(
            "nothing is left to deliver up to offset {end}, but the queue began at offset {}, and \
             has skipped {}; to deliver all, stop the members and run: highwater group seek \
             {group} --topics {} --to start",
            state.initial_offset,
            records(skipped),
            partition.topic
        )
    } else {
        format!("every record is done up to offset {end}")
    }
}

fn explain_loss(left: &str) -> Diagnosis {
    let why = format!(
        "{left}; the queue goes on behind them; to lose no more, keep enough workers running, and \
         check the topic's retention.bytes and retention.wait.for.queues"
    );
    Diagnosis::new(Cause::RecordsLost, why)
}

/// How much is not done, and how much was lost.
fn left_text(state: &QueueState, now_ms: i64) -> String {
    let counts = [
        (state.available, "available"),
        (state.locked, "locked"),
        (state.waiting, "waiting"),
        (state.blocked, "blocked"),
        (state.dead, "dead"),
    ];
    let counts = counts.into_iter().filter(|(count, _)| *count > 0);
    let counts = Vec::from_iter(counts.map(|(count, word)| format!("{count} {word}")));
    let age = state.oldest_timestamp_ms.map_or(String::new(), |then_ms| {
        let age = span(since(then_ms, now_ms));
        format!(", the oldest of which is {age} old")
    });
    let left = match state.lag() {
        0 => "nothing is left to do".to_owned(),
        1 => format!("1 record is left ({}){age}", counts.join(", ")),
        lag => format!("{lag} records are left ({}){age}", counts.join(", ")),
    };
    let left = match state.dead_letters {
        0 => left,
        kept => format!("{left}, besides {} kept as dead letters", records(kept)),
    };
    match state.lost {
        0 => left,
        lost => format!(
            "{left}, and retention or a trim deleted {} unfinished",
            records(lost)
        ),
    }
}

fn records(count: u64) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} record{plural}")
}

#[cfg(test)]
mod tests {
    use highwater_proto::v1::{QueueObstacle as Obstacle, QueueState as State};
    use highwater_proto::wire::Wire;

    use super::*;
    use crate::cause::Progress;
    use crate::facts::ReplicaHealth;
    use crate::line::Line;
    use crate::tests::{NOW_MS, member, replicated, sole};

    fn group(members: Vec<MemberDescription>) -> GroupFacts {
        GroupFacts {
            group: "g".to_owned(),
            now_ms: NOW_MS,
            members,
            ..GroupFacts::default()
        }
    }

    fn open(state: State) -> QueueFacts {
        QueueFacts::Open(Wire::decode(state).unwrap())
    }

    /// A queue with a record in each state.
    fn busy(obstacle: Obstacle) -> QueueFacts {
        open(State {
            start_offset: 12,
            next_offset: 19,
            available: 1,
            locked: 2,
            waiting: 1,
            blocked: 3,
            dead: 1,
            oldest_timestamp_ms: Some(NOW_MS - 5_000),
            obstacle: obstacle.into(),
            blocking_offset: 13,
            next_due_ms: Some(NOW_MS + 3_000),
            dead_letter_error: "no such topic".to_owned(),
            ..State::default()
        })
    }

    fn finished(lost: u64) -> QueueFacts {
        open(State {
            start_offset: 20,
            next_offset: 20,
            lost,
            ..State::default()
        })
    }

    fn with_member(queue: Option<&QueueFacts>) -> Diagnosis {
        explain(&group(vec![member("m")]), &replicated(), queue)
    }

    #[track_caller]
    fn assert_says(diagnosis: &Diagnosis, cause: Cause, words: &str) {
        assert_eq!(diagnosis.cause, cause, "{diagnosis:?}");
        assert!(diagnosis.explanation.contains(words), "{diagnosis:?}");
    }

    #[test]
    fn each_obstacle_has_its_cause() {
        let left = "8 records are left (1 available, 2 locked, 1 waiting, 3 blocked, 1 dead), the \
                    oldest of which is 5 s old";
        for (obstacle, cause, words) in [
            (Obstacle::Unspecified, Cause::Consuming, left),
            (Obstacle::LocksFull, Cause::LocksFull, "hold 2 records"),
            (Obstacle::QueueFull, Cause::QueueFull, "from offset 19"),
            (Obstacle::KeyBlocked, Cause::KeyBlocked, "for offset 13"),
            (Obstacle::BackingOff, Cause::BackingOff, "due in 3 s"),
            (
                Obstacle::DeadLetterBlocked,
                Cause::DeadLetterBlocked,
                "no such topic",
            ),
        ] {
            assert_says(&with_member(Some(&busy(obstacle))), cause, words);
        }
    }

    #[test]
    fn missing_members_come_before_all_obstacles_but_that_of_dead_letters() {
        let of = |members, obstacle| explain(&group(members), &replicated(), Some(&busy(obstacle)));
        let empty = of(Vec::new(), Obstacle::BackingOff);
        assert_says(&empty, Cause::NoMember, "start the group's workers");
        let elsewhere = of(vec![MemberDescription::default()], Obstacle::LocksFull);
        assert_says(&elsewhere, Cause::NoSubscriber, "offset-delete g t");
        let dead = of(Vec::new(), Obstacle::DeadLetterBlocked);
        assert_eq!(dead.cause, Cause::DeadLetterBlocked);
    }

    #[test]
    fn a_queue_that_has_lost_records_says_so_and_moves() {
        let whole = with_member(Some(&finished(0)));
        assert_says(&whole, Cause::CaughtUp, "up to offset 20");
        let lossy = with_member(Some(&finished(4)));
        assert_says(&lossy, Cause::RecordsLost, "deleted 4 records");
        assert_eq!(Line::of_queue("t", 0, lossy).progress, Progress::Moving);
    }

    #[test]
    fn skipped_and_given_up_records_are_not_called_done() {
        let ended = |initial_offset, exhausted, dead_letters| {
            with_member(Some(&open(State {
                start_offset: 20,
                next_offset: 20,
                initial_offset,
                exhausted,
                dead_letters,
                ..State::default()
            })))
        };
        assert_says(&ended(15, 0, 0), Cause::CaughtUp, "began at offset 15");
        assert_says(&ended(0, 3, 2), Cause::CaughtUp, "given up 2 records; see");
        assert_says(&ended(0, 3, 0), Cause::CaughtUp, "given up 3 records");
        assert_says(&ended(0, 0, 0), Cause::CaughtUp, "every record is done");
    }

    #[test]
    fn a_queue_without_a_state_is_explained_by_its_partition_first() {
        let refused = QueueFacts::Unavailable("too many queues".to_owned());
        let diagnosis = with_member(Some(&refused));
        assert_says(&diagnosis, Cause::QueueUnavailable, "too many queues");
        let down = PartitionFacts {
            leader: None,
            ..sole(ReplicaHealth::Down)
        };
        let diagnosis = explain(&group(vec![member("m")]), &down, Some(&refused));
        assert_eq!(diagnosis, partition::explain(&down, NOW_MS));
        for queue in [None, Some(&QueueFacts::Opening)] {
            assert_eq!(with_member(queue).cause, Cause::QueueOpening);
        }
    }
}
