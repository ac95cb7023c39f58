//! Brokers that lack something: room on the disk, file handles, the right time.

use std::time::Instant;

use anyhow::{Context as _, Result};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

use super::clients::Library;
use super::stage::{PATIENCE, Stage, Suffered};

/// Free bytes that are left on a disk that gets full: below `storage.min_free_bytes`.
const LEFT_BYTES: u64 = 128 << 20;
/// A clock that is wrong by so much would have most records deleted.
const WRONG_BY_HOURS: i64 = 8 * 24;

/// "When a disk is full".
pub(super) fn disk_full(stage: &mut Stage) -> Result<Suffered> {
    let broker = stage.any_broker();
    let fault_at = Instant::now();
    stage.disks[&broker].fill(LEFT_BYTES)?;
    let named = stage.until_named(fault_at, Some(broker), &["DISK_FULL"])?;
    // Its leaderships go to brokers with room.
    stage.until_written()?;
    let written = fault_at.elapsed();
    stage.let_pass(1..45);
    stage.until_written()?;
    let back_since = Instant::now();
    stage.disks[&broker].free()?;
    Ok(Suffered {
        what: format!("broker {broker}, others took records after {written:.1?}"),
        named,
        back_since,
    })
}

/// Not a byte is free when the broker comes back from a crash.
pub(super) fn disk_full_at_start(stage: &mut Stage) -> Result<Suffered> {
    let broker = stage.any_broker();
    let fault_at = Instant::now();
    stage.disks[&broker].fill(0)?;
    let named = stage.until_named(fault_at, Some(broker), &["DISK_FULL"])?;
    stage.until_written()?;
    stage.cluster.kill(broker)?;
    stage.disks[&broker].fill(0)?;
    stage.start(broker)?;
    stage.until_named(Instant::now(), Some(broker), &["DISK_FULL"])?;
    stage.until_written()?;
    let back_since = Instant::now();
    stage.disks[&broker].free()?;
    Ok(Suffered {
        what: format!("broker {broker}"),
        named,
        back_since,
    })
}

/// The data directory takes no writes any more, and the rest of its file system does: "check the
/// disk, then restart the broker".
pub(super) fn directory_read_only(stage: &mut Stage) -> Result<Suffered> {
    let broker = stage.any_broker();
    let fault_at = Instant::now();
    stage.disks[&broker].refuse_writes(true)?;
    let named = stage.until_named(fault_at, Some(broker), &["DIRECTORY_FAILED"])?;
    stage.until_written()?;
    stage.let_pass(1..15);
    let back_since = Instant::now();
    stage.disks[&broker].refuse_writes(false)?;
    stage.cluster.terminate(broker)?;
    stage.start(broker)?;
    Ok(Suffered {
        what: format!("broker {broker}"),
        named,
        back_since,
    })
}

/// No file can be opened for a while.
pub(super) fn no_file_handle(stage: &mut Stage) -> Result<Suffered> {
    let broker = stage.any_broker();
    let process = stage.cluster.broker(broker).process_id();
    let process = i32::try_from(process.context("it runs")?)?;
    let open = std::fs::read_dir(format!("/proc/{process}/fd"))?.count() as u64;
    let process = Pid::from_raw(process);
    let few = Rlimit {
        current: Some(open),
        // The broker has that of this process.
        maximum: getrlimit(Resource::Nofile).maximum,
    };
    let fault_at = Instant::now();
    let before = prlimit(process, Resource::Nofile, few)?;
    // Only new connections are affected, and only until a file is closed.
    let reasons = ["BROKER_UNREACHABLE"];
    let named = stage.glimpse(fault_at, broker, &reasons)?;
    // Kafka clients connect to a broker only once they need it.
    stage.until_written_by(|writer| writer.library == Library::Rust)?;
    stage.let_pass(10..40);
    let back_since = Instant::now();
    prlimit(process, Resource::Nofile, before)?;
    Ok(Suffered {
        what: format!("broker {broker}, {open} were open"),
        named,
        back_since,
    })
}

/// "When a clock is wrong": the clock is set wrong, and later set right.
pub(super) fn clock_set(stage: &mut Stage, wrong_by_hours: i64) -> Result<Suffered> {
    let broker = stage.any_broker();
    let fault_at = Instant::now();
    stage.set_clock(broker, wrong_by_hours)?;
    let named = stage.until_named(fault_at, Some(broker), &["CLOCK_SKEW"])?;
    stage.until_written()?;
    stage.let_pass(1..30);
    let back_since = Instant::now();
    stage.set_clock(broker, 0)?;
    Ok(Suffered {
        what: format!("broker {broker}"),
        named,
        back_since,
    })
}

/// A machine starts with a wrong clock, and its time service sets it right later.
pub(super) fn clock_wrong_at_start(stage: &mut Stage) -> Result<Suffered> {
    let broker = stage.any_broker();
    stage.cluster.terminate(broker)?;
    stage.set_clock(broker, WRONG_BY_HOURS)?;
    let fault_at = Instant::now();
    stage.start(broker)?;
    let named = stage.until_named(fault_at, Some(broker), &["CLOCK_SKEW"])?;
    stage.until_written()?;
    stage.let_pass(1..30);
    let back_since = Instant::now();
    stage.set_clock(broker, 0)?;
    let trust = ["cluster", "trust-clock", &broker.to_string()];
    stage.operator.insist(&trust, PATIENCE)?;
    Ok(Suffered {
        what: format!("broker {broker}"),
        named,
        back_since,
    })
}
