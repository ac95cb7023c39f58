//! The rules for erasures.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_proto::BrokerId;
use highwater_proto::description::ErasureStep;

use super::{ControllerMachine, Decided, propose};
use crate::backup::{BackupEvent, KeptPoint, RestoreTopic};
use crate::command::Response;
use crate::erasure::{ErasedTopic, Erasure, ErasureCommand, ErasureEvent, Progress, Report};
use crate::error::Error;
use crate::event::Event;
use crate::feature::Feature;
use crate::image::ClusterImage;

/// The most erasures that are pending, and the most complete ones that are remembered.
const MAX_ERASURES: usize = 100;
/// The most bytes that all of them take in a snapshot, which every restore point includes.
const MAX_BYTES: usize = 3 << 20;
/// Restored partitions may remember rounds that are later than the stored state of their erasure.
/// The restored cluster skips this many, so that none of its rounds counts as already done.
const SKIPPED_ROUNDS: u64 = 1 << 32;

impl ControllerMachine {
    pub(super) fn decide_erasure(&self, command: ErasureCommand) -> Decided {
        let view = self.view();
        view.check_feature_level(Feature::SafeDefaults.level())?;
        let events = match command {
            ErasureCommand::Request(erasure) => request(view, erasure)?,
            ErasureCommand::Report(report) => after_report(view, &report),
            ErasureCommand::Complete { id, round, at_ms } => {
                let mut waiting = view.erasures().in_backups();
                let erasure = waiting.find(|it| it.id == id && it.progress.round == round);
                Vec::from_iter(erasure.map(|it| advanced(id, completed(&it.progress, at_ms))))
            }
        };
        if events.is_empty() {
            return Ok(self.unchanged(Response::Done));
        }
        Ok(propose(&events, Response::Done))
    }
}

fn request(view: &ClusterImage, mut erasure: Erasure) -> Result<Vec<Event>, Error> {
    view.check_not_trial()?;
    let known = view.erasures();
    if known.all().iter().any(|other| other.salt == erasure.salt) {
        return Ok(Vec::new());
    }
    let mut bytes = erasure.size() + known.pending().map(Erasure::size).sum::<usize>();
    let pending = known.pending().count();
    if pending >= MAX_ERASURES || bytes > MAX_BYTES {
        return Err(Error::TooManyErasures { pending });
    }
    let mut events = Vec::new();
    let complete = known.all().iter().rev().filter(|it| !it.is_pending());
    for (newer, old) in complete.enumerate() {
        bytes += old.size();
        if newer >= MAX_ERASURES || bytes > MAX_BYTES {
            events.push(Event::Erasure(ErasureEvent::Forgotten { id: old.id }));
        }
    }
    Arc::make_mut(&mut erasure.topics).sort_by_key(|topic| topic.id);
    let first_step = if erasure.topics.is_empty() {
        ErasureStep::Confirm
    } else {
        ErasureStep::Rewrite
    };
    erasure.id = known.last_id + 1;
    erasure.progress = Progress::default().next(first_step, view.placement_of(&erasure));
    events.push(Event::Erasure(ErasureEvent::Requested(erasure)));
    Ok(events)
}

fn after_report(view: &ClusterImage, report: &Report) -> Vec<Event> {
    let Some(erasure) = view.erasures().get(report.id) else {
        return Vec::new();
    };
    let brokers = view.expected_brokers().map(|broker| broker.id).collect();
    let placement = view.placement_of(erasure);
    let Some(mut progress) = erasure.progress.after(report, &brokers, placement) else {
        return Vec::new();
    };
    if progress.step != ErasureStep::Backups {
        return vec![advanced(report.id, progress)];
    }
    if view.bucket().is_none() {
        return vec![advanced(report.id, completed(&progress, report.at_ms))];
    }
    progress.last_old_point = view.backup().begun;
    vec![
        advanced(report.id, progress),
        Event::Backup(BackupEvent::PointRequested),
    ]
}

fn completed(progress: &Progress, at_ms: i64) -> Progress {
    Progress {
        completed_ms: Some(at_ms),
        ..progress.next(ErasureStep::Complete, 0)
    }
}

