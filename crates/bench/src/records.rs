//! Record options and the duration of a run.

use std::time::Instant;

use clap::Args;
use highwater_client::Compression;
use highwater_terminal::{Size, Time};
use serde::{Serialize, Serializer};

use crate::window::Window;

/// Size and number of records.
#[derive(Debug, Clone, Args, Serialize)]
#[group(id = "records_options")]
#[command(next_help_heading = "Load")]
pub(crate) struct Options {
    /// Size of each record's value. Values are random bytes, so they do not compress
    #[arg(long, value_name = "BYTES", default_value = "1024")]
    pub(crate) record_size: Size,

    /// Size of a batch. At a fixed rate or in transactions, batches may grow larger while they wait
    /// to be sent
    #[arg(long, value_name = "BYTES", default_value = "64KiB")]
    pub(crate) batch_size: Size,

    /// Compress batches: none, gzip, snappy, lz4 or zstd
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "none")]
    #[serde(serialize_with = "name")]
    pub(crate) compression: Compression,

    /// Duration of the measurement
    #[arg(long, value_name = "TIME", default_value = "10s")]
    #[serde(rename = "duration_seconds")]
    pub(crate) duration: Time,

    /// Duration of the warm-up, which is not measured
    #[arg(long, value_name = "TIME", default_value = "2s")]
    #[serde(rename = "warmup_seconds")]
    pub(crate) warmup: Time,
}

impl Options {
    /// The window of a run that starts now.
    pub(crate) fn window(&self) -> Window {
        Window::new(Instant::now(), self.warmup.0, self.duration.0)
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes references")]
fn name<S: Serializer>(compression: &Compression, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(compression.name())
}
