mod eviction;
mod order;
mod skip;
mod transactions;

use std::collections::HashMap;

use highwater_proto::batch::{Limits as BatchLimits, ProducerStamp, validate};
use highwater_proto::{ProducerEpoch, ProducerId, REMEMBERED_BATCHES, Sequence};
use highwater_storage::Term;
use proptest::prelude::*;

use super::*;
use crate::testing::{batch, config, produce, stamp};
use crate::{NoRoom, ProducerBudget, ProducerCount, ProducerLimit};

const LIMITS: Limits = Limits {
    producer_expiration_ms: 1_000,
    producer_expiration_min_ms: 100,
    max_aborted: 3,
};
const NOW: Timestamp = Timestamp(1_000_000);

/// A leader with its log: what is committed comes first, what is proposed after it.
struct Leader {
    machine: PartitionMachine,
    log: Vec<CommittedEntry>,
    applied: usize,
    config: TopicConfig,
    limits: ProducerLimits,
    now: Timestamp,
}

impl Leader {
    fn new() -> Self {
        Self {
            machine: PartitionMachine::new(&[], LIMITS).unwrap(),
            log: Vec::new(),
            applied: 0,
            config: config(),
            limits: ProducerBudget::new(3, usize::MAX).limits(),
            now: NOW,
        }
    }

    fn next_index(&self) -> RaftIndex {
        RaftIndex(self.log.len() as u64 + 1)
    }

    /// Decides, and proposes what was decided.
    fn handle(&mut self, command: Command) -> Result<Decision<Response>, Error> {
        let decision = self
            .machine
            .decide(&self.config, &self.limits, command, self.now)?;
        if let Decision::Propose { entries, .. } = &decision {
            for entry in entries {
                let index = self.next_index();
                let base_offset = self.machine.log_end();
                self.machine.proposed(index, entry);
                self.log.push(CommittedEntry {
                    index,
                    term: Term(1),
                    kind: entry.kind,
                    base_offset,
                    data: entry.data.clone(),
                });
            }
        }
        Ok(decision)
    }

    fn expire_producers(&mut self) -> Decision<Response> {
        let trusted = self.now;
        self.handle(Command::ExpireProducers { trusted }).unwrap()
    }

    fn note_time(&mut self) -> Decision<Response> {
        let trusted = self.now;
        self.handle(Command::NoteTime { trusted }).unwrap()
    }

    /// Commits up to `entries` of what is proposed.
    fn commit(&mut self, entries: usize) {
        let upto = self.log.len().min(self.applied.saturating_add(entries));
        for entry in &self.log[self.applied..upto] {
            self.machine.apply(entry).unwrap();
        }
        self.applied = upto;
    }

    fn commit_all(&mut self) {
        self.commit(usize::MAX);
    }

    /// Another leader comes that has `kept` of the proposals, and they are then committed.
    fn change_leader(&mut self, kept: usize) {
        self.machine.retract(RaftIndex(self.applied as u64 + 1));
        self.log.truncate(self.applied.saturating_add(kept));
        self.commit_all();
        assert!(self.machine.pending.is_empty());
    }

    /// Handles a command that must be proposed or answered, and says with which offset.
    fn offset_of(&mut self, command: Command) -> (u64, Option<RaftIndex>) {
        match self.handle(command).unwrap() {
            Decision::Propose {
                response: Response::Produced { base_offset, .. },
                ..
            } => (base_offset.0, None),
            Decision::Answer {
                response: Response::Produced { base_offset, .. },
                after,
            } => (base_offset.0, Some(after.unwrap_or_default())),
            other => panic!("not produced: {other:?}"),
        }
    }

    fn refusal_of(&mut self, command: Command) -> Error {
        let before = self.log.len();
        let error = self.handle(command).unwrap_err();
        assert_eq!(self.log.len(), before);
        error
    }
}

fn kind_of(batch: &[u8]) -> EntryKind {
    EntryKind::Batch((&BatchHeader::parse(batch).unwrap()).into())
}

