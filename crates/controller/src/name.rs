//! Which names new topics may have.

use highwater_proto::{TopicId, topic_name_problem};
use uuid::Uuid;

use super::error::Error;

/// The topic whose partitions are the group coordinators.
pub(super) const COORDINATOR_TOPIC: &str = "__consumer_groups";
/// The name under which Kafka's clients read the commits of all groups.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The log of the schema registry, unless a user had taken the name before its first use.
pub const SCHEMAS_TOPIC: &str = "__highwater_schemas";
/// The id that tells the two apart. No other topic can get it: theirs are of version 4.
pub const SCHEMAS_TOPIC_ID: TopicId = TopicId(Uuid::from_bytes(*b"hw.schema.topic1"));
/// The broker's own topic, and Kafka's internal ones. Tools create others that begin with `__`.
const RESERVED: [&str; 5] = [
    COORDINATOR_TOPIC,
    OFFSETS_TOPIC,
    "__transaction_state",
    "__cluster_metadata",
    "__share_group_state",
];
/// Characters of a refused name that are repeated in the answer.
const SHOWN_CHARS: usize = 64;

/// Checks the name of a new topic.
///
/// # Errors
/// [`Error::InvalidName`] with the rule that it breaks.
pub(super) fn check(name: &str) -> Result<(), Error> {
    let problem = if let Some(problem) = topic_name_problem(name) {
        problem
    } else if RESERVED.contains(&name) {
        "the name is reserved"
    } else if folded(name) == COORDINATOR_TOPIC {
        "it differs from the broker's own `__consumer_groups` in `.` and `_` only"
    } else {
        return Ok(());
    };
    let name = name.chars().take(SHOWN_CHARS).collect();
    Err(Error::InvalidName { name, problem })
}

/// The name with `.` as `_`. Metric names cannot tell the two apart, so no two topics may share
/// this form.
pub(super) fn folded(name: &str) -> String {
    name.replace('.', "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_kafkas_rules() {
        let longest = "x".repeat(249);
        for name in [
            "a",
            "flights",
            "A.b_c-9",
            "...",
            "_a",
            "a__",
            "__debezium-heartbeat",
            longest.as_str(),
        ] {
            assert_eq!(check(name), Ok(()), "{name}");
        }
        let too_long = "x".repeat(250);
        for name in [
            "",
            ".",
            "..",
            "__consumer_offsets",
            "__consumer_groups",
            "__consumer.groups",
            "a b",
            "a/b",
            "a\0",
            "é",
            "a\n",
            too_long.as_str(),
        ] {
            assert!(
                matches!(check(name), Err(Error::InvalidName { .. })),
                "{name:?}"
            );
        }
    }
}
