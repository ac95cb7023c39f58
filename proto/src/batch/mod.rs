//! The record batch: one format on the wire, in memory and on disk.
//!
//! A batch is a Kafka record batch of magic 2, byte for byte (KIP-98): a 61-byte header and a run
//! of records, the run compressed as a whole or not at all. Producers build it ([`BatchBuilder`]),
//! the broker checks it once on arrival ([`validate`], [`check_readable`]) and looks inside again
//! only to compact it, consumers take it apart ([`Records`]).
//!
//! Base offset and leader epoch stand outside the checksum and follow from the log, so each replica
//! writes them itself ([`set_position`]); a topic with `message.timestamp.type=LogAppendTime` is
//! the only case in which a broker changes checksummed bytes ([`set_log_append_time`]).
//!
//! A log may hold fewer records than offsets: compaction takes records out and leaves the rest
//! where it is, and the marker of a transaction takes an offset. [`BatchHeader`] and [`Records`]
//! read such batches; a client can send one only through [`validate_with_gaps`], to copy a log.
//!
//! Nothing here allocates by a number it has read: lengths and counts are compared with the bytes
//! at hand first, and decompression stops at a limit of the caller.
//!
//! Left out: message formats 0 and 1, which no client has written since 2017.

mod compression;
mod control;
mod encode;
mod error;
mod header;
mod iterate;
mod normalize;
mod patch;
mod placeholder;
mod readable;
mod record;
mod sparse;
mod validate;
mod varint;
#[cfg(feature = "libzstd")]
mod zstd_c;
#[cfg(any(test, not(feature = "libzstd")))]
mod zstd_rust;

// A feature cannot remove a dependency, and cargo would warn that this one is unused.
#[cfg(feature = "libzstd")]
use ruzstd as _;

pub use compression::{Compression, Compressor, UnknownCompression};
pub use control::abort_marker;
pub use encode::{BatchBuilder, MAX_OFFSETS_WITH_GAPS};
pub use error::Error;
pub use header::{
    BatchHeader, HEADER_BYTES, LENGTH_PREFIX_BYTES, NO_LEADER_EPOCH, ProducerStamp, TimestampType,
    empty, split_first,
};
pub use iterate::{BadBatch, Headers, Record, RecordKey, Records};
pub use normalize::normalize;
pub use patch::{set_log_append_time, set_position, set_producer, set_transactional};
pub use placeholder::placeholder;
pub use readable::{CompressedRecords, check_readable, visit_records};
pub use record::{
    Header, MAX_HEADERS, MIN_HEADER_BYTES, MIN_RECORD_BYTES, NewRecord, Problem as RecordProblem,
    RecordView,
};
pub use sparse::{KeyedRecord, Retained};
pub use validate::{Limits, check_intact, validate, validate_with_gaps};

#[cfg(test)]
mod interoperability;
#[cfg(test)]
mod stored;