#[test]
fn offsets_follow_one_another_over_applied_and_proposed_batches() {
    let mut leader = Leader::new();
    assert_eq!(leader.offset_of(produce(None, 3)), (0, None));
    leader.commit_all();
    assert_eq!(leader.offset_of(produce(None, 2)), (3, None));
    assert_eq!(leader.offset_of(produce(None, 1)), (5, None));
    assert_eq!(leader.machine.state().next_offset, Offset(3));
    leader.change_leader(1);
    assert_eq!(leader.machine.state().next_offset, Offset(5));
    assert_eq!(leader.offset_of(produce(None, 1)), (5, None));
}

#[test]
fn a_repeated_batch_answers_its_first_offset() {
    let mut leader = Leader::new();
    leader.offset_of(produce(None, 7));
    assert_eq!(leader.offset_of(produce(stamp(1, 0, 0), 2)), (7, None));
    let joined = leader.offset_of(produce(stamp(1, 0, 0), 2));
    assert_eq!(
        joined,
        (7, Some(RaftIndex(2))),
        "the pending one's waiter is joined"
    );
    leader.commit_all();
    let at_once = leader.offset_of(produce(stamp(1, 0, 0), 2));
    assert_eq!(at_once, (7, Some(RaftIndex(0))));
    assert_eq!(leader.log.len(), 2);
}

#[test]
fn a_seeded_replica_that_leads_answers_a_repeated_batch_with_its_first_offset() {
    let mut leader = Leader::new();
    leader.offset_of(produce(None, 7));
    leader.offset_of(produce(stamp(1, 0, 0), 2));
    leader.commit_all();
    let mut seeded = Leader::new();
    seeded.offset_of(produce(None, 7));
    seeded.commit_all();
    seeded.machine.restore(&leader.machine.snapshot()).unwrap();
    assert_eq!(seeded.machine.state(), leader.machine.state());
    let repeated = seeded.offset_of(produce(stamp(1, 0, 0), 2));
    assert_eq!(repeated, (7, Some(RaftIndex(0))));
    assert_eq!(seeded.offset_of(produce(stamp(1, 0, 2), 1)), (9, None));
}

#[test]
fn a_state_that_takes_something_back_is_not_restored() {
    let mut leader = Leader::new();
    let empty = leader.machine.snapshot();
    leader.offset_of(produce(None, 10));
    leader.commit_all();
    let untrimmed = leader.machine.snapshot();
    let to = TrimTo::HighWatermark;
    leader.handle(Command::Trim { to }).unwrap();
    leader.commit_all();
    let before = leader.machine.state().clone();
    for earlier in [&empty[..], &untrimmed, b"no snapshot"] {
        leader.machine.restore(earlier).unwrap_err();
        assert_eq!(*leader.machine.state(), before);
    }
}

#[test]
fn a_batch_that_was_taken_back_is_appended_again() {
    let mut leader = Leader::new();
    leader.offset_of(produce(stamp(1, 0, 0), 2));
    leader.commit_all();
    leader.offset_of(produce(stamp(1, 0, 2), 2));
    leader.offset_of(produce(stamp(1, 0, 4), 2));
    leader.change_leader(0);
    assert!(matches!(
        leader.refusal_of(produce(stamp(1, 0, 4), 2)),
        Error::OutOfOrderSequence {
            expected: Sequence(2),
            found: Sequence(4),
            ..
        }
    ));
    assert_eq!(leader.offset_of(produce(stamp(1, 0, 2), 2)), (2, None));
}

#[test]
fn a_dropped_proposal_takes_only_what_follows_it_along() {
    let mut leader = Leader::new();
    leader.offset_of(produce(stamp(1, 0, 0), 1));
    leader.offset_of(produce(stamp(1, 0, 1), 1));
    leader.machine.retract(RaftIndex(2));
    leader.log.truncate(1);
    assert_eq!(
        leader.offset_of(produce(stamp(1, 0, 0), 1)),
        (0, Some(RaftIndex(1)))
    );
    assert_eq!(leader.offset_of(produce(stamp(1, 0, 1), 1)), (1, None));
}

