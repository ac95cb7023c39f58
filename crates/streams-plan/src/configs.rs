//! The configs of the topics that an app owns, which the library and the commands both create.

use std::collections::BTreeMap;

use crate::MAX_WRITE_BYTES;

/// The configs of each topic that an app owns. It takes all results, whatever their times.
pub fn owned(app: &str) -> Vec<(&'static str, String)> {
    vec![
        ("owner", app.to_owned()),
        ("max.message.bytes", MAX_WRITE_BYTES.to_string()),
        ("message.timestamp.after.max.ms", i64::MAX.to_string()),
    ]
}

/// The configs of an owned topic whose records stay until the app deletes them.
pub fn lasting(app: &str, segment_bytes: u64) -> Vec<(&'static str, String)> {
    let mut configs = owned(app);
    configs.push(("retention.ms", "-1".to_owned()));
    configs.push(("retention.bytes", "-1".to_owned()));
    configs.push(("segment.bytes", segment_bytes.to_string()));
    configs
}

/// Whether a topic with these configs is compacted, so that its records are rows.
pub fn is_compacted(configs: &BTreeMap<String, String>) -> bool {
    let policy = configs.get("cleanup.policy");
    policy.is_some_and(|policy| policy.contains("compact"))
}
