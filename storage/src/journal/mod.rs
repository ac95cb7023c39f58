//! The journal: a write-ahead log that makes all logs of a data directory durable with one sync.
//!
//! In each turn, a shard writes frames to their segments (page cache only) and submits one buffer
//! of records to the journal. The journal writes all queued buffers as one *group* and syncs once
//! (group commit). The next group accumulates during the sync; there is no timer. Large writes are
//! synced in their segments instead, and the group only names them ([`reference`](mod@reference)).
//!
//! A group is written only after the previous one is synced, so a record is never durable without
//! its predecessors. A hard state with commit index 7 is in the same group as frame 7 or a later
//! one.
//!
//! Replay is in `recovery`; `checkpoint` decides when journal files may be deleted.

mod buffer;
mod file;
mod group;
mod reader;
mod record;
mod reference;
mod supply;
pub(crate) mod synced_mark;
mod turn;
mod writer;
mod zeros;

pub(crate) use file::{DIRECTORY, Location};
pub(crate) use reader::{FrameSource, Scan, scan, scan_closed};
pub(crate) use record::Record;
pub(crate) use reference::{References, Written};
pub(crate) use supply::Supply;
pub use turn::{Ticket, Turn};
pub(crate) use writer::{Journal, Random, Start};