#[test]
fn a_batch_no_longer_remembered_is_known_to_be_stored_without_its_offset() {
    let mut leader = Leader::new();
    for number in 0..=i32::try_from(REMEMBERED_BATCHES).unwrap() {
        leader.offset_of(produce(stamp(1, 0, number), 1));
    }
    leader.commit_all();
    assert_eq!(leader.offset_of(produce(stamp(1, 0, 1), 1)).0, 1);
    assert_eq!(
        leader.refusal_of(produce(stamp(1, 0, 0), 1)),
        Error::DuplicateSequence {
            producer_id: ProducerId(1),
            sequence: Sequence(0)
        }
    );
}

#[test]
fn a_batch_of_an_older_epoch_is_not_the_one_that_is_repeated() {
    let mut leader = Leader::new();
    leader.offset_of(produce(stamp(1, 0, 0), 1));
    leader.offset_of(produce(stamp(1, 1, 0), 2));
    for round in ["pending", "applied"] {
        let error = leader.refusal_of(produce(stamp(1, 1, 0), 1));
        assert!(
            matches!(error, Error::DuplicateSequence { .. }),
            "{round}: {error}"
        );
        leader.commit_all();
    }
}

#[test]
fn gaps_stale_epochs_and_strangers_are_refused() {
    let mut leader = Leader::new();
    leader.offset_of(produce(stamp(1, 1, 0), 3));
    for round in ["pending", "applied"] {
        assert!(
            matches!(
                leader.refusal_of(produce(stamp(1, 1, 4), 1)),
                Error::OutOfOrderSequence {
                    expected: Sequence(3),
                    found: Sequence(4),
                    ..
                }
            ),
            "{round}"
        );
        assert!(matches!(
            leader.refusal_of(produce(stamp(1, 2, 3), 1)),
            Error::OutOfOrderSequence {
                expected: Sequence(0),
                ..
            }
        ));
        assert_eq!(
            leader.refusal_of(produce(stamp(1, 0, 3), 1)),
            Error::InvalidProducerEpoch {
                producer_id: ProducerId(1),
                found: ProducerEpoch(0),
                current: ProducerEpoch(1),
            }
        );
        assert_eq!(
            leader.refusal_of(produce(stamp(2, 0, 1), 1)),
            Error::UnknownProducerId {
                producer_id: ProducerId(2),
                sequence: Sequence(1)
            }
        );
        leader.commit_all();
    }
    assert_eq!(leader.offset_of(produce(stamp(1, 2, 0), 1)), (3, None));
}

#[test]
fn a_table_of_writing_producers_is_full_and_a_crowded_one_expires_sooner() {
    let mut leader = Leader::new();
    leader.offset_of(produce(stamp(1, 0, 0), 1));
    leader.offset_of(produce(stamp(2, 0, 0), 1));
    leader.offset_of(produce(stamp(3, 0, 0), 1));
    let full = Error::TooManyProducers(NoRoom {
        remembered: ProducerLimit::Own(3),
        evicted: None,
    });
    assert_eq!(leader.refusal_of(produce(stamp(4, 0, 0), 1)), full);
    leader.commit_all();
    assert_eq!(
        leader.offset_of(produce(stamp(3, 0, 1), 1)),
        (3, None),
        "known ones go on"
    );
    leader.commit_all();

    // The table is crowded: the shorter expiry is in force.
    leader.expire_producers();
    leader.commit_all();
    leader.now = Timestamp(NOW.0 + 100);
    leader.offset_of(produce(stamp(3, 0, 2), 1));
    let decision = leader.expire_producers();
    assert!(matches!(
        decision,
        Decision::Propose {
            response: Response::ProducersExpired { count: 2 },
            ..
        }
    ));
    assert_eq!(
        leader.offset_of(produce(stamp(1, 0, 0), 1)),
        (5, None),
        "forgotten already"
    );
    leader.commit_all();
    assert!(leader.machine.state().producers.contains(ProducerId(3)));
    assert!(!leader.machine.state().producers.contains(ProducerId(2)));
}

#[test]
fn an_idle_partition_notes_the_time_once() {
    let mut leader = Leader::new();
    leader.offset_of(produce(stamp(1, 0, 0), 1));
    leader.commit_all();
    leader.expire_producers();
    leader.commit_all();
    let entries = leader.log.len();
    leader.now = Timestamp(NOW.0 + 500);
    leader.expire_producers();
    assert_eq!(leader.log.len(), entries);
}

