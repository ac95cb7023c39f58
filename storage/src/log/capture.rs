//! What a checkpoint has to say of a log.

use super::log::{Log, Sealed};
use super::shared::Frontier;
use super::{AppliedState, Damage, DamageKind, MissingFrames};
use crate::checkpoint::{
    Applied, CapturedLog, LogEntry, LogStart, NO_LIMIT, SegmentEntry, Snapshot,
};
use crate::segment::SegmentSpec;
use crate::{Offset, RaftIndex};
use bytes::Bytes;

/// Releases the segments that may be deleted, and captures the rest.
pub(super) fn capture(log: &mut Log, applied: AppliedState) -> CapturedLog {
    debug_assert!(
        log.cleaned.rewritten_below <= applied.index.next(),
        "rewritten entries cannot be applied again"
    );
    log.seal_for_front_cut();
    drop_front(log, applied.index);
    log.advance_front_cut(applied.index);
    // Before the durable ends are read: another thread may raise them.
    let needs_journal = needs_journal(log);
    let synced = log.synced_index().max(last_needed(log));
    let mut hard_state = log.hard_state;
    // A commit index that came from others can be ahead of what this disk holds.
    hard_state.commit = hard_state.commit.min(synced.max(applied.index));
    let entry = LogEntry {
        log: log.id(),
        spec: log.spec.clone(),
        hard_state,
        log_start: log.log_start,
        start: log.start,
        cleaned: log.cleaned,
        next_generation: log.next_generation,
        applied: Applied {
            index: applied.index,
            term: applied.term,
            conf_state: applied.conf_state,
            snapshot: Snapshot::Inline(Bytes::new()),
        },
        damage: damage(log),
        terms: log.terms.clone(),
        segments: segments(log),
    };
    CapturedLog {
        entry,
        snapshot: applied.snapshot.into(),
        retired: log.retired.capture(),
        cached: log.cached_frontiers(),
        needs_journal,
    }
}

/// The last frame that the checkpoint must make durable. It holds the heads itself, and no hole may
/// open before them.
fn last_needed(log: &Log) -> RaftIndex {
    match log.heads.is_empty() {
        true => log.last_needed,
        false => log.last_index(),
    }
}

/// Whether a needed frame lies beyond the durable end of its file, so that only a turn may have it.
/// Other frames there are a tail, which a crash may take until its ticket is done.
fn needs_journal(log: &Log) -> bool {
    let needed_until = last_needed(log).next();
    log.files().any(|(file, frontier)| {
        frontier.durable().next_index < file.end().next_index.min(needed_until)
    })
}

/// The damage that recovery or a reader found. It stays marked until it is repaired.
fn marked_damage(log: &Log) -> Option<Damage> {
    let mut marked = log.damage.clone();
    let ranges = log.shared.damage().all().into_iter();
    for range in ranges.filter(|range| range.kind > DamageKind::Scrubbed) {
        let damage = marked.get_or_insert_with(|| Damage {
            missing: vec![],
            unknown_tail: false,
            hard_state_in_doubt: false,
            reason: range.reason.to_string(),
        });
        if range.missing.to > log.start.index && !damage.missing.contains(&range.missing) {
            damage.missing.push(range.missing);
            MissingFrames::sort(&mut damage.missing);
        }
    }
    marked
}

/// A poisoned log that is journaled has lost nothing: the journal has any data that its segments
/// lack. Data that was only cached stays in doubt permanently.
fn damage(log: &Log) -> Option<Damage> {
    let mut damage = marked_damage(log);
    if let Some(reason) = log
        .shared
        .poison_reason()
        .filter(|_| log.spec.write_caching)
    {
        let damage = damage.get_or_insert_with(|| Damage {
            missing: vec![],
            unknown_tail: true,
            hard_state_in_doubt: false,
            reason: reason.to_string(),
        });
        damage.unknown_tail = true;
    }
    match log.lost_tail {
        Some(lost) => Some(lost.stored_with(damage)),
        None => damage,
    }
}

