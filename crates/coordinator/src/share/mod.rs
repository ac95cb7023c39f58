//! Share groups, whose members take single records of the same partitions (KIP-932).
//!
//! The progress in a partition, its *queue*, is in that partition's own log. The coordinator knows
//! the members, and which partitions have queues. It logs a *control* to open, reset or drop one. A
//! task of the broker delivers that, and reports the answer as a [`Receipt`]. Until then the
//! control is *pending*. A partition is assigned once it has confirmed. No member ever waits for
//! another to give one up.
//!
//! Each control has a *generation* above the group's last one and not below the wall clock, so
//! generations also rise across deletions and restores. Where they do not, the partition says so,
//! and the control is issued again.
//!
//! Every change raises the group's epoch, and all assignments follow from the state at that epoch.
//! So neither they nor the members' epochs are stored: a heartbeat with an older epoch gets the
//! present one and its assignment, and writes nothing.
//!
//! A share group never expires, and never becomes a group of another kind.

pub(crate) mod assignment;
mod command;
pub(crate) mod controls;
pub(crate) mod group;
pub(crate) mod heartbeat;
pub(crate) mod view;
pub(crate) mod wire;

pub use command::{Action, Answer, Confirmed, Heartbeat, Outcome, Receipt, Request, Standing};
pub use group::Member;