#[test]
fn a_trim_moves_the_log_start_forward_only_and_not_beyond_what_is_committed() {
    let trim = |offset| Command::Trim {
        to: TrimTo::Offset(Offset(offset)),
    };
    let answer = |log_start, after| {
        let response = Response::Trimmed {
            log_start: Offset(log_start),
        };
        Ok(Decision::Answer { response, after })
    };
    let mut leader = Leader::new();
    leader.offset_of(produce(None, 10));
    assert!(matches!(
        leader.refusal_of(trim(1)),
        Error::OffsetOutOfRange { .. }
    ));
    leader.commit_all();
    leader.handle(trim(6)).unwrap();
    assert_eq!(leader.handle(trim(0)), answer(0, None));
    assert_eq!(leader.handle(trim(4)), answer(6, Some(RaftIndex(2))));
    leader.commit_all();
    assert_eq!(leader.machine.state().log_start, Offset(6));
    assert_eq!(leader.handle(trim(4)), answer(6, None));
    leader
        .handle(Command::Trim {
            to: TrimTo::HighWatermark,
        })
        .unwrap();
    leader.commit_all();
    assert_eq!(leader.machine.state().log_start, Offset(10));
    assert!(matches!(
        leader.refusal_of(trim(11)),
        Error::OffsetOutOfRange { .. }
    ));
}

#[test]
fn size_and_timestamps_are_held_against_the_configuration() {
    let mut leader = Leader::new();
    let (bytes, _) = batch(None, 1, 0);
    leader.config.max_message_bytes = bytes.len() as u64;
    leader.config.timestamp_after_max_ms = 500;
    leader.config.timestamp_before_max_ms = 300;
    let dated = |timestamp_ms, count| {
        let (batch, header) = batch(stamp(1, 0, 0), count, timestamp_ms);
        Command::Produce {
            batch,
            header,
            first_sequence: crate::FirstSequence::Zero,
            transaction: None,
        }
    };
    let too_large = leader.refusal_of(dated(NOW.0, 2));
    assert!(matches!(too_large, Error::MessageTooLarge { .. }));
    for (timestamp_ms, name) in [
        (NOW.0 + 501, "message.timestamp.after.max.ms"),
        (i64::MAX, "message.timestamp.after.max.ms"),
        (NOW.0 - 301, "message.timestamp.before.max.ms"),
        (i64::MIN, "message.timestamp.before.max.ms"),
    ] {
        let error = leader.refusal_of(dated(timestamp_ms, 1));
        assert!(
            matches!(error, Error::InvalidTimestamp { limit_name, .. } if limit_name == name),
            "{timestamp_ms}: {error}"
        );
    }
    for timestamp_ms in [NOW.0 + 500, NOW.0 - 300, -1] {
        let decision =
            leader
                .machine
                .decide(&leader.config, &leader.limits, dated(timestamp_ms, 1), NOW);
        assert!(
            matches!(decision, Ok(Decision::Propose { .. })),
            "{timestamp_ms}"
        );
    }
    leader.handle(dated(NOW.0, 1)).unwrap();
    leader.now = Timestamp(NOW.0 + 10_000);
    leader.config.max_message_bytes = 1;
    let repeated = leader.offset_of(dated(NOW.0, 1));
    assert_eq!(
        repeated,
        (0, Some(RaftIndex(1))),
        "what is stored stays acknowledged"
    );
}

