//! Several brokers as one cluster, in one process, over real connections.

mod balancing;
pub(crate) mod brokers;
mod bucket_faults;
mod compaction;
mod founding;
mod groups;
mod members;
mod moves;
mod object_storage;
mod replication;
mod topics;
