//! Whether a reader of a compacted table may have missed deletes.
//!
//! Such a topic drops a delete `delete.retention.ms` after it has cleaned past it. No offset goes
//! out of range then, and the broker does not say whether there was one. So this is a warning: an
//! app whose table had no deletes must go on.

use std::collections::BTreeMap;

/// The brokers' default.
const DEFAULT_RETENTION_MS: i64 = 24 * 60 * 60 * 1000;

/// A partition of a table that an app goes on reading after a pause.
#[derive(Clone, Copy, Debug)]
pub struct ResumedTable<'a> {
    /// The name of the topic.
    pub topic: &'a str,
    /// Its configs; none if the user may not read them.
    pub configs: &'a BTreeMap<String, String>,
    /// The partition's number.
    pub partition: u32,
    /// How far it is cleaned, or its end if the broker does not say.
    pub clean_offset: u64,
    /// Where the app goes on.
    pub offset: u64,
    /// The time from the app's last commit until now.
    pub pause_ms: i64,
}

impl ResumedTable<'_> {
    /// What to tell the user, if deletes that the app has not read may have expired.
    pub fn warning(&self) -> Option<String> {
        let config = |name| self.configs.get(name);
        let is_compacted = config("cleanup.policy").is_none_or(|it| it.contains("compact"));
        let retention_ms = config("delete.retention.ms").and_then(|ms| ms.parse().ok());
        let is_late = self.pause_ms > retention_ms.unwrap_or(DEFAULT_RETENTION_MS);
        // At offset 0 the app has no rows.
        (is_compacted && is_late && (1..self.clean_offset).contains(&self.offset)).then(|| {
            format!(
                "the app has not read {}/{} for longer than its delete.retention.ms, so it may \
                 keep rows that were deleted meanwhile. If that table has deletes, use `highwater \
                 app reset`, and raise that config above the app's pauses",
                self.topic, self.partition
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_pause_before_cleaned_records_gives_a_warning() {
        let warns = |policy: Option<&str>, pause_ms, offset| {
            let configs = policy.map(|policy| {
                let configs = [("cleanup.policy", policy), ("delete.retention.ms", "100")];
                BTreeMap::from(configs.map(|(name, value)| (name.to_owned(), value.to_owned())))
            });
            let table = ResumedTable {
                topic: "rows",
                configs: &configs.unwrap_or_default(),
                partition: 0,
                clean_offset: 10,
                offset,
                pause_ms,
            };
            table.warning().is_some()
        };
        assert!(warns(Some("compact"), 101, 9));
        assert!(!warns(Some("compact"), 100, 9));
        assert!(!warns(Some("compact"), 101, 10));
        assert!(!warns(Some("compact"), 101, 0));
        assert!(!warns(Some("delete"), 101, 9));
        assert!(!warns(None, DEFAULT_RETENTION_MS, 9));
        assert!(warns(None, DEFAULT_RETENTION_MS + 1, 9));
    }
}