#[test]
fn the_leader_dates_the_batch_where_the_topic_says_so() {
    let mut leader = Leader::new();
    leader.config.timestamp_type = TimestampType::LogAppendTime;
    leader.config.timestamp_after_max_ms = 0;
    let command = |producer| {
        let (batch, header) = batch(producer, 2, i64::MAX);
        Command::Produce {
            batch,
            header,
            first_sequence: crate::FirstSequence::Zero,
            transaction: None,
        }
    };
    leader.handle(command(stamp(1, 0, 0))).unwrap();
    let entry = leader.log[0].clone();
    assert_eq!(entry.kind, kind_of(&entry.data));
    let header = BatchHeader::parse(&entry.data).unwrap();
    assert_eq!(header.timestamp_type, TimestampType::LogAppendTime);
    assert_eq!(header.max_timestamp_ms, NOW.0);
    let (original, _) = batch(stamp(1, 0, 0), 2, i64::MAX);
    validate(&original, &BatchLimits::default()).unwrap();
    assert_ne!(original, entry.data);

    leader.now = Timestamp(NOW.0 + 5);
    for _ in ["pending", "applied"] {
        let decision = leader.handle(command(stamp(1, 0, 0))).unwrap();
        let Decision::Answer {
            response: Response::Produced {
                log_append_time, ..
            },
            ..
        } = decision
        else {
            panic!("not a duplicate: {decision:?}");
        };
        assert_eq!(log_append_time, Some(NOW));
        leader.commit_all();
    }
}

#[test]
fn a_batch_of_which_records_were_taken_out_takes_the_offsets_and_the_sequence_it_was_sent_with() {
    let (sent, header) = batch(stamp(1, 0, 0), 2, 0);
    let mut compacted = sent.to_vec();
    let last_offset_delta = 6_i32;
    compacted[23..27].copy_from_slice(&last_offset_delta.to_be_bytes());
    highwater_proto::batch::set_producer(&mut compacted, header.producer).unwrap();
    let mut leader = Leader::new();
    let entry = CommittedEntry {
        index: RaftIndex(1),
        term: Term(1),
        kind: kind_of(&compacted),
        base_offset: Offset(0),
        data: compacted.into(),
    };
    leader.machine.apply(&entry).unwrap();
    assert_eq!(leader.machine.state().next_offset, Offset(7));
    let progress = leader.machine.state().producers.progress(ProducerId(1));
    assert_eq!(progress.unwrap().next, Sequence(7));
}

#[test]
fn an_invalid_entry_changes_nothing() {
    let mut leader = Leader::new();
    leader.offset_of(produce(stamp(1, 1, 0), 2));
    leader.commit_all();
    let valid = leader.log[0].clone();
    let at = |base_offset, kind, data| CommittedEntry {
        index: RaftIndex(2),
        base_offset: Offset(base_offset),
        kind,
        data,
        ..valid.clone()
    };
    let events = |version: u8, inner: Vec<u8>| {
        let mut data = vec![0x08, version];
        data.extend(inner);
        Bytes::from(data)
    };
    let log_start = |offset| {
        Events {
            log_start: Some(Offset(offset)),
            ..Events::default()
        }
        .encode()
    };
    let (next, _) = batch(None, 1, 0);
    let before = leader.machine.state().clone();
    for entry in [
        at(3, kind_of(&next), next.clone()),
        at(1, kind_of(&next), next.clone()),
        at(2, EntryKind::Events, events(2, vec![])),
        at(2, EntryKind::Events, Bytes::new()),
        // An event of kind 15, which no version knows yet.
        at(
            2,
            EntryKind::Events,
            events(1, vec![0x12, 0x02, 0x7a, 0x00]),
        ),
        at(2, EntryKind::Events, Bytes::from_static(&[0xff])),
        at(2, EntryKind::Events, log_start(3)),
    ] {
        let error = leader.machine.apply(&entry).unwrap_err();
        assert_eq!(error.index, RaftIndex(2));
        assert_eq!(leader.machine.state(), &before, "{error}");
    }
    leader
        .machine
        .apply(&at(2, EntryKind::Events, log_start(2)))
        .unwrap();
    let back = at(2, EntryKind::Events, log_start(1));
    leader.machine.apply(&back).unwrap_err();
}

