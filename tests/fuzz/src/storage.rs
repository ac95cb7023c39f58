//! A data directory in which one file is the input: a start either refuses it, or gives logs that
//! can be read, continued and started again.

mod checksums;
mod directory;
mod small_files;

use std::sync::{Arc, LazyLock};

use highwater_storage::frame::{self, Decoded};
use highwater_storage::fs::MemoryFs;
use highwater_storage::{Detail, FrameKind, Log, Offset, Term, inspect};

use self::checksums::{BLOCK_BYTES, CHECKPOINT_HEADER_BYTES, GROUP_HEADER_BYTES, SALT, u32_at};
use self::directory::{Directory, open};
pub(crate) use self::small_files::{small_file, small_file_seeds};
use crate::parts;

static CHECKPOINTED: LazyLock<Directory> = LazyLock::new(Directory::checkpointed);
static JOURNALED: LazyLock<Directory> = LazyLock::new(Directory::journaled);

/// The input is the frames of a segment that the checkpoint calls durable.
pub(crate) fn segment(input: &[u8]) -> bool {
    let mut frames = input.to_vec();
    checksums::seal_frames(&mut frames);
    check_frame(&frames);
    let (path, old) = CHECKPOINTED.last(".segment");
    let mut file = [&old[..BLOCK_BYTES], &frames].concat();
    file.resize(old.len(), 0);
    check(&CHECKPOINTED.with(path, &file))
}

pub(crate) fn segment_seeds() -> Vec<Vec<u8>> {
    let frames = &CHECKPOINTED.last(".segment").1[BLOCK_BYTES..];
    let used = frames.iter().rposition(|byte| *byte != 0).expect("frames");
    vec![frames[..used + 16].to_vec()]
}

/// A frame that was read is written as the same frame, as a repair or a log copy does it.
fn check_frame(bytes: &[u8]) {
    if let Ok(Decoded::Header(header)) = frame::decode_header(bytes, SALT)
        && let Some(payload) = bytes[frame::HEADER_BYTES..].get(..header.payload_len as usize)
        && header.verify_payload(payload).is_ok()
    {
        let read = header.with_payload(payload.to_vec().into());
        let written = frame::encode(&read.into(), header.base_offset, SALT);
        assert_eq!(*written.expect("it was read").header(), header);
    }
}

/// The parts of the input are the groups of the journal that follow the checkpoint.
pub(crate) fn journal(input: &[u8]) -> bool {
    let (path, old) = JOURNALED.journal();
    let mut file = old[..BLOCK_BYTES].to_vec();
    for group in parts::split(input) {
        file.extend(checksums::sealed_group(group));
        file.resize(file.len().next_multiple_of(BLOCK_BYTES), 0);
    }
    file.resize(old.len(), 0);
    check(&JOURNALED.with(path, &file))
}

pub(crate) fn journal_seeds() -> Vec<Vec<u8>> {
    let blocks = JOURNALED.journal().1.chunks(BLOCK_BYTES);
    let groups = blocks.filter(|block| block.starts_with(b"HWG1"));
    let groups = groups.map(|block| &block[..GROUP_HEADER_BYTES + u32_at(block, 24)]);
    let groups: Vec<_> = groups.collect();
    let prefixes = (1..=groups.len()).map(|count| parts::join(&groups[..count]));
    prefixes.collect()
}

/// The parts of the input are the header and the sections of the newest checkpoint.
pub(crate) fn checkpoint(input: &[u8]) -> bool {
    let file = checksums::sealed_checkpoint(&parts::split(input));
    check(&CHECKPOINTED.with(CHECKPOINTED.last(".checkpoint").0, &file))
}

pub(crate) fn checkpoint_seeds() -> Vec<Vec<u8>> {
    let file = CHECKPOINTED.last(".checkpoint").1;
    let (header, mut rest) = file.split_at(CHECKPOINT_HEADER_BYTES);
    let mut parts = vec![header];
    while !rest.is_empty() {
        let (section, after) = rest[8..].split_at(u32_at(rest, 0));
        parts.push(section);
        rest = after;
    }
    vec![parts::join(parts)]
}

/// Returns whether the directory is whole.
fn check(fs: &Arc<MemoryFs>) -> bool {
    let mut report = String::new();
    let inspected = inspect(&**fs, Detail::Everything, &mut report);
    assert!(inspected.is_err() || report.contains("identity"));
    let Ok(mut opened) = open(fs) else {
        return false;
    };
    let mut is_whole = opened.damage.is_none() && !opened.logs.is_empty();
    let mut ends = Vec::new();
    for recovered in &mut opened.logs {
        let log = &mut recovered.log;
        let directory = &log.spec().directory;
        let is_inside = !directory.starts_with('/') && !directory.split('/').any(|it| it == "..");
        assert!(is_inside, "a log lies in {directory}");
        let is_readable = check_reads(log) && recovered.damage.is_none();
        is_whole &= is_readable;
        if is_readable {
            let mut turn = opened.store.turn();
            let term = log.term_at(log.last_index()).ok().flatten();
            let term = term.unwrap_or(Term(1)).0.max(1);
            let next = directory::frame(log.last_index().0 + 1, term, FrameKind::Batch);
            is_whole &= log.append(&mut turn, &[next]).is_ok();
            opened.store.submit(turn);
            ends.push((log.id(), log.last_index(), log.next_offset()));
        }
    }
    if opened.store.sync().is_err() {
        return false;
    }
    drop(opened);
    let again = open(fs).expect("a directory that was opened opens again");
    for (id, index, offset) in ends.into_iter().filter(|_| is_whole) {
        let found = again.logs.iter().find(|recovered| recovered.log.id() == id);
        let log = &found.expect("no log is lost").log;
        assert_eq!((log.last_index(), log.next_offset()), (index, offset));
    }
    is_whole
}

/// Whatever is read is in order, or reported. Returns whether all could be read.
fn check_reads(log: &Log) -> bool {
    let reader = log.reader();
    let entries = log.read(log.first_index(), log.last_index().next(), u64::MAX);
    let batches = reader.read(log.log_start(), log.next_offset(), u64::MAX);
    let batches = batches.map(|batches| batches.frames);
    // A start cuts off no segment that repeats offsets. It reports the log as damaged.
    let reason = log.damage().map(|damage| damage.reason.clone());
    let repeats = reason.is_some_and(|reason| reason.contains("the one before it ends at"));
    for frames in [&entries, &batches].into_iter().flatten() {
        for pair in frames.windows(2) {
            assert!(pair[0].index < pair[1].index, "{pair:?}");
            let follows = pair[0].next_offset() <= pair[1].base_offset;
            assert!(follows || repeats, "{pair:?}");
        }
    }
    if let Ok(Some((offset, _))) = reader.offset_for_timestamp(1_003, Offset(u64::MAX)) {
        assert!(offset < log.next_offset() || repeats);
    }
    let mut scrub = reader.scrub(log.first_index());
    let mut steps = 0;
    while scrub.position().is_some() && scrub.step(1 << 20).is_ok() {
        steps += 1;
        assert!(steps < 10_000, "a scrub does not end");
    }
    (entries.is_ok() && batches.is_ok()) || log.first_index() > log.last_index()
}
