//! What a leader does with the queues of a partition, whatever their state is; and the entries of
//! seeds with queues.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_consensus::machine::Timestamp;
use highwater_partition::queue::{
    Acknowledgement, Deadlines, Demand, Draft, Holder, Moment, Offer, Offered, Queue, Run, Take,
    Verdict,
};
use highwater_partition::{Command, PartitionMachine, ProducerBudget};
use highwater_proto::batch::{Compression, Headers, Record};
use highwater_proto::internal::v1::partition_event::Event;
use highwater_proto::internal::v1::{self as wire, queue_run};
use highwater_proto::queue::{Action, Control, Start};
use highwater_storage::Offset;
use highwater_topic::{ShareConfig, TopicConfig};

use super::Replicated;
use super::commands::{event, proposed};
use crate::batch::sample;

/// The queues that are worked on, which bounds the time of an input.
const MOST_QUEUES: usize = 3;
/// The most offers for one take.
const MOST_OFFERS: usize = 8;
pub(super) const NOW_MS: i64 = 1_000;

/// Makes a step of each queue for each verdict, with configs that change in between. Half of the
/// locks get no verdict, and end by their time.
pub(super) fn lead(machine: &mut PartitionMachine) {
    let plain = ShareConfig::default();
    let full = ShareConfig {
        dead_letter_topic: Some("dead".to_owned()),
        backoff_ms: Some(100),
        delay_ms: 100,
        orders_by_key: true,
        ..ShareConfig::default()
    };
    let steps = [
        (&full, Verdict::Renew),
        (&full, Verdict::Reject("bad".into())),
        (&full, Verdict::Release(Some(u64::MAX))),
        (&plain, Verdict::Renew),
        (&plain, Verdict::Reject("bad".into())),
        (&plain, Verdict::GiveBack),
        (&plain, Verdict::Accept),
    ];
    let queues = Arc::clone(&machine.state().queues);
    for (group, _) in queues.iter().take(MOST_QUEUES) {
        let mut deadlines = Deadlines::default();
        for (number, (config, verdict)) in (0..).zip(&steps) {
            let moment = Moment {
                end: machine.state().next_offset,
                now_ms: Some(NOW_MS),
                at: Duration::from_secs(number * 20),
                has_safe_defaults: true,
                max_entries: u64::MAX,
            };
            let work = |draft: &mut Draft<'_>, queue: &Queue| {
                post(draft, queue);
                for run in queue.unfinished().step_by(2) {
                    settle(draft, run, verdict);
                }
                draft.expire();
                take(draft, Holder::native("m"), config, moment.end);
            };
            step(machine, group, config, moment, &mut deadlines, work);
        }
    }
}