#[test]
fn producers_go_on_behind_a_hole_whose_loss_was_accepted() {
    let mut leader = Leader::new();
    leader.offset_of(produce(stamp(1, 1, 0), 2));
    leader.offset_of(produce(stamp(1, 1, 2), 2));
    leader.offset_of(produce(stamp(1, 1, 4), 2));
    let machine = &mut leader.machine;
    machine.retract(RaftIndex(1));
    machine.apply(&leader.log[0]).unwrap();
    machine.apply_lost(RaftIndex(2), Offset(3), 2).unwrap_err();
    machine.apply_lost(RaftIndex(2), Offset(2), 2).unwrap();
    machine.apply(&leader.log[2]).unwrap();
    leader.applied = 3;
    assert_eq!(leader.machine.state().next_offset, Offset(6));
    assert_eq!(leader.offset_of(produce(stamp(1, 1, 4), 2)).0, 4);
    assert_eq!(leader.offset_of(produce(stamp(1, 1, 6), 1)), (6, None));
    let lost = leader.refusal_of(produce(stamp(1, 1, 2), 2));
    assert!(
        matches!(lost, Error::OutOfOrderSequence { .. }),
        "it is not called stored: {lost}"
    );
}

#[test]
fn a_snapshot_of_another_version_is_refused() {
    let mut snapshot = Leader::new().machine.snapshot().to_vec();
    assert_eq!(snapshot[..2], [0x08, 4]);
    snapshot[1] = 5;
    let error = PartitionMachine::new(&snapshot, LIMITS).err().unwrap();
    assert!(error.to_string().contains("version 5"), "{error}");
}

#[test]
fn events_and_snapshot_have_their_bytes() {
    let events = Events {
        erasure_checked: None,
        queue: None,
        cleaning: None,
        log_start: Some(Offset(5)),
        expired: vec![ProducerId(3)],
        are_evicted: false,
        marker: None,
        announced: None,
        noted: Some(Timestamp(9)),
        recorded: None,
    };
    #[rustfmt::skip]
    assert_eq!(events.encode()[..], [
        0x08, 1,                            // version
        0x12, 4, 0x0a, 2, 0x08, 5,          // log start set
        0x12, 5, 0x12, 3, 0x0a, 1, 3,       // producers expired
        0x12, 4, 0x1a, 2, 0x08, 9,          // time noted
    ]);
    let mut leader = Leader::new();
    leader.offset_of(produce(stamp(300, 1, 0), 2));
    leader.commit_all();
    #[rustfmt::skip]
    assert_eq!(leader.machine.snapshot()[..], [
        0x08, 4,                            // version
        0x10, 2,                            // next offset
        0x22, 11,                           // producer
            0x08, 0xac, 2,                  //   id
            0x10, 1,                        //   epoch
            0x18, 2,                        //   records
            0x2a, 2, 0x10, 2,               //   batch: 2 records, sequence 0, offset 0
        0x2a, 0,                            // no marks of time
    ]);
}

#[test]
fn marks_of_time_have_their_bytes() {
    let mut leader = Leader::new();
    leader.offset_of(produce(None, 2));
    leader.now = Timestamp(300);
    leader.note_time();
    leader.commit_all();
    #[rustfmt::skip]
    assert_eq!(leader.machine.snapshot()[..], [
        0x08, 4,                            // version
        0x10, 2,                            // next offset
        0x2a, 7,                            // marks of time; all records are dated
            0x12, 5,                        //   mark
                0x08, 2,                    //     next offset
                0x10, 0xac, 2,              //     time
    ]);
}

#[test]
fn the_age_of_records_is_the_same_on_every_replica_and_after_a_restart() {
    let mut leader = Leader::new();
    leader.offset_of(produce(None, 5));
    leader.note_time();
    leader.offset_of(produce(None, 5));
    leader.commit_all();
    leader.now = Timestamp(NOW.0 + 100);
    leader.note_time();
    leader.commit_all();
    let mut follower = PartitionMachine::new(&[], LIMITS).unwrap();
    for entry in &leader.log {
        follower.apply(entry).unwrap();
    }
    let restarted = PartitionMachine::new(&follower.snapshot(), LIMITS).unwrap();
    for machine in [&leader.machine, &follower, &restarted] {
        let appended_by = |end| machine.state().marks.appended_by(Offset(end));
        assert_eq!(appended_by(5), Some(NOW));
        assert_eq!(appended_by(10), Some(Timestamp(NOW.0 + 100)));
    }
}

