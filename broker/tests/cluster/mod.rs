//! Several brokers as one cluster, in one process, over real connections.

mod balancing;
mod brokers;
mod compaction;
mod founding;
mod groups;
mod members;
mod moves;
mod replication;
