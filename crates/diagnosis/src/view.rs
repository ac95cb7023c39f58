//! The documents that describe topics, groups and the cluster. Their serialized form is stable.
#![expect(missing_docs, reason = "docs/reference/json.md describes each field")]

pub mod cluster;
pub mod group;
pub mod queue;
pub mod topic;