#[test]
fn the_time_is_noted_once_for_the_same_records_and_never_goes_back() {
    let mut leader = Leader::new();
    leader.note_time();
    assert!(leader.log.is_empty(), "there are no records");
    leader.offset_of(produce(None, 1));
    leader.commit_all();
    for _ in 0..3 {
        leader.note_time();
        leader.commit_all();
        assert_eq!(leader.log.len(), 2);
    }
    leader.offset_of(produce(None, 1));
    leader.now = Timestamp(NOW.0 - 500);
    leader.note_time();
    let events = decode_events(&leader.log.last().unwrap().data).unwrap();
    assert_eq!(events.noted, Some(NOW));
}

#[test]
fn a_clock_that_was_set_since_it_was_trusted_notes_and_expires_nothing() {
    let mut leader = Leader::new();
    leader.offset_of(produce(stamp(1, 0, 0), 1));
    leader.commit_all();
    leader.expire_producers();
    leader.offset_of(produce(None, 1));
    leader.commit_all();
    let entries = leader.log.len();
    let trusted = leader.now;
    for by_ms in [-1_000_000, 1_000_000] {
        leader.now = Timestamp(trusted.0 + by_ms);
        for command in [
            Command::NoteTime { trusted },
            Command::ExpireProducers { trusted },
        ] {
            let decision = leader.handle(command).unwrap();
            assert!(matches!(decision, Decision::Answer { .. }), "{decision:?}");
        }
    }
    assert_eq!(leader.log.len(), entries);
}

#[test]
fn records_of_a_program_that_kept_no_marks_are_undated() {
    let mut leader = Leader::new();
    leader.offset_of(produce(None, 5));
    leader.commit_all();
    // What another program writes lacks the last field.
    let snapshot = leader.machine.snapshot();
    let (old, new_field) = snapshot.split_at(snapshot.len() - 2);
    assert_eq!(new_field, [0x2a, 0]);
    leader.machine = PartitionMachine::new(old, LIMITS).unwrap();
    let marks = &leader.machine.state().marks;
    assert!(marks.is_undated(Offset(5)) && !marks.is_undated(Offset(6)));
    leader.note_time();
    assert_eq!(leader.log.len(), 1, "nothing is noted for them");
}

#[derive(Clone, Debug)]
enum Step {
    /// A producer's batch, `ahead` of where it should go on, or a repetition of an earlier one.
    Produce {
        id: i64,
        epoch: i16,
        ahead: i32,
        count: u32,
    },
    Plain {
        count: u32,
    },
    Trim {
        permille: u64,
    },
    Expire {
        after_ms: i64,
    },
    Commit {
        entries: usize,
    },
    Drop {
        proposals: usize,
    },
    ChangeLeader {
        kept: usize,
    },
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    let ahead = prop_oneof![8 => Just(0), 2 => -12..4_i32];
    prop_oneof![
        10 => (1..5_i64, 0..2_i16, ahead, 1..4_u32)
            .prop_map(|(id, epoch, ahead, count)| Step::Produce { id, epoch, ahead, count }),
        2 => (1..4_u32).prop_map(|count| Step::Plain { count }),
        1 => (0..1_100_u64).prop_map(|permille| Step::Trim { permille }),
        2 => (0..600_i64).prop_map(|after_ms| Step::Expire { after_ms }),
        6 => (1..6_usize).prop_map(|entries| Step::Commit { entries }),
        1 => (1..3_usize).prop_map(|proposals| Step::Drop { proposals }),
        1 => (0..4_usize).prop_map(|kept| Step::ChangeLeader { kept }),
        1 => Just(Step::Restart),
    ]
}

