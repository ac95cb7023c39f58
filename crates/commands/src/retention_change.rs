//! Estimates the records lost by lowering retention, to warn beforehand as for a trim.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use highwater_client::{Admin, Error, PartitionDescription, TopicDescription};
use highwater_terminal::counted;
use tokio::time::timeout;

use crate::positions::LOOKUPS_AT_ONCE;

/// The configs that delete records, with their defaults, which are brokers' of every version.
const RETENTION_MS: (&str, i64) = ("retention.ms", 604_800_000);
const RETENTION_BYTES: (&str, i64) = ("retention.bytes", -1);
/// The limits hold only under a policy with this word, which is also the default.
pub(crate) const POLICY: (&str, &str) = ("cleanup.policy", "delete");
/// With these values, uploaded records beyond the local limits are deleted.
const DROPPING: [(&str, &str); 2] = [
    ("remote.storage.enable", "false"),
    ("remote.log.delete.on.disable", "true"),
];
/// How long compaction spares replaced values and tombstones, with the defaults.
const COMPACTION_DELAYS: [(&str, i64); 2] = [
    ("min.compaction.lag.ms", 0),
    ("delete.retention.ms", 86_400_000),
];
/// Unless this is `false`, retention spares unfinished jobs.
const WAITS_FOR_QUEUES: &str = "retention.wait.for.queues";
const LOCAL_LIMITS: [(&str, i64); 2] = [("local.retention.ms", -2), ("local.retention.bytes", -2)];

/// How long a topic is asked about. Without leaders it would take long and bring nothing.
const PATIENCE: Duration = Duration::from_secs(4);

/// The values of a topic's configs by name.
type Configs = BTreeMap<String, String>;

/// A config and its new value; `None`: the default.
pub(crate) type Change<'a> = (&'a str, Option<&'a str>);

/// The records that fall outside retention.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Loss {
    pub(crate) records: u64,
    /// Whether there may be more, in partitions that did not answer.
    pub(crate) is_uncounted: bool,
}

impl Loss {
    const UNCOUNTED: Self = Self {
        records: 0,
        is_uncounted: true,
    };

    pub(crate) fn and(self, other: Self) -> Self {
        Self {
            records: self.records + other.records,
            is_uncounted: self.is_uncounted || other.is_uncounted,
        }
    }

    /// What the change does; `None` if it deletes nothing.
    pub(crate) fn effect(self) -> Option<String> {
        match (self.records, self.is_uncounted) {
            (_, true) => Some("may delete records that cannot be counted now".to_owned()),
            (0, false) => None,
            (records, false) => Some(format!("deletes up to {}", counted(records, "record"))),
        }
    }
}

/// How many more records of these topics fall outside retention after the changes. Some may stay,
/// because retention deletes whole segments and knows the time of an append only roughly. A topic
/// without leaders can still be changed, and the caller reports a missing topic.
pub(crate) async fn records_lost<'a>(
    admin: &Admin,
    topics: impl IntoIterator<Item = (&'a str, Vec<Change<'a>>)>,
) -> Loss {
    let mut lost = Loss::default();
    for (name, changes) in topics {
        let is_about_retention = |(name, _): &Change<'_>| {
            name.contains("retention.") || *name == POLICY.0 || name.starts_with("remote.")
        };
        if !changes.iter().any(is_about_retention) {
            continue;
        }
        let of_topic = async {
            match admin.topic(name).await {
                Ok(topic) => records_lost_of(admin, &topic, &changes).await.ok(),
                Err(error) => (!error.is_retriable()).then(Loss::default),
            }
        };
        let counted = timeout(PATIENCE, of_topic).await.ok().flatten();
        lost = lost.and(counted.unwrap_or(Loss::UNCOUNTED));
    }
    lost
}

