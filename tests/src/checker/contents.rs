//! What the log holds.

use std::collections::{BTreeSet, HashMap};

use highwater_proto::Offset;

use super::evidence::Evidence;
use super::placement::{Placement, Span};
use super::{FinalLog, Rule, Violation};
use crate::history::{Moment, ReadRecord, SendBatch, SendOutcome};
use crate::stamp::Stamp;

/// Checks what the log holds.
pub(super) fn check(evidence: &Evidence<'_>, violations: &mut Vec<Violation>) {
    every_record_was_sent(evidence, violations);
    offsets_keep_their_records(evidence, violations);
    reads_agree_with_acks(evidence, violations);
    records_are_stored_once_unless_refused(evidence, violations);
    producer_sequences_are_unique(evidence, violations);
    acks_do_not_overlap(evidence, violations);
    batches_are_whole(evidence, violations);
    if let Some(last) = evidence.last {
        final_log_is_dense(evidence, last, violations);
        final_log_holds_what_was_acked(evidence, last, violations);
        final_log_holds_what_was_read(evidence, last, violations);
    }
}

/// No record is made up, damaged, from another partition, or older than its own sending.
fn every_record_was_sent(evidence: &Evidence<'_>, violations: &mut Vec<Violation>) {
    let mut sent: HashMap<Stamp, Moment> = HashMap::new();
    for send in &evidence.sends {
        sent.extend(send.stamps().map(|stamp| (stamp, send.invoked)));
    }
    let mut fail = |detail| violations.push(evidence.violation(Rule::OnlyWhatWasSent, detail));
    for record in evidence.sighted() {
        let offset = record.offset;
        match record.stamp {
            Err(forgery) => fail(format!("offset {offset}: {}", forgery.0)),
            Ok(stamp) if stamp.place != evidence.place => {
                fail(format!(
                    "offset {offset}: {stamp:?} was sent to {}",
                    stamp.place
                ));
            }
            Ok(stamp) if !sent.contains_key(&stamp) => {
                fail(format!("offset {offset}: nobody sent {stamp:?}"));
            }
            Ok(_) => {}
        }
    }
    for (read, answered, page) in evidence.pages() {
        for record in &page.records {
            if let Ok(stamp) = record.stamp
                && sent.get(&stamp).is_some_and(|invoked| *invoked > answered)
            {
                fail(format!(
                    "reader {} got {stamp:?} at offset {} before it was sent",
                    read.reader, record.offset
                ));
            }
        }
    }
}

/// An offset holds one record for ever.
fn offsets_keep_their_records(evidence: &Evidence<'_>, violations: &mut Vec<Violation>) {
    let mut held: HashMap<Offset, Stamp> = HashMap::new();
    for record in evidence.sighted() {
        let Ok(stamp) = record.stamp else { continue };
        let before = *held.entry(record.offset).or_insert(stamp);
        if before != stamp {
            violations.push(evidence.violation(
                Rule::ReadIsKept,
                format!("offset {} held {before:?}, then {stamp:?}", record.offset),
            ));
        }
    }
}

/// A read of an acknowledged offset returns the acknowledged record, even if it expired later.
fn reads_agree_with_acks(evidence: &Evidence<'_>, violations: &mut Vec<Violation>) {
    let acked: HashMap<_, _> = acked_records(evidence).into_iter().collect();
    for (read, _, page) in evidence.pages() {
        for record in &page.records {
            if let Ok(stamp) = record.stamp
                && let Some(expected) = acked.get(&record.offset)
                && *expected != stamp
            {
                violations.push(evidence.violation(
                    Rule::AckedIsKept,
                    format!(
                        "{expected:?} was acknowledged at offset {}, where reader {} got {stamp:?}",
                        record.offset, read.reader
                    ),
                ));
            }
        }
    }
}

/// A broker that loses a record can acknowledge another at its offset, so an offset may come twice.
fn acked_records(evidence: &Evidence<'_>) -> Vec<(Offset, Stamp)> {
    let mut acked = Vec::new();
    for send in &evidence.sends {
        if let Some((_, base_offset)) = send.acked() {
            acked.extend((base_offset.0..).map(Offset).zip(send.stamps()));
        }
    }
    acked
}

/// The offsets at which each record was seen.
type Sightings = HashMap<Stamp, BTreeSet<Offset>>;

fn sightings(records: &mut dyn Iterator<Item = &ReadRecord>) -> Sightings {
    let mut sightings = Sightings::new();
    for record in records {
        if let Ok(stamp) = record.stamp {
            sightings.entry(stamp).or_default().insert(record.offset);
        }
    }
    sightings
}

/// Where the records of a batch were seen, and a violation for each second copy of a record.
fn place(send: &SendBatch, sightings: &Sightings) -> (Placement, Vec<Violation>) {
    let mut placement = Placement::default();
    let mut copies = Vec::new();
    for (stamp, index) in send.stamps().zip(0..) {
        for offset in sightings.get(&stamp).into_iter().flatten() {
            let span = Span {
                index,
                offset: offset.0,
                count: 1,
            };
            copies.extend(placement.add(span).err());
        }
    }
    (placement, copies)
}