/// Runs a step; checks what a caller is told against the log.
fn run(leader: &mut Leader, step: Step) {
    match step {
        Step::Produce {
            id,
            epoch,
            ahead,
            count,
        } => {
            let at = stamp(id, epoch, 0).unwrap();
            let next = leader
                .machine
                .progress(&at)
                .filter(|known| known.epoch == at.epoch);
            let next = next.map_or(0, |known| known.next.0);
            let stamp = stamp(id, epoch, (next + ahead).max(0));
            if let Ok(Decision::Answer { response, .. }) = leader.handle(produce(stamp, count)) {
                let Response::Produced { base_offset, .. } = response else {
                    panic!("{response:?}");
                };
                let first = leader.log.iter().find(|entry| {
                    entry.kind != EntryKind::Events && entry.base_offset == base_offset
                });
                let header = BatchHeader::parse(&first.unwrap().data).unwrap();
                assert_eq!((header.producer, header.record_count), (stamp, count));
            }
        }
        Step::Plain { count } => drop(leader.offset_of(produce(None, count))),
        Step::Trim { permille } => {
            let offset = leader.machine.state().next_offset.0 * permille / 1_000;
            let _ = leader.handle(Command::Trim {
                to: TrimTo::Offset(Offset(offset)),
            });
        }
        Step::Expire { after_ms } => {
            leader.now = Timestamp(leader.now.0 + after_ms);
            leader.expire_producers();
            leader.note_time();
        }
        Step::Commit { entries } => leader.commit(entries),
        Step::Drop { proposals } => {
            let kept = leader
                .log
                .len()
                .saturating_sub(proposals)
                .max(leader.applied);
            leader.machine.retract(RaftIndex(kept as u64 + 1));
            leader.log.truncate(kept);
        }
        Step::ChangeLeader { kept } => leader.change_leader(kept),
        Step::Restart => {
            let snapshot = leader.machine.snapshot();
            leader.machine = PartitionMachine::new(&snapshot, LIMITS).unwrap();
            assert_eq!(leader.machine.snapshot(), snapshot);
            leader.change_leader(usize::MAX);
        }
    }
}

/// Between two expiries, each sequence of an epoch stands in the log once, and they stand in order.
fn assert_stored_once_and_in_order(log: &[CommittedEntry]) {
    let mut next: HashMap<(ProducerId, ProducerEpoch), Sequence> = HashMap::new();
    let mut offset = Offset(0);
    for entry in log {
        assert_eq!(entry.base_offset, offset, "offsets are dense");
        offset = offset.plus(entry.kind.offset_count());
        match entry.kind {
            EntryKind::Lost { .. } => {}
            EntryKind::Events => {
                // An evicted producer goes on where it was.
                let events = decode_events(&entry.data).unwrap();
                next.retain(|(id, _), _| events.are_evicted || !events.expired.contains(id));
            }
            EntryKind::Batch(_) => {
                let header = BatchHeader::parse(&entry.data).unwrap();
                let Some(ProducerStamp {
                    id,
                    epoch,
                    sequence,
                }) = header.producer
                else {
                    continue;
                };
                let expected = next.entry((id, epoch)).or_default();
                assert_eq!(sequence, *expected, "producer {id}, epoch {epoch}");
                *expected = sequence.plus(header.record_count);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn live_state_equals_replayed_state(
        steps in proptest::collection::vec(step(), 1..120),
        cut in 0..100_usize,
    ) {
        let mut leader = Leader::new();
        for step in steps {
            run(&mut leader, step);
        }
        leader.commit_all();
        assert_stored_once_and_in_order(&leader.log);
        prop_assert!(leader.machine.pending.is_empty());

        let cut = leader.log.len() * cut / 100;
        let mut replayed = PartitionMachine::new(&[], LIMITS).unwrap();
        let mut restored = None;
        for (number, entry) in leader.log.iter().enumerate() {
            if number == cut {
                restored = Some(PartitionMachine::new(&replayed.snapshot(), LIMITS).unwrap());
            }
            replayed.apply(entry).unwrap();
            if let Some(restored) = &mut restored {
                restored.apply(entry).unwrap();
            }
        }
        prop_assert_eq!(replayed.state(), leader.machine.state());
        prop_assert_eq!(replayed.snapshot(), leader.machine.snapshot());
        if let Some(restored) = restored {
            prop_assert_eq!(restored.state(), leader.machine.state());
        }
    }

    #[test]
    fn no_bytes_make_apply_panic(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
        let mut machine = PartitionMachine::new(&[], LIMITS).unwrap();
        let _ = PartitionMachine::new(&bytes, LIMITS);
        let _ = machine.apply(&CommittedEntry {
            index: RaftIndex(1),
            term: Term(1),
            kind: EntryKind::Events,
            base_offset: Offset(0),
            data: bytes.into(),
        });
    }
}
