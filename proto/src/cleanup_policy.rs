//! The topic config `cleanup.policy`, as clients read it.

/// Whether a topic with this value of `cleanup.policy`, such as `compact,delete`, is compacted.
#[must_use]
pub fn compacts(policy: &str) -> bool {
    policy.contains("compact")
}