fn segments(log: &Log) -> Vec<SegmentEntry> {
    let files = (log.files()).map(|(file, frontier)| file_entry(file.spec(), frontier));
    let heads = log.heads.iter().map(|head| SegmentEntry {
        spec: *head.spec(),
        end: head.end(),
        limit: NO_LIMIT,
        head: head.encode(),
    });
    // Newest first: the journal syncs them in order meanwhile, and no durable frame may stand
    // behind an end that is out of date.
    let mut segments: Vec<SegmentEntry> = files.chain(heads).rev().collect();
    // Each segment is limited by later generations, or by a truncation that no segment follows yet.
    let mut limit = log.next_index;
    let mut is_last = true;
    for segment in &mut segments {
        // The active segment stays open when a rewrite takes later generations.
        let is_newest = segment.spec.generation.next() == log.next_generation;
        // A sealed file may go on with frames that a start has dropped.
        let may_grow = is_newest && (segment.spec.is_head() || log.spec.write_caching);
        let is_open = is_last && (may_grow || log.active.is_some());
        segment.limit = if is_open { NO_LIMIT } else { limit };
        limit = limit.min(segment.spec.first_index);
        is_last = false;
    }
    segments.reverse();
    segments
}

fn file_entry(spec: &SegmentSpec, frontier: &Frontier) -> SegmentEntry {
    SegmentEntry {
        spec: *spec,
        end: frontier.durable(),
        limit: NO_LIMIT,
        head: Bytes::new(),
    }
}

/// Removes the oldest segments and gaps that hold nothing that is wanted: below the log start or
/// the compaction bound, and applied.
fn drop_front(log: &mut Log, applied: RaftIndex) {
    let (log_start, below) = (log.log_start, log.compact_below);
    let may_leave = |next_index: RaftIndex, base_offset: Offset, next_offset: Offset| {
        let is_trimmed = base_offset < log_start && next_offset <= log_start;
        next_index <= applied.next() && (is_trimmed || next_index <= below)
    };
    let leaves = |sealed: &Sealed| {
        let end = sealed.segment.end();
        may_leave(
            end.next_index,
            sealed.segment.spec().base_offset,
            end.next_offset,
        )
    };
    let count = log
        .sealed
        .iter()
        .rposition(leaves)
        .map_or(0, |last| last + 1);
    if count > 0 {
        let end = log.sealed[count - 1].segment.end();
        move_start(log, end.next_index, end.next_offset);
        log.retired.add_unjournaled(log.sealed.drain(..count));
        log.show();
    }
    let first_gap = |log: &Log| log.gaps().find(|gap| gap.from <= log.start.index);
    while let Some(gap) = first_gap(log) {
        // Its entries are applied. One without records need not wait for a trim.
        if gap.to_offset > log_start && gap.to > below {
            return;
        }
        move_start(log, gap.to, gap.to_offset);
        log.show();
    }
    while let Some(head) = log.heads.first().filter(|_| log.sealed.is_empty()) {
        let (end, base) = (head.end(), head.spec().base_offset);
        if !may_leave(end.next_index, base, end.next_offset) {
            break;
        }
        move_start(log, end.next_index, end.next_offset);
        log.heads.remove(0);
    }
}

/// Makes the log begin at this entry.
pub(super) fn move_start(log: &mut Log, index: RaftIndex, offset: Offset) {
    let term_before = log.term_of(index.previous());
    log.start = LogStart {
        index,
        offset,
        term_before,
    };
    let kept = log
        .terms
        .partition_point(|(first, _)| *first <= index)
        .saturating_sub(1);
    log.terms.drain(..kept);
    if let Some((first, _)) = log.terms.first_mut() {
        *first = (*first).max(index);
    }
    if log.next_index == index {
        log.terms.clear();
    }
    if let Some(damage) = &mut log.damage {
        damage.missing.retain(|hole| hole.to > index);
    }
    log.shared.forget_damage(|range| range.missing.to <= index);
}
