//! The machine and broker benchmarks behind `highwater bench`.
//!
//! The calling program knows the brokers, stdout and Ctrl-C. It gives a [`Workload`] a [`Target`],
//! prints the [`Answer`], and cleans up with [`Topic::remove`] and [`Target::stop`], also after an
//! interruption. [`measure_disk`] needs no broker.
//!
//! Shared by the workloads: `target` (which broker), `topic`, `window` and `tally` (what of a run
//! counts), `schedule` and `timer` (when records are due), `observer` (the broker's process
//! meanwhile), `report`. Generators run in this process. An embedded broker has one of its own: the
//! calling program, called with `bench serve --data-dir DIR`, which prints `ready HOST:PORT` and
//! serves until its stdin ends.

mod answer;
mod consume;
mod disk;
mod error;
mod generator;
mod latencies;
mod latency;
mod observer;
mod payload;
mod probe;
mod produce;
mod raw;
mod records;
mod report;
mod schedule;
mod spikes;
mod tally;
mod target;
mod timeline;
mod timer;
mod topic;
mod transactions;
mod usage;
mod window;
mod workload;

pub use answer::Answer;
pub use disk::{Options as DiskOptions, measure_disk};
pub use error::Error;
pub use target::Target;
pub use topic::Topic;
pub use workload::Workload;
