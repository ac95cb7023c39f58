//! What the leader of a queue keeps in memory only: when its locks, pauses and rests end.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use highwater_storage::Offset;

use super::progress::Queue;
use super::run::{Lock, Run};

/// Locks are looked through at most so many times in their duration.
const LOOKS_PER_LOCK: u32 = 100;
/// Deadlines of locks that have ended are forgotten once there are this many more than four times
/// the locks.
const SPARE: u64 = 64;
/// So many steps may give records back before the queue rests after each. Giving back uses up no
/// delivery, so without rests one worker could fill the disk with steps.
const FREE_RETURNS: u64 = 100;
/// Each finished record allows so many more.
const RETURNS_PER_RECORD: u64 = 4;
const REST: Duration = Duration::from_secs(1);

/// The deadlines of one queue in one term, on the leader's monotonic clock. A lock that it does not
/// know, as after a change of leader, gets its full duration.
#[derive(Debug)]
pub struct Deadlines {
    /// By grant.
    granted: BTreeMap<u64, Duration>,
    /// By first offset. They do not overlap.
    renewed: BTreeMap<Offset, Renewal>,
    /// No lock ends before it; `None` while none is known.
    earliest: Option<Duration>,
    /// Whether the locks of earlier leaders' sessions are released.
    has_taken_over: bool,
    /// The records below the offset were in the log at that time, in milliseconds.
    sighting: (Offset, i64),
    /// When it first saw each run, by its bounds, that began a pause under a clock in doubt.
    pauses: BTreeMap<(Offset, Offset), Duration>,
    /// The steps that have given records back, less those that finished records have made up for.
    returns: u64,
    /// Nothing is granted before it.
    rests_until: Duration,
}

/// Adjacent records whose lock lasts longer than their grant says.
#[derive(Clone, Copy, Debug)]
struct Renewal {
    end: Offset,
    grant: u64,
    until: Duration,
}

impl Default for Deadlines {
    fn default() -> Self {
        Self {
            granted: BTreeMap::new(),
            renewed: BTreeMap::new(),
            earliest: Some(Duration::ZERO),
            has_taken_over: false,
            sighting: (Offset(0), 0),
            pauses: BTreeMap::new(),
            returns: 0,
            rests_until: Duration::ZERO,
        }
    }
}

impl Deadlines {
    /// When a draft should [expire](super::Draft::expire) locks.
    pub fn earliest(&self) -> Option<Duration> {
        self.earliest
    }

    /// The step with this grant is applied, and has left `queue`. Its locks last `until` then.
    pub fn applied(&mut self, grant: u64, queue: &Queue, until: Duration) {
        self.has_taken_over = true;
        self.granted.insert(grant, until);
        self.not_after(until);
        let known = (self.granted.len() + self.renewed.len()) as u64;
        if known.saturating_sub(SPARE) / 4 > queue.unfinished.counts().locked {
            let grants = queue.unfinished.locked().filter_map(Run::lock);
            let grants = BTreeSet::from_iter(grants.map(|lock| lock.grant));
            self.granted.retain(|grant, _| grants.contains(grant));
            self.renewed.retain(|start, renewal| {
                let mut runs = queue.unfinished.among(*start..renewal.end);
                runs.any(|run| run.lock().is_some_and(|lock| lock.grant == renewal.grant))
            });
        }
    }

    /// A step was refused, or its outcome is not known. The locks are looked through `again` then.
    pub fn failed(&mut self, again: Duration) {
        self.not_after(again);
    }

    pub(super) fn has_taken_over(&self) -> bool {
        self.has_taken_over
    }

    pub(super) fn set_taken_over(&mut self) {
        self.has_taken_over = true;
    }

