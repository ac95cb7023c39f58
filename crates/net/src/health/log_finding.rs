//! The wording of findings about a damaged or failed log and its replica, shared by all code that
//! detects them.

use highwater_proto::{FindingReason, PartitionIndex};
use highwater_storage::LogId;

use super::{HealthFinding, HealthState, finding};

/// A broker does not see the quarantined replicas of others, so it cannot promise that a rebuild
/// ends.
const MEANWHILE: &str = " while the partition has a leader. Until then it has no vote: keep the \
                         brokers of the others running";

/// A damaged or failed log.
#[derive(Clone, Copy, Debug)]
pub struct LogFinding<'a> {
    /// Its id, which is the replica's.
    pub log: LogId,
    /// The topic and the partition that the replica is one of, where that is known.
    pub partition: Option<(&'a str, PartitionIndex)>,
    pub trouble: Trouble<'a>,
    pub help: Help<'a>,
}

/// What is wrong with it.
#[derive(Clone, Copy, Debug)]
pub enum Trouble<'a> {
    /// What it held is damaged or lost, for this reason.
    Damaged(&'a str),
    /// It has stopped for another reason, given here.
    Failed(&'a str),
    /// It was given up with its data directory.
    Lost,
    /// A new replica is taking its place.
    Replaced,
}

/// The remedy.
#[derive(Clone, Copy, Debug)]
pub enum Help<'a> {
    /// A new replica takes its place.
    Rebuild,
    /// The same, after the change of replicas that is under way.
    RebuildLater,
    /// It would be rebuilt, but its partition gets no leader, for this reason.
    Stuck(&'a str),
    /// The others have no majority that could rebuild it.
    RestoreMajority {
        topic: &'a str,
        /// Replicas that the partition has.
        replicas: usize,
        /// The replication factor to restore; `None` if the replicas are restored automatically.
        replication_factor: Option<u32>,
    },
    /// No other replica has the data: an operator must accept the loss with this command.
    AcceptLoss { repair_command: &'a str },
    /// Its loss is accepted, but its log names other replicas, so it continues only in a recovery.
    RecoverRepaired { topic: &'a str },
    /// As `AcceptLoss`, unless the replicas that a move adds have taken over.
    AwaitMove {
        topic: &'a str,
        index: PartitionIndex,
        repair_command: &'a str,
    },
    /// Whether others hold the data is not known yet.
    FindOut,
    /// The disk rejects writes.
    CheckDisk,
    /// A person has to look at the program.
    Report,
}

impl<'a> Help<'a> {
    /// The same, unless it waits for a leader and there is a reason why the partition gets none.
    pub fn unless_stuck(self, why: Option<&'a str>) -> Self {
        why.filter(|_| self.comes_by_itself())
            .map_or(self, Self::Stuck)
    }

    fn comes_by_itself(&self) -> bool {
        matches!(self, Self::Rebuild | Self::RebuildLater)
    }

    fn words(&self) -> String {
        match self {
            Self::Rebuild => format!("It is rebuilt from the others{MEANWHILE}"),
            Self::RebuildLater => {
                format!("It is rebuilt from the others after the current move{MEANWHILE}")
            }
            Self::Stuck(why) => format!("It cannot be rebuilt without a leader, and {why}"),
            Self::RestoreMajority {
                topic,
                replicas,
                replication_factor,
            } => {
                let anew = match replication_factor {
                    Some(factor) => format!(
                        "`highwater topic alter {topic} -r {factor}` adds new \
                        replicas"
                    ),
                    None => "new replicas are added automatically".to_owned(),
                };
                let recover = format!(
                    "`highwater cluster recover {topic}` shows what would be lost and \
                        asks, then {anew}"
                );
                if *replicas == 2 {
                    format!(
                        "The other replica alone is not a majority and cannot rebuild it. To \
                         continue with that replica's records, if it has any: {recover}"
                    )
                } else {
                    format!(
                        "It is rebuilt once a majority of the partition's replicas is up: start \
                         the brokers that hold them. If they are lost permanently, or their \
                         replicas have failed too: {recover}"
                    )
                }
            }
            Self::AcceptLoss { repair_command } => format!(
                "No other broker holds the partition. Writes are refused, and so are reads of the \
                 corrupt records. To continue without the lost records, stop the broker and run \
                 `{repair_command}`"
            ),
            Self::RecoverRepaired { topic } => format!(
                "No other broker holds the partition. `highwater cluster recover {topic}` \
                 continues with this replica"
            ),
            Self::AwaitMove {
                topic,
                index,
                repair_command,
            } => format!(
                "The partition is being moved, and its new replicas may be able to take over: \
                 keep their brokers running. If the move does not end within a minute, \
                 `highwater cluster recover {topic}` shows what they have copied, and continues \
                 with that. Only if this replica has more left, give up the lost records and those \
                 copies: {}",
                cancel_and_repair(topic, *index, repair_command)
            ),
            Self::FindOut => "Intact records can be read; writes are refused. The broker is \
                finding out which others hold the partition: look again in a moment"
                .to_owned(),
            Self::CheckDisk => {
                "It takes no more writes. Check the disk, then restart the broker".to_owned()
            }
            Self::Report => "The data is intact, but the replica stopped because of a bug. Please \
                report this with the log of the broker"
                .to_owned(),
        }
    }
}

/// How the loss is accepted in an only replica that is being moved.
pub(super) fn cancel_and_repair(topic: &str, index: PartitionIndex, repair: &str) -> String {
    format!(
        "run `highwater cluster cancel {topic} {index}`, which may take effect only after the \
         repair. Then stop this broker and run `{repair}`"
    )
}

impl From<LogFinding<'_>> for HealthFinding {
    fn from(found: LogFinding<'_>) -> Self {
        let comes_by_itself = found.help.comes_by_itself();
        let whose = match found.partition {
            Some((topic, index)) => {
                format!(
                    "replica {} of partition {index} of topic {topic}",
                    found.log
                )
            }
            None => format!("log {}", found.log),
        };
        let (reason, what) = match found.trouble {
            Trouble::Damaged(why) => (FindingReason::LogDamaged, format!("failed: {why}")),
            Trouble::Failed(why) => (FindingReason::LogFailed, format!("failed: {why}")),
            Trouble::Lost => {
                let reason = if comes_by_itself {
                    FindingReason::ReplicaRebuilding
                } else {
                    FindingReason::ReplicaLost
                };
                let why = "is lost, because the data directory was set back or replaced";
                (reason, why.to_owned())
            }
            Trouble::Replaced => (
                FindingReason::ReplicaRebuilding,
                "is being replaced by a new one".to_owned(),
            ),
        };
        let state = if comes_by_itself {
            HealthState::Warning
        } else {
            HealthState::Critical
        };
        finding(
            state,
            reason,
            format!("{whose} {what}. {}", found.help.words()),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(trouble: Trouble<'_>, help: Help<'_>) -> HealthFinding {
        HealthFinding::from(LogFinding {
            log: LogId(7),
            partition: Some(("orders", PartitionIndex(2))),
            trouble,
            help,
        })
    }

    #[test]
    fn a_finding_names_the_replica_what_is_wrong_and_what_helps() {
        let repair_command = "repair it";
        let found = told(
            Trouble::Damaged("a hole"),
            Help::AcceptLoss { repair_command },
        );
        assert_eq!(found.reason, FindingReason::LogDamaged);
        for said in [
            "replica 7 of partition 2 of topic orders failed: a hole. ",
            "run `repair it`",
        ] {
            assert!(found.message.contains(said), "{said}: {}", found.message);
        }
        let of_storage = HealthFinding::from(LogFinding {
            log: LogId(7),
            partition: None,
            trouble: Trouble::Failed("no space"),
            help: Help::CheckDisk,
        });
        assert_eq!(of_storage.reason, FindingReason::LogFailed);
        assert!(
            of_storage
                .message
                .starts_with("log 7 failed: no space. It takes no more writes")
        );
    }

    #[test]
    fn a_repair_is_advised_only_where_nobody_else_holds_the_data() {
        let majority = |replicas, replication_factor| Help::RestoreMajority {
            topic: "__consumer_groups",
            replicas,
            replication_factor,
        };
        for help in [
            Help::FindOut,
            Help::Rebuild,
            Help::RebuildLater,
            majority(3, None),
            majority(2, Some(3)),
        ] {
            let found = told(Trouble::Damaged("a hole"), help);
            assert!(!found.message.contains("repair"), "{}", found.message);
        }
        let coordinator = told(Trouble::Lost, majority(3, None)).message;
        assert!(coordinator.contains("`highwater cluster recover __consumer_groups`"));
        assert!(!coordinator.contains("topic alter"), "{coordinator}");
    }

    #[test]
    fn what_mends_itself_is_a_warning_and_the_rest_is_critical() {
        let two = Help::RestoreMajority {
            topic: "orders",
            replicas: 2,
            replication_factor: Some(3),
        };
        for (trouble, help, reason, state) in [
            (
                Trouble::Lost,
                Help::Rebuild,
                FindingReason::ReplicaRebuilding,
                HealthState::Warning,
            ),
            (
                Trouble::Lost,
                two,
                FindingReason::ReplicaLost,
                HealthState::Critical,
            ),
            (
                Trouble::Replaced,
                Help::Rebuild,
                FindingReason::ReplicaRebuilding,
                HealthState::Warning,
            ),
            (
                Trouble::Failed("x"),
                Help::RebuildLater,
                FindingReason::LogFailed,
                HealthState::Warning,
            ),
            (
                Trouble::Failed("x"),
                Help::Report,
                FindingReason::LogFailed,
                HealthState::Critical,
            ),
        ] {
            let found = told(trouble, help);
            assert_eq!(found.reason, reason, "{trouble:?}");
            assert_eq!(found.state, state, "{trouble:?}: {help:?}");
        }
    }
}