async fn records_lost_of(
    admin: &Admin,
    topic: &TopicDescription,
    changes: &[Change<'_>],
) -> Result<Loss, Error> {
    let expired = match lowered(&topic.configs, changes, RETENTION_MS) {
        Some(keep_ms) => older_records(admin, topic, keep_ms.unsigned_abs()).await?,
        None => vec![0; topic.partitions.len()],
    };
    let keep_bytes = lowered(&topic.configs, changes, RETENTION_BYTES);
    let drops = drops_more_uploaded(&topic.configs, changes);
    let lost = topic
        .partitions
        .iter()
        .zip(expired)
        .map(|(partition, older)| {
            let surplus = keep_bytes.map_or(0, |keep_bytes| surplus(partition, keep_bytes));
            let uploaded = partition
                .remote
                .filter(|_| drops)
                .map(|remote| remote.end.0);
            let uploaded =
                uploaded.map_or(0, |end| partition.losses.records_in(partition.start.0..end));
            older.max(surplus).max(uploaded)
        });
    let lacks_sizes = topic.partitions.iter().any(|it| it.error.is_some());
    Ok(Loss {
        records: lost.sum(),
        is_uncounted: lacks_sizes && (drops || keep_bytes.is_some()),
    })
}

/// Whether the changes let the topic delete records that it keeps today, at once or as they age.
pub(crate) fn keeps_less(configs: &Configs, changes: &[Change<'_>]) -> bool {
    let starts_compaction = is_compacted(value_of(configs, changes, POLICY.0))
        && !is_compacted(value_of(configs, &[], POLICY.0));
    let ignores_queues = |changes: &[Change<'_>]| {
        let value = value_of(configs, changes, WAITS_FOR_QUEUES);
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("false"))
    };
    starts_compaction
        || compacts_sooner(configs, changes)
        || ignores_queues(changes) && !ignores_queues(&[])
        || lowered(configs, changes, RETENTION_MS).is_some()
        || lowered(configs, changes, RETENTION_BYTES).is_some()
        || drops_more_uploaded(configs, changes)
}

/// Whether the changes shorten the time for which a compacted topic keeps its history.
fn compacts_sooner(configs: &Configs, changes: &[Change<'_>]) -> bool {
    let delay_ms = |changes: &[Change<'_>], (name, default): (&str, i64)| {
        let value = value_of(configs, changes, name);
        value
            .and_then(|it| it.trim().parse().ok())
            .unwrap_or(default)
    };
    let is_lowered = |delay| delay_ms(changes, delay) < delay_ms(&[], delay);
    is_compacted(value_of(configs, changes, POLICY.0))
        && COMPACTION_DELAYS.into_iter().any(is_lowered)
}

/// Whether this value of `cleanup.policy` turns compaction on. `None` is the default.
pub(crate) fn is_compacted(policy: Option<&str>) -> bool {
    policy.is_some_and(highwater_proto::compacts)
}

/// Whether the topic has records, or a partition that did not answer.
pub(crate) fn may_hold_records(topic: &TopicDescription) -> bool {
    let mut partitions = topic.partitions.iter();
    partitions.any(|partition| partition.records() > 0 || partition.error.is_some())
}

/// For each partition, how many records may have been appended more than `age_ms` ago.
async fn older_records(
    admin: &Admin,
    topic: &TopicDescription,
    age_ms: u64,
) -> Result<Vec<u64>, Error> {
    let count = async |partition: &PartitionDescription| {
        let end = admin.end_of_older(&topic.name, partition.partition, age_ms);
        Ok(partition.losses.records_in(partition.start.0..end.await?.0))
    };
    let counts = stream::iter(&topic.partitions).map(count);
    counts.buffered(LOOKUPS_AT_ONCE).try_collect().await
}

/// Whether the changes make a local limit delete uploaded records, or lower one that does.
fn drops_more_uploaded(configs: &Configs, changes: &[Change<'_>]) -> bool {
    let limit_after = |changes: &[Change<'_>], limit| {
        let is_set = |(name, value): &(&str, &str)| {
            value_of(configs, changes, name).is_some_and(|it| it.trim().eq_ignore_ascii_case(value))
        };
        let limit = in_force(configs, changes, limit).filter(|_| DROPPING.iter().all(is_set));
        limit.unwrap_or(i64::MAX)
    };
    (LOCAL_LIMITS.into_iter()).any(|limit| limit_after(changes, limit) < limit_after(&[], limit))
}

/// A config's value after the changes; `None`: the default.
fn value_of<'a>(configs: &'a Configs, changes: &[Change<'a>], name: &str) -> Option<&'a str> {
    match changes.iter().rfind(|(changed, _)| *changed == name) {
        Some((_, new)) => *new,
        None => configs.get(name).map(String::as_str),
    }
}

/// The limit in force after the changes, if it is lower than the one in force now.
fn lowered(configs: &Configs, changes: &[Change<'_>], limit: (&str, i64)) -> Option<i64> {
    let new = in_force(configs, changes, limit)?;
    (new < in_force(configs, &[], limit)?).then_some(new)
}

/// A limit after the changes, `i64::MAX` for none. `None` if it is no number.
fn in_force(
    configs: &Configs,
    changes: &[Change<'_>],
    (name, default): (&str, i64),
) -> Option<i64> {
    let value_of = |name| value_of(configs, changes, name);
    let limit = value_of(name).map_or(Some(default), |value| value.trim().parse().ok())?;
    let deletes = value_of(POLICY.0).is_none_or(|policy| policy.contains(POLICY.1));
    Some(if deletes && limit >= 0 {
        limit
    } else {
        i64::MAX
    })
}

/// How many records of a partition are beyond `keep_bytes`, if all are of one size.
fn surplus(partition: &PartitionDescription, keep_bytes: i64) -> u64 {
    let keep_bytes = u64::try_from(keep_bytes).unwrap_or(0);
    let records = partition.records();
    let remote_bytes = partition.remote.map_or(0, |remote| remote.bytes);
    let bytes = partition.log_bytes.max(remote_bytes);
    let surplus_bytes = bytes.saturating_sub(keep_bytes);
    let surplus = u128::from(records) * u128::from(surplus_bytes);
    let surplus = surplus.div_ceil(u128::from(bytes.max(1)));
    u64::try_from(surplus).unwrap_or(records)
}

#[cfg(test)]
mod tests {

    use super::*;

    fn topic(retention_ms: &str) -> Configs {
        [("retention.ms".to_owned(), retention_ms.to_owned())].into()
    }

    #[test]
    fn only_a_lower_limit_deletes() {
        for (now, change, new) in [
            ("604800000", Some("604800"), Some(604_800)),
            ("604800000", Some("604800000"), None),
            ("604800000", Some("-1"), None),
            ("-1", Some("5"), Some(5)),
            ("-1", None, Some(604_800_000)),
            ("5", None, None),
            ("5", Some("no number"), None),
        ] {
            let changes = [("retention.ms", change)];
            let lowered = lowered(&topic(now), &changes, RETENTION_MS);
            assert_eq!(lowered, new, "{now} -> {change:?}");
        }
        assert_eq!(lowered(&topic("5"), &[], RETENTION_MS), None);
    }

    #[test]
    fn a_limit_holds_only_while_the_policy_deletes() {
        let mut table = topic("1000");
        table.insert("cleanup.policy".to_owned(), "compact".to_owned());
        for (change, new) in [
            (("cleanup.policy", None), Some(1000)),
            (("cleanup.policy", Some("compact,delete")), Some(1000)),
            (("cleanup.policy", Some("compact")), None),
            (("retention.ms", Some("5")), None),
        ] {
            assert_eq!(lowered(&table, &[change], RETENTION_MS), new, "{change:?}");
        }
    }

    #[test]
    fn a_topic_keeps_less_with_a_lower_limit_or_another_policy() {
        for (policy, change, is_less) in [
            ("compact", ("cleanup.policy", None), true),
            ("compact", ("cleanup.policy", Some("compact,delete")), true),
            ("compact", ("retention.ms", Some("5")), false),
            ("compact,delete", ("cleanup.policy", Some("compact")), false),
            ("delete", ("cleanup.policy", Some("compact")), true),
            ("delete", ("retention.ms", Some("999")), true),
            ("delete", ("retention.ms", None), false),
            ("compact", ("delete.retention.ms", Some("5")), true),
            ("delete", ("delete.retention.ms", Some("5")), false),
            ("compact", ("min.compaction.lag.ms", Some("5")), false),
            ("delete", ("retention.wait.for.queues", Some("false")), true),
            ("delete", ("retention.bytes", Some("5")), true),
        ] {
            let mut configs = topic("1000");
            configs.insert("cleanup.policy".to_owned(), policy.to_owned());
            assert_eq!(
                keeps_less(&configs, &[change]),
                is_less,
                "{policy} {change:?}"
            );
        }
    }

    #[test]
    fn a_local_limit_deletes_only_once_uploads_are_turned_off_for_that() {
        let mut configs = topic("-1");
        let dropping = DROPPING.map(|(name, value)| (name, Some(value)));
        assert!(!drops_more_uploaded(&configs, &dropping));
        configs.insert("local.retention.ms".to_owned(), "9".to_owned());
        assert!(!drops_more_uploaded(&configs, &dropping[..1]));
        assert!(drops_more_uploaded(&configs, &dropping));
        configs.extend(DROPPING.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert!(!drops_more_uploaded(&configs, &dropping));
        assert!(drops_more_uploaded(
            &configs,
            &[("local.retention.bytes", Some("5"))]
        ));
    }

    #[test]
    fn records_beyond_a_size_are_counted_by_their_share() {
        let partition = PartitionDescription {
            start: 10.into(),
            end: 110.into(),
            log_bytes: 1_000,
            ..Default::default()
        };
        for (keep_bytes, records) in [(0, 100), (500, 50), (999, 1), (1_000, 0), (9_000, 0)] {
            assert_eq!(surplus(&partition, keep_bytes), records);
        }
        assert_eq!(surplus(&PartitionDescription::default(), 0), 0);
    }
}