/// Describes a queue, lets `work` draft a step, and applies that. Returns whether there was one.
pub(super) fn step(
    machine: &mut PartitionMachine,
    group: &Arc<str>,
    config: &ShareConfig,
    moment: Moment,
    deadlines: &mut Deadlines,
    work: impl FnOnce(&mut Draft<'_>, &Queue),
) -> bool {
    let queues = Arc::clone(&machine.state().queues);
    let queue = queues.get(group).expect("no step drops a queue");
    let standing = (moment.end.0.saturating_sub(queue.next().0), moment.now_ms);
    let state = queues.describe(queue, config, standing, true, moment.max_entries);
    assert!(state.start_offset <= state.next_offset, "{state:?}");
    let supply = queues.supply(queue, config, moment.end, || moment.now_ms);
    assert!(supply.records <= u64::from(config.max_locks), "{supply:?}");
    let draft = Draft::new(&queues, group, config, moment, deadlines);
    let mut draft = draft.expect("the partition has the queue");
    work(&mut draft, queue);
    let Some(step) = draft.finish() else {
        return false;
    };
    let (grant, command) = (step.grant(), Command::StepQueue(Box::new(step)));
    let (topic, limits) = (TopicConfig::default(), ProducerBudget::default().limits());
    for entry in proposed(machine.decide(&topic, &limits, command, Timestamp(NOW_MS))) {
        assert!(machine.take(1, &entry), "a drafted step is refused");
    }
    let queue = machine.state().queues.get(group);
    let until = moment.at + Duration::from_millis(config.lock_ms.into());
    deadlines.applied(grant, queue.expect("no step drops a queue"), until);
    true
}

/// Finishes the courier's batch, or gives it the next one.
fn post(draft: &mut Draft<'_>, queue: &Queue) {
    match queue.courier() {
        Some(courier) if courier.offsets.is_empty() => {
            let mut next = (**courier).clone();
            next.offsets.extend(queue.dead().take(4));
            draft.address(Some(courier), next);
        }
        Some(courier) => draft.posted(courier),
        None => {}
    }
}

fn settle(draft: &mut Draft<'_>, run: &Run, verdict: &Verdict) {
    if let Some(lock) = run.lock() {
        let acknowledgement = Acknowledgement {
            offsets: run.offsets.clone(),
            grant: Some(lock.grant),
            verdict: verdict.clone(),
        };
        draft.settle(lock.holder, &[acknowledgement]);
    }
}

pub(super) fn demand() -> Demand {
    Demand {
        records: 10,
        bytes: u64::MAX,
        is_empty: true,
        is_of_batches: true,
        ends_batches: true,
    }
}

/// Takes from a log in which every fourth offset has no record, and the others have two keys.
pub(super) fn take(draft: &mut Draft<'_>, holder: Holder, config: &ShareConfig, end: Offset) {
    let (mut take, mut demand) = (Take::new(holder), demand());
    let offered = |offset: u64| {
        let record = Record {
            offset: highwater_proto::Offset(offset),
            timestamp_ms: 0,
            key: Some(Bytes::from((offset % 2).to_string())),
            value: None,
            headers: Headers::default(),
        };
        Offered::of(&record, 1, config)
    };
    draft.end_waits();
    for _ in 0..MOST_OFFERS {
        let Some(from) = draft.wanted(&take) else {
            return;
        };
        let next = Offset(from.0.saturating_add(4)).min(end);
        let with_records = (from.0..next.0).filter(|offset| offset % 4 != 3);
        let offer = Offer {
            offsets: from..next,
            records: with_records.map(offered).collect(),
            batch_bytes: 1,
        };
        draft.serve(&mut take, &mut demand, &offer);
    }
}

pub(super) fn control(group: &str, generation: u64, action: Action) -> Bytes {
    let control = Control {
        group: group.into(),
        generation,
        is_native: true,
        action,
    };
    event(Event::QueueControlled(wire::QueueControlled {
        control: Some((&control).into()),
        timestamp_ms: NOW_MS,
    }))
}

fn run(offset: u64, length: u64, status: Option<queue_run::Status>) -> wire::QueueRun {
    wire::QueueRun {
        offset,
        length,
        deliveries: 1,
        has_timed_out: false,
        key: (length == 1).then_some(queue_run::Key::KeyHash(offset % 2)),
        status,
    }
}

fn locked(in_session: bool) -> Option<queue_run::Status> {
    Some(queue_run::Status::Locked(wire::QueueLock {
        member: 7,
        in_session,
        grant: 1,
    }))
}

/// The first step of a queue that was opened with generation 1, up to the end of its last run.
fn first_step(group: &str, runs: Vec<wire::QueueRun>) -> wire::QueueStep {
    wire::QueueStep {
        group: group.to_owned(),
        version: 1,
        next_offset: runs.last().map_or(0, |last| last.offset + last.length),
        runs,
        ..wire::QueueStep::default()
    }
}

/// A queue with records in every state, which is trimmed, reset and dropped.
pub(super) fn entries() -> Vec<Bytes> {
    let runs = vec![
        run(0, 1, Some(queue_run::Status::Dead("bad".to_owned()))),
        run(1, 1, locked(true)),
        run(2, 1, None),
        run(3, 1, Some(queue_run::Status::WaitingUntilMs(NOW_MS))),
        run(4, 1, Some(queue_run::Status::Done(true))),
        run(5, 2, locked(false)),
        wire::QueueRun {
            key: Some(queue_run::Key::Keyless(true)),
            ..run(7, 2, None)
        },
    ];
    let step = wire::QueueStep {
        courier: Some(wire::QueueCourier {
            topic_id: Bytes::from_static(&[9; 16]),
            offsets: vec![0],
            ..wire::QueueCourier::default()
        }),
        totals: Some(wire::QueueTotals {
            accepted: 1,
            rejected: 1,
            ..wire::QueueTotals::default()
        }),
        ..first_step("g", runs)
    };
    vec![
        sample(Compression::None, None),
        highwater_proto::batch::empty(highwater_proto::Offset(0), 20, 0),
        control("g", 1, Action::Open(Start::EARLIEST)),
        event(Event::QueueStep(step)),
        event(Event::LogStartSet(wire::LogStartSet { offset: 2 })),
        control("g", 2, Action::Reset(Start::Offset(3))),
        control("g", 3, Action::Drop),
        control("h", 4, Action::Open(Start::Latest)),
    ]
}

/// A queue with a lock on a billion records, which no leader would grant.
pub(super) fn extremes() -> Vec<Bytes> {
    let records = 1_u32 << 30;
    let step = first_step("g", vec![run(0, u64::from(records), locked(false))]);
    vec![
        highwater_proto::batch::empty(highwater_proto::Offset(0), records, 0),
        control("g", 1, Action::Open(Start::EARLIEST)),
        event(Event::QueueStep(step)),
    ]
}