/// A record is at one offset only, and at none if it was refused for certain.
fn records_are_stored_once_unless_refused(
    evidence: &Evidence<'_>,
    violations: &mut Vec<Violation>,
) {
    let sightings = sightings(&mut evidence.sighted());
    for send in &evidence.sends {
        let (placement, mut broken) = place(send, &sightings);
        if let Some((_, SendOutcome::Refused { reason })) = &send.outcome
            && let Err(violation) = placement.check_refused()
        {
            broken.push(violation.of(&format!("refused with {reason}")));
        }
        violations.extend(broken.into_iter().map(|it| evidence.of_batch(send, it)));
    }
}

/// Each producer id, epoch and sequence stands at one offset only.
fn producer_sequences_are_unique(evidence: &Evidence<'_>, violations: &mut Vec<Violation>) {
    let mut offsets: HashMap<(i64, i16, i32), Offset> = HashMap::new();
    for record in evidence.sighted() {
        let Some(producer) = record.producer else {
            continue;
        };
        let first = *offsets.entry(producer).or_insert(record.offset);
        if first != record.offset {
            let (id, epoch, sequence) = producer;
            violations.push(evidence.violation(
                Rule::StoredOnce,
                format!(
                    "sequence {sequence} of producer {id} epoch {epoch} is at offset {first} and \
                     at offset {}",
                    record.offset
                ),
            ));
        }
    }
}

/// No offset was given to two batches.
fn acks_do_not_overlap(evidence: &Evidence<'_>, violations: &mut Vec<Violation>) {
    let mut acked: Vec<_> = evidence
        .sends
        .iter()
        .filter_map(|send| Some((send.acked()?.1.0, *send)))
        .collect();
    acked.sort_by_key(|(base_offset, _)| *base_offset);
    for pair in acked.windows(2) {
        let ((base, first), (next, second)) = (pair[0], pair[1]);
        if next < base + first.record_count() {
            violations.push(evidence.violation(
                Rule::OffsetIsUnique,
                format!(
                    "offset {next} was given to {} and to {}",
                    first.name(),
                    second.name()
                ),
            ));
        }
    }
}

/// Where a record of a batch stands, all of it stands, in one piece.
fn batches_are_whole(evidence: &Evidence<'_>, violations: &mut Vec<Violation>) {
    let log_start = evidence.last.map_or(Offset(0), |last| last.log_start);
    for send in &evidence.sends {
        let Some(base_offset) = evidence.position(send) else {
            continue;
        };
        for (stamp, expected) in send.stamps().zip(base_offset.0..) {
            match evidence.seen.get(&stamp) {
                Some(offset) if offset.0 != expected => {
                    violations.push(evidence.violation(
                        Rule::BatchIsWhole,
                        format!(
                            "{} begins at offset {base_offset}, but {stamp:?} is at {offset}",
                            send.name()
                        ),
                    ));
                }
                // An unread batch may have expired. The check of the final log covers acknowledged
                // batches.
                None if evidence.last.is_some()
                    && expected >= log_start.0
                    && send.acked().is_none() =>
                {
                    violations.push(evidence.violation(
                        Rule::BatchIsWhole,
                        format!("of {} only a part is there: {stamp:?} is not", send.name()),
                    ));
                }
                _ => {}
            }
        }
    }
}

/// The final log has one record for each offset.
fn final_log_is_dense(evidence: &Evidence<'_>, last: &FinalLog, violations: &mut Vec<Violation>) {
    let mut fail = |detail| violations.push(evidence.violation(Rule::Dense, detail));
    let mut expected = evidence.losses.next_used(last.log_start.0);
    for record in &last.records {
        if record.offset.0 != expected {
            fail(format!(
                "offset {} follows where {expected} should",
                record.offset
            ));
        }
        expected = evidence.losses.next_used(record.offset.0 + 1);
    }
    if expected != last.high_watermark.0 {
        fail(format!(
            "the log ends before offset {expected}, its high watermark is {}",
            last.high_watermark
        ));
    }
}

/// The final log holds every acknowledged record that has not expired, at its offset.
fn final_log_holds_what_was_acked(
    evidence: &Evidence<'_>,
    last: &FinalLog,
    violations: &mut Vec<Violation>,
) {
    let sightings = sightings(&mut last.records.iter());
    for send in &evidence.sends {
        let Some((_, Offset(first))) = send.acked() else {
            continue;
        };
        let count = send.record_count();
        let expired = last.log_start.0.saturating_sub(first).min(count);
        let (placement, _) = place(send, &sightings);
        let checked = placement.check_acked(expired..count, Some((first, first + count - 1)));
        if let Err(violation) = checked {
            violations.push(evidence.of_batch(send, violation));
        }
    }
}

/// The final log holds every record that was read and has not expired, where it was read.
fn final_log_holds_what_was_read(
    evidence: &Evidence<'_>,
    last: &FinalLog,
    violations: &mut Vec<Violation>,
) {
    let records = last.records.iter();
    let held: HashMap<Offset, _> = records.map(|it| (it.offset, it.stamp)).collect();
    let mut read: Vec<_> = evidence.seen.iter().collect();
    read.sort_by_key(|(_, offset)| **offset);
    for (stamp, offset) in read {
        let found = held.get(offset);
        if *offset >= last.log_start && found != Some(&Ok(*stamp)) {
            let detail = format!("{stamp:?} was read at {offset}; at the end there is {found:?}");
            violations.push(evidence.violation(Rule::ReadIsKept, detail));
        }
    }
}
