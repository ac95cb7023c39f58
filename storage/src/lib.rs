//! The storage of Highwater: segments, journal, checkpoint and recovery.
//!
//! This crate is synchronous. It knows Raft indexes, terms, offsets and bytes; it knows nothing of
//! Raft or gRPC.

mod checked;
mod checkpoint;
mod config;
mod cursor;
mod directory;
mod error;
pub mod frame;
pub mod fs;
mod identity;
mod ids;
mod inspect;
mod journal;
mod last_time;
mod lock;
mod log;
pub mod mutex;
mod new_cluster_id;
mod numbered;
mod parallel;
mod poison;
mod pool;
mod purge;
mod random;
mod recovery;
mod repair;
mod run_mark;
mod segment;
mod slow_log;
mod space;
mod starts;
mod store;
pub mod sync;

pub use checkpoint::{CapturedLog, Checkpoint, LazySnapshot};
pub use config::Config;
pub use error::{Error, Result, Scope};
pub use frame::{Frame, FrameKind, NewFrame, frame_bytes};
pub use identity::Identity;
pub use ids::{LogId, Offset, RaftIndex, Term};
pub use inspect::{Detail, inspect, inspect_with};
pub use journal::{Ticket, Turn};
pub use lock::LockWatch;
pub use log::{
    AppliedState, Batches, Cleaned, Compaction, Damage, DamageKind, DamagedRange, ExportedFrames,
    FileOrder, HardState, Log, LogReader, LogSpec, LostTail, MAX_SNAPSHOT_BYTES, MissingFrames,
    PinnedLog, Preparation, RangeRepair, Refill, Refilled, Rewrite, Rewritten, Scrub, SegmentInfo,
    Staged, StagedFrom, Staging, TailKind, Unsynced,
};
pub use new_cluster_id::{NewClusterId, Part};
pub use purge::{Purge, PurgeStatus};
pub use random::SplitMix64;
pub use recovery::Creation;
pub use repair::{Finding, Repair};
pub use slow_log::{SlowKind, SlowLog, SlowOperation};
pub use space::Space;
pub use starts::Starts;
pub use store::{Health, Opened, Pressure, RecoveredLog, Store};
