//! Logs: one replica's frames, in segments.

mod append;
mod capture;
mod cleaned;
mod damaged_ranges;
pub(crate) mod encoding;
mod entries;
mod export;
mod frontiers;
mod head;
mod install;
#[expect(clippy::module_inception, reason = "the noun of this folder")]
mod log;
mod lost_tail;
mod next_file;
mod output;
mod range_repair;
mod reader;
mod refill;
mod repair;
mod resume;
mod retention;
mod rewrite;
mod scrub;
mod shared;
mod staging;
mod state;
mod truncate;

pub use cleaned::Cleaned;
pub use damaged_ranges::{DamageKind, DamagedRange};
pub use export::{Compaction, ExportedFrames};
pub(crate) use frontiers::{Frontiers, sync_or_poison};
pub(crate) use head::{Head, take_frame};
pub use install::MAX_SNAPSHOT_BYTES;
pub use log::Log;
pub(crate) use log::{LogParts, Sealed};
pub use lost_tail::LostTail;
pub use next_file::{FileOrder, Preparation};
pub(crate) use next_file::{NextFile, NextFiles};
pub use range_repair::RangeRepair;
pub use reader::{Batches, LogReader};
pub use refill::{Refill, Refilled};
pub use rewrite::{Rewrite, Rewritten};
pub use scrub::Scrub;
pub(crate) use shared::{Frontier, LogShared};
pub use staging::{Staged, StagedFrom, Staging, Unsynced};
pub use state::{AppliedState, Damage, HardState, LogSpec, MissingFrames, SegmentInfo};
