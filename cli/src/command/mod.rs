//! The commands, one file each: its options, `run`, and what it prints.

pub(crate) mod bench;
pub(crate) mod completion;
pub(crate) mod consume;
mod consume_group;
mod consume_queue;
pub(crate) mod copy;
pub(crate) mod dev;
pub(crate) mod man;
mod printing;
pub(crate) mod produce;
pub(crate) mod queue;
