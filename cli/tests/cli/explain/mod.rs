//! `group explain` and `topic explain`: each cause is provoked, and said by the command as its user
//! runs it.

mod bucket;
mod compaction;
mod faults;
mod group;
mod moves;
mod producers;
mod queue;
mod scrub;
mod silence;
pub(crate) mod stage;
mod topic;
mod transaction;
mod unwritable;