fn advanced(id: u64, progress: Progress) -> Event {
    Event::Erasure(ErasureEvent::Advanced { id, progress })
}

/// The events by which a restored topic joins the pending erasures from its source. Its records
/// have the same offsets, and new ones follow after a gap.
pub(super) fn join(view: &ClusterImage, restore: &RestoreTopic, point_ms: i64) -> Vec<Event> {
    let mut events = Vec::new();
    for erasure in view.erasures().pending() {
        let source = restore.erasable.as_deref();
        let missed = source.filter(|topic| erasure.has_missed(topic, point_ms));
        let Some(original) = erasure.topic(restore.source).or(missed) else {
            continue;
        };
        let topic = ErasedTopic {
            id: restore.topic_id,
            name: restore.name.clone(),
            end_offsets: original.end_offsets.clone(),
        };
        let id = erasure.id;
        events.push(Event::Erasure(ErasureEvent::Extended { id, topic }));
        events.push(advanced(id, erasure.progress.next(ErasureStep::Rewrite, 0)));
    }
    events
}

/// The events by which a restored cluster takes over the erasures of the point's image `old`, and
/// those that were `requested` later. All that were pending begin again.
pub(super) fn take_over(
    view: &ClusterImage,
    old: &ClusterImage,
    requested: &[Erasure],
) -> Vec<Event> {
    let mut erasures = old.erasures().all().to_vec();
    for erasure in requested {
        if erasures.iter().all(|known| known.salt != erasure.salt) {
            erasures.push(erasure.clone());
        }
    }
    erasures.sort_by_key(|erasure| erasure.id);
    let mut last_id = view.erasures().last_id;
    let mut events = Vec::new();
    for mut erasure in erasures {
        erasure.id = erasure.id.max(last_id.saturating_add(1));
        last_id = erasure.id;
        if erasure.is_pending() {
            erasure.progress.round = erasure.progress.round.saturating_add(SKIPPED_ROUNDS);
            erasure.progress = erasure.progress.next(ErasureStep::Rewrite, 0);
        }
        events.push(Event::Erasure(ErasureEvent::Requested(erasure)));
    }
    events
}

/// The numbers of the points that erasures give up once the point `new` is kept.
pub(super) fn dropped_for(view: &ClusterImage, new: &KeptPoint) -> Vec<u64> {
    let backup = view.backup();
    // A point that was begun before a loss was reported may not restore.
    if !new.is_exact || backup.suspects.values().any(|it| it.since >= new.id.number) {
        return Vec::new();
    }
    let dropping = view.erasures().in_backups().filter(|it| it.drops_backups);
    let last_old = dropping.map(|it| it.progress.last_old_point);
    let Some(last_old) = last_old.filter(|last| *last < new.id.number).max() else {
        return Vec::new();
    };
    let in_use = backup.in_use();
    let numbers = backup.kept.iter().map(|point| point.id.number);
    numbers
        .filter(|number| *number <= last_old && !in_use.contains(number))
        .collect()
}

impl ClusterImage {
    /// The brokers that have yet to finish the current round of an erasure.
    pub fn awaited_by(&self, erasure: &Erasure) -> BTreeSet<BrokerId> {
        let brokers = self.expected_brokers().map(|broker| broker.id);
        let is_awaited =
            |id: &BrokerId| erasure.is_on_brokers() && !erasure.progress.reported.contains(id);
        brokers.filter(is_awaited).collect()
    }

    /// How many kept points may hold records of an erasure that waits for the backups.
    pub fn old_points_of(&self, erasure: &Erasure) -> usize {
        let is_old = |point: &&KeptPoint| point.id.number <= erasure.progress.last_old_point;
        self.backup().kept.iter().filter(is_old).count()
    }

    /// See [`Progress::placement`]. Epochs and the ids of groups only grow.
    fn placement_of(&self, erasure: &Erasure) -> u64 {
        let topics = erasure.topics.iter().filter_map(|it| self.topic(it.id));
        let mut sum = 0_u64;
        for partition in topics.flat_map(|topic| &topic.partitions) {
            sum = sum.wrapping_add(partition.epoch);
            sum = sum.wrapping_add(partition.group.0);
        }
        sum
    }
}
