//! The wording of findings about a replica that runs with damaged ranges.

use highwater_proto::{BrokerId, FindingReason, PartitionIndex};
use highwater_storage::{DamagedRange, LogId};

use super::log_finding::cancel_and_repair;
use super::{HealthFinding, HealthState, finding};

/// A replica that takes part in its group although it cannot read some old entries.
#[derive(Clone, Copy, Debug)]
pub struct RangeFinding<'a> {
    pub topic: &'a str,
    /// Whether it is the topic of the coordinators, whose number of replicas no command changes.
    pub is_internal: bool,
    pub partition: PartitionIndex,
    pub log: LogId,
    /// The first of the ranges.
    pub range: &'a DamagedRange,
    pub range_count: usize,
    pub prospect: &'a Prospect,
    /// Why the last attempt to fetch them failed.
    pub setback: &'a str,
    pub repair_command: &'a str,
}

/// What becomes of damaged ranges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Prospect {
    /// They are being fetched.
    #[default]
    Fetching,
    /// They cannot be fetched, so a new replica takes the place of this one.
    Rebuild,
    /// The same, after the change of replicas that is under way.
    AwaitChange,
    /// The same, once the other replicas are a majority that is in sync.
    AwaitMajority,
    /// The one other replica is whole, but no majority that could rebuild this one.
    NeedsThirdReplica,
    /// No whole replica is in reach; these brokers may have one.
    AwaitBrokers(Vec<BrokerId>),
    /// No replica is whole, but those of these brokers are behind or damaged in other places.
    Scattered(Vec<BrokerId>),
    /// Every replica is damaged in the same place.
    NoSource,
    /// There is no other replica.
    Alone,
    /// The same, but for those that a move adds, which lack the range or are out of reach.
    AloneAndMoving,
}

impl RangeFinding<'_> {
    fn third_replica(&self) -> String {
        let remedy = match self.is_internal {
            true => "a replica is added automatically when three brokers are up".to_owned(),
            false => format!(
                "add a replica with `highwater topic alter {} -r 3`, or move this one away with \
                 `highwater cluster move`",
                self.topic
            ),
        };
        format!("It is no majority that could rebuild this one: {remedy}")
    }

    fn outlook(&self) -> (HealthState, String) {
        let Self {
            topic,
            partition,
            log,
            setback,
            repair_command,
            ..
        } = self;
        let whole = |then: &str| {
            let words = format!(
                "They cannot be fetched: {setback}. Another replica is whole and serves them. \
                 {then}"
            );
            (HealthState::Warning, words)
        };
        let critical = |words| (HealthState::Critical, words);
        let repair_this = format!("{repair_command} --include-replicated --log {log}");
        match self.prospect {
            Prospect::Fetching => (
                HealthState::Warning,
                "They are being fetched from another replica, and their readers wait".to_owned(),
            ),
            Prospect::Rebuild => whole("This one is rebuilt from it"),
            Prospect::AwaitChange => whole(
                "This one is rebuilt after the current change of replicas: see that \
                 `highwater cluster moves` comes to an end. One that leaves no whole replica \
                 waits: undo it with `highwater cluster cancel`",
            ),
            Prospect::AwaitMajority => whole(
                "This one is rebuilt once the others are a majority that is in sync: start the \
                 brokers that hold them",
            ),
            Prospect::NeedsThirdReplica => whole(&self.third_replica()),
            Prospect::AwaitBrokers(brokers) => critical(format!(
                "No replica that has them is in reach, so their readers and new replicas wait. \
                 Start brokers {}, or make them reachable",
                numbers(brokers)
            )),
            Prospect::Scattered(brokers) => {
                let from = self.range.missing.from_offset;
                let count = self.range.missing.to_offset.0.saturating_sub(from.0);
                critical(format!(
                    "No replica is whole, and this one cannot be repaired: {setback}. Brokers {} \
                     may still hold these records. To save them, let one of those lead \
                     (`highwater cluster transfer-leader {topic} {partition} --to BROKER`) and \
                     read them (`highwater consume {topic} -p {partition} -o {from} -n {count}`). \
                     The last resort, after which this replica serves none of them: stop this \
                     broker and run `{repair_this}`",
                    numbers(brokers)
                ))
            }
            Prospect::NoSource => critical(format!(
                "No replica is whole, and they cannot be fetched: {setback}. To continue without \
                 them, stop the broker and run `{repair_this}`"
            )),
            Prospect::Alone => critical(format!(
                "No other broker holds the partition, which refuses writes once a reader meets \
                 them. To continue without them, stop the broker and run `{repair_command}`"
            )),
            Prospect::AloneAndMoving => critical(format!(
                "This only replica is being moved, and no new one has sent them: start those \
                 brokers if they are down. To continue without these records, {}",
                cancel_and_repair(topic, *partition, &repair_this)
            )),
        }
    }
}

fn numbers(brokers: &[BrokerId]) -> String {
    let brokers: Vec<_> = brokers.iter().map(ToString::to_string).collect();
    brokers.join(", ")
}

impl From<RangeFinding<'_>> for HealthFinding {
    fn from(found: RangeFinding<'_>) -> Self {
        let (state, outlook) = found.outlook();
        let more = match found.range_count {
            0 | 1 => String::new(),
            count => format!(" (the first of {count} ranges)"),
        };
        let message = format!(
            "entries of partition {} of topic {} are corrupt on this broker{more}: {}. {outlook}",
            found.partition, found.topic, found.range.reason
        );
        finding(state, FindingReason::SegmentDamaged, message)
    }
}

#[cfg(test)]
mod tests {
    use highwater_storage::{DamageKind, MissingFrames, Offset, RaftIndex};

    use super::*;

    fn told(prospect: &Prospect) -> (HealthState, String) {
        let missing = MissingFrames {
            from: RaftIndex(7),
            to: RaftIndex(9),
            from_offset: Offset(500),
            to_offset: Offset(800),
        };
        let range = DamagedRange {
            missing,
            kind: DamageKind::Gap,
            reason: "a segment is gone".into(),
        };
        let found = RangeFinding {
            topic: "t",
            is_internal: false,
            partition: PartitionIndex(2),
            log: LogId(8),
            range: &range,
            range_count: 1,
            prospect,
            setback: "the disk is full",
            repair_command: "repair",
        };
        found.outlook()
    }

    #[test]
    fn records_that_others_may_hold_are_saved_before_the_last_resort() {
        let (state, advice) = told(&Prospect::Scattered(vec![BrokerId(2), BrokerId(3)]));
        assert_eq!(state, HealthState::Critical);
        let (first, last) = advice.split_once("The last resort").unwrap();
        assert!(first.contains("Brokers 2, 3 may still hold"), "{advice}");
        assert!(first.contains("consume t -p 2 -o 500 -n 300`"), "{advice}");
        let command = "`repair --include-replicated --log 8`";
        assert!(last.ends_with(command), "{advice}");
    }

    #[test]
    fn a_move_that_holds_up_the_rebuild_is_to_be_cancelled() {
        let (state, advice) = told(&Prospect::AwaitChange);
        assert_eq!(state, HealthState::Warning);
        assert!(advice.ends_with("`highwater cluster cancel`"), "{advice}");
    }
}