    pub(super) fn renew(&mut self, run: &Run, until: Duration) {
        let Some(Lock { grant, .. }) = run.lock() else {
            return;
        };
        let Range { start, end } = run.offsets;
        for (from, old) in self.renewals_among(&run.offsets) {
            self.renewed.remove(&from);
            if from < start {
                self.renewed.insert(from, Renewal { end: start, ..old });
            }
            if old.end > end {
                self.renewed.insert(end, old);
            }
        }
        self.renewed.insert(start, Renewal { end, grant, until });
    }

    /// The renewals that have some of these offsets, in order and with their first offsets.
    fn renewals_among(&self, offsets: &Range<Offset>) -> Vec<(Offset, Renewal)> {
        let before = self.renewed.range(..offsets.start).next_back();
        let before = before.filter(|(_, renewal)| renewal.end > offsets.start);
        let all = before
            .into_iter()
            .chain(self.renewed.range(offsets.clone()));
        all.map(|(start, renewal)| (*start, *renewal)).collect()
    }

    /// The locked records whose time is up `at` this time. A lock lasts for `duration`.
    pub(super) fn expired(&mut self, queue: &Queue, at: Duration, duration: Duration) -> Vec<Run> {
        // Without a known lock there may still be some: a step that was given up can commit late.
        if self.earliest.is_some_and(|earliest| earliest > at) {
            return Vec::new();
        }
        let (mut expired, mut later) = (Vec::new(), Vec::new());
        for run in queue.unfinished.locked() {
            let grant = run.lock().map_or(0, |lock| lock.grant);
            let until = *self.granted.entry(grant).or_insert(at + duration);
            if until > at {
                later.push(until);
                continue;
            }
            let mut from = run.offsets.start;
            for (start, renewal) in self.renewals_among(&run.offsets) {
                if renewal.grant == grant && renewal.until > at {
                    later.push(renewal.until);
                    expired.push(run.at(from..start));
                    from = renewal.end;
                }
            }
            expired.push(run.at(from..run.offsets.end));
        }
        let soonest = at + duration / LOOKS_PER_LOCK;
        self.earliest = later.into_iter().min().map(|until| until.max(soonest));
        expired.retain(|run| !run.offsets.is_empty());
        expired
    }

    /// Those of the `runs`, each with its pause, whose pause is over `at` this time. So
    /// retries go on while the time of day is in doubt, as it is after a single broker's long stop.
    pub(super) fn paused<'a>(
        &mut self,
        runs: impl Iterator<Item = (u64, &'a Run)>,
        at: Duration,
    ) -> Vec<Run> {
        let (seen, mut over) = (std::mem::take(&mut self.pauses), Vec::new());
        for (pause_ms, run) in runs {
            let bounds = (run.offsets.start, run.offsets.end);
            let since = seen.get(&bounds).copied().unwrap_or(at);
            if at.saturating_sub(since) >= Duration::from_millis(pause_ms) {
                over.push(run.clone());
            } else {
                self.pauses.insert(bounds, since);
            }
        }
        over
    }

    pub(super) fn forget_pauses(&mut self) {
        self.pauses.clear();
    }

    /// Counts a step that gives records back.
    pub(super) fn returned(&mut self, at: Duration) {
        match self.returns < FREE_RETURNS {
            true => self.returns += 1,
            false => self.rests_until = at + REST,
        }
    }

    pub(super) fn finished(&mut self, records: u64) {
        self.returns = (self.returns).saturating_sub(records.saturating_mul(RETURNS_PER_RECORD));
    }

    pub(super) fn is_resting(&self, at: Duration) -> bool {
        at < self.rests_until
    }

    /// When this leader first saw the record at `offset`, or later. The log now goes up to `end`.
    pub(super) fn seen(&mut self, offset: Offset, end: Offset, now_ms: i64) -> i64 {
        if offset >= self.sighting.0 {
            self.sighting = (end, now_ms);
        }
        self.sighting.1
    }

    fn not_after(&mut self, time: Duration) {
        self.earliest = Some(self.earliest.map_or(time, |earliest| earliest.min(time)));
    }
}
