//! The commands, one file each: its options, `run`, and what it prints.

pub(crate) mod bench;
pub(crate) mod completion;
pub(crate) mod consume;
mod consume_group;
pub(crate) mod dev;
pub(crate) mod man;
mod printing;
pub(crate) mod produce;
