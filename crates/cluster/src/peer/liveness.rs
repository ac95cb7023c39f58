//! The failure detector for peers, as pure logic.
//!
//! Each broker sends every peer heartbeats that acknowledge the last one received. A peer is up if
//! heartbeats pass both ways and its disk and shards make progress: a broker that cannot
//! acknowledge writes must not be waited for. A one-way link counts as down on both ends.
//!
//! A broker that restarted is first down and then up again, however fast it was: its leaders have
//! forgotten that they led.
//!
//! A down broker may return at any moment, so decisions that discard data use the time since *any*
//! broker heard from it. For this, each heartbeat lists the peers that its sender hears.

use std::collections::BTreeMap;

use highwater_proto::BrokerId;
use highwater_proto::internal::v1::{Heartbeat, ShardPulse};

/// Maximum shards tracked per broker. Above the configurable maximum.
const MAX_SHARDS: usize = 1024;
/// Maximum brokers listed in a heartbeat. More than a cluster has.
const MAX_HEARD: usize = 4096;

/// A run of a broker that is heard for less than this is short.
const SHORT_RUN_MS: u64 = 60_000;
/// Short runs in a row that make a crash loop.
const SHORT_RUNS_OF_A_LOOP: u32 = 3;

/// When a broker counts as down.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// Milliseconds between two heartbeats.
    pub(super) interval_ms: u64,
    /// Heartbeats that may be missed before a broker is down.
    pub(super) missed: u32,
    /// Milliseconds for which a sync or a shard may stall.
    pub(super) stall_ms: u64,
}

/// A broker's progress report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pulse {
    /// Its shards, in order.
    pub shards: Vec<ShardPulse>,
    /// For how many milliseconds the oldest sync has been under way, or the data directory has been
    /// failed; 0: neither.
    pub(crate) sync_age_ms: u64,
    /// Whether it should be given no leadership: it is about to stop, its clock is wrong, or its
    /// disk was full a moment ago.
    pub(crate) is_leaving: bool,
    /// Whether it is about to stop, and should be given no replicas either.
    pub(crate) is_stopping: bool,
    /// Whether its disk is too full for records.
    pub is_full: bool,
    /// Whether its last check has found the cluster's bucket.
    pub(crate) reads_bucket: bool,
    /// Its time of day, in milliseconds since the Unix epoch.
    pub time_ms: i64,
}

/// Why a broker is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Cause {
    #[error("its heartbeats are missing")]
    Silent,
    #[error("it does not receive this broker's heartbeats")]
    Deaf,
    #[error("it restarted")]
    Restarted,
    #[error("its disk finishes no sync")]
    DiskStalled,
    #[error("one of its shards is stalled")]
    ShardStalled,
    #[error("the cluster does not know it any more")]
    Gone,
}

/// What changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// The broker is up.
    Up(BrokerId),
    /// It was up and is not any more.
    Down(BrokerId, Cause),
}

/// One broker's view of its peers.
#[derive(Debug)]
pub(super) struct Liveness {
    run_id: u64,
    limits: Limits,
    others: BTreeMap<BrokerId, Other>,
    last_tick_ms: Option<u64>,
}

/// What is known of another broker.
#[derive(Debug, Default)]
struct Other {
    /// Heartbeats sent to it.
    sent: u64,
    /// The last of them that it heard.
    answered: u64,
    /// The first of them that announced this broker's stop.
    first_with_stop: Option<u64>,
    heard: Option<Heard>,
    is_up: bool,
    /// When any broker last reportedly heard from it; initially, when monitoring began.
    last_sign_ms: Option<u64>,
    /// When its present run was first heard.
    run_began_ms: u64,
    /// The short runs in a row before that one, and when the first of them began.
    short_runs: Option<(u32, u64)>,
    /// When it was last down.
    down_at_ms: u64,
}

/// The state reported by a peer's heartbeats.
#[derive(Debug)]
struct Heard {
    run_id: u64,
    count: u64,
    at_ms: u64,
    sync_age_ms: u64,
    is_leaving: bool,
    is_stopping: bool,
    is_full: bool,
    reads_bucket: bool,
    shards: Vec<Shard>,
}

/// A shard of another broker.
#[derive(Debug)]
struct Shard {
    turns: u64,
    /// Since when it has not run although it needs ticks.
    still_since_ms: u64,
}

impl Liveness {
    /// Creates the detector for the process `run_id`, with no peers.
    pub(super) fn new(run_id: u64, limits: Limits) -> Self {
        Self {
            run_id,
            limits,
            others: BTreeMap::new(),
            last_tick_ms: None,
        }
    }

    /// Replaces the set of peers.
    pub(super) fn set_others(&mut self, others: &[BrokerId]) -> Vec<Change> {
        let mut changes = Vec::new();
        self.others.retain(|broker, other| {
            let stays = others.contains(broker);
            if !stays && other.is_up {
                changes.push(Change::Down(*broker, Cause::Gone));
            }
            stays
        });
        for broker in others {
            self.others.entry(*broker).or_default();
        }
        changes
    }

    /// Milliseconds between two ticks.
    pub(super) fn interval_ms(&self) -> u64 {
        self.limits.interval_ms
    }

    /// The brokers that are up.
    pub(super) fn up(&self) -> impl Iterator<Item = BrokerId> {
        let up = self.others.iter().filter(|(_, other)| other.is_up);
        up.map(|(broker, _)| *broker)
    }

    /// The brokers that are down, each with the cause and the milliseconds since the last contact,
    /// or since startup if there was none.
    pub(super) fn missing(&self, now_ms: u64) -> Vec<(BrokerId, Cause, u64)> {
        let missing = self.others.iter().filter_map(|(broker, other)| {
            let cause = other.judge(&self.limits, now_ms).err()?;
            let heard_ms = other.heard.as_ref().map_or(0, |heard| heard.at_ms);
            (!other.is_up).then_some((*broker, cause, now_ms.saturating_sub(heard_ms)))
        });
        missing.collect()
    }

    /// Whether a heartbeat of a broker has arrived after this time.
    pub(super) fn is_heard_after(&self, broker: BrokerId, time_ms: u64) -> bool {
        let heard = self.others.get(&broker).and_then(|it| it.heard.as_ref());
        heard.is_some_and(|heard| heard.at_ms > time_ms)
    }

    /// Whether a broker last reported that it should get no leadership.
    pub(super) fn is_leaving(&self, broker: BrokerId) -> bool {
        let heard = self
            .others
            .get(&broker)
            .and_then(|other| other.heard.as_ref());
        heard.is_some_and(|heard| heard.is_leaving)
    }

    /// The brokers that last reported that they are about to stop.
    pub(super) fn stopping(&self) -> impl Iterator<Item = BrokerId> {
        let stopping = self.others.iter().filter(|(_, other)| other.is_stopping());
        stopping.map(|(broker, _)| *broker)
    }

    /// Whether each broker that is up has heard of this one's stop. One that stops too is only
    /// told, since it may never answer.
    pub(super) fn is_stop_known(&self) -> bool {
        self.others.values().filter(|it| it.is_up).all(|other| {
            let is_settled = |first| other.answered >= first || other.is_stopping();
            other.first_with_stop.is_some_and(is_settled)
        })
    }

    /// Whether a broker last reported a full disk.
    pub(super) fn is_full(&self, broker: BrokerId) -> bool {
        let heard = self
            .others
            .get(&broker)
            .and_then(|other| other.heard.as_ref());
        heard.is_some_and(|heard| heard.is_full)
    }

    /// Whether a broker last reported that it finds the cluster's bucket.
    pub(super) fn reads_bucket(&self, broker: BrokerId) -> bool {
        let heard = self.others.get(&broker).and_then(|it| it.heard.as_ref());
        heard.is_some_and(|heard| heard.reads_bucket)
    }

    /// The brokers that are up and last reported a full disk.
    pub(super) fn full(&self) -> impl Iterator<Item = BrokerId> {
        self.up().filter(move |broker| self.is_full(*broker))
    }

    /// Milliseconds, as of the last tick, since this broker or any peer it hears has heard from
    /// `broker`. Excludes pauses of this process and the time before monitoring began.
    pub(super) fn silence_ms(&self, broker: BrokerId) -> u64 {
        let last_sign_ms = self
            .others
            .get(&broker)
            .and_then(|other| other.last_sign_ms);
        let last_tick_ms = self.last_tick_ms.unwrap_or(0);
        last_sign_ms.map_or(0, |sign_ms| last_tick_ms.saturating_sub(sign_ms))
    }

    /// Milliseconds for which `broker` has been of no use: it is silent, or its heartbeats say that
    /// a sync or a shard has been stalled for so long.
    pub(super) fn outage_ms(&self, broker: BrokerId) -> u64 {
        let now_ms = self.last_tick_ms.unwrap_or(0);
        let other = self.others.get(&broker);
        let other = other.filter(|other| other.is_heard(&self.limits, now_ms));
        let stall_ms = other.and_then(|other| other.heard.as_ref()).map(|heard| {
            let shards = heard.shards.iter();
            let still_ms = shards.map(|shard| heard.at_ms.saturating_sub(shard.still_since_ms));
            still_ms.fold(heard.sync_age_ms, u64::max)
        });
        let stall_ms = stall_ms.filter(|ms| *ms > self.limits.stall_ms);
        self.silence_ms(broker).max(stall_ms.unwrap_or(0))
    }

    /// Milliseconds for which `broker` has been ending soon after each start; 0 if it is not. Its
    /// present run does not count, since that may last.
    pub(super) fn crash_loop_ms(&self, broker: BrokerId) -> u64 {
        match self
            .others
            .get(&broker)
            .map(|it| (it.short_runs, it.down_at_ms))
        {
            Some((Some((SHORT_RUNS_OF_A_LOOP.., since_ms)), down_at_ms)) => {
                down_at_ms.saturating_sub(since_ms)
            }
            _ => 0,
        }
    }

    /// Handles a heartbeat from the process `run_id` of broker `from`.
    pub(super) fn heard(
        &mut self,
        from: BrokerId,
        run_id: u64,
        beat: Heartbeat,
        now_ms: u64,
    ) -> Option<Change> {
        self.others.get(&from)?;
        self.note_signs(from, &beat.heard_broker_ids, now_ms);
        let other = self.others.get_mut(&from)?;
        let has_restarted = other
            .heard
            .as_ref()
            .is_some_and(|heard| heard.run_id != run_id);
        other.time_run(has_restarted, now_ms);
        if has_restarted {
            other.heard = None;
            other.answered = 0;
            other.down_at_ms = now_ms;
        }
        let before = other.heard.take();
        if before
            .as_ref()
            .is_some_and(|before| before.count >= beat.count)
        {
            // Overtaken by a later one.
            other.heard = before;
            return None;
        }
        if beat.heard_run_id == self.run_id && beat.heard_count <= other.sent {
            other.answered = other.answered.max(beat.heard_count);
        }
        let shards_before = before.map(|heard| heard.shards).unwrap_or_default();
        other.heard = Some(Heard {
            run_id,
            count: beat.count,
            at_ms: now_ms,
            sync_age_ms: u64::from(beat.sync_age_ms),
            is_leaving: beat.is_leaving,
            is_stopping: beat.is_stopping,
            is_full: beat.is_full,
            reads_bucket: beat.reads_bucket,
            shards: follow(&shards_before, &beat.shards, now_ms),
        });
        (has_restarted && std::mem::take(&mut other.is_up))
            .then_some(Change::Down(from, Cause::Restarted))
    }

    /// Records a sign of life from broker `from` and from the peers that it hears.
    fn note_signs(&mut self, from: BrokerId, heard: &[u32], now_ms: u64) {
        let heard = heard.iter().take(MAX_HEARD).copied().map(BrokerId);
        for broker in heard.chain([from]) {
            if let Some(other) = self.others.get_mut(&broker) {
                other.last_sign_ms = Some(now_ms);
            }
        }
    }

    /// Call once per interval. Returns the messages to send and the changes.
    pub(super) fn tick(
        &mut self,
        pulse: &Pulse,
        now_ms: u64,
    ) -> (Vec<(BrokerId, Heartbeat)>, Vec<Change>) {
        let last_ms = self.last_tick_ms.replace(now_ms).unwrap_or(now_ms);
        // Heartbeats missed while this process was paused do not count against peers.
        let pause_ms = now_ms
            .saturating_sub(last_ms)
            .saturating_sub(self.limits.interval_ms);
        let mut changes = Vec::new();
        for (broker, other) in &mut self.others {
            if let Some(heard) = &mut other.heard {
                heard.at_ms += pause_ms;
            }
            let sign_ms = other.last_sign_ms.get_or_insert(now_ms);
            *sign_ms = (*sign_ms + pause_ms).min(now_ms);
            let judged = other.judge(&self.limits, now_ms);
            match (other.is_up, judged) {
                (true, Err(cause)) => changes.push(Change::Down(*broker, cause)),
                (false, Ok(())) => changes.push(Change::Up(*broker)),
                _ => {}
            }
            other.is_up = judged.is_ok();
            if !other.is_up {
                other.down_at_ms = now_ms;
            }
            other.sent += 1;
            if pulse.is_stopping {
                other.first_with_stop.get_or_insert(other.sent);
            }
        }
        let limits = &self.limits;
        let is_heard = |(_, other): &(&BrokerId, &Other)| other.is_heard(limits, now_ms);
        let heard = self.others.iter().filter(is_heard);
        let heard: Vec<_> = heard.map(|(broker, _)| broker.0).take(MAX_HEARD).collect();
        let others = self.others.iter();
        let beats = others.map(|(broker, other)| (*broker, other.beat(pulse, &heard)));
        (beats.collect(), changes)
    }
}

impl Other {
    fn is_stopping(&self) -> bool {
        self.heard.as_ref().is_some_and(|heard| heard.is_stopping)
    }

    /// Counts its short runs, with each heartbeat.
    fn time_run(&mut self, has_restarted: bool, now_ms: u64) {
        let heard_ms = self.heard.as_ref().map(|heard| heard.at_ms);
        if heard_ms.is_some_and(|at_ms| at_ms >= self.run_began_ms + SHORT_RUN_MS) {
            self.short_runs = None;
        } else if has_restarted {
            self.short_runs.get_or_insert((0, self.run_began_ms)).0 += 1;
        }
        if has_restarted || heard_ms.is_none() {
            self.run_began_ms = now_ms;
        }
    }

    /// Whether its heartbeats come.
    fn is_heard(&self, limits: &Limits, now_ms: u64) -> bool {
        // Half an interval on top: a heartbeat that is due is not missing yet.
        let patience_ms = u64::from(limits.missed) * limits.interval_ms + limits.interval_ms / 2;
        let heard = self.heard.as_ref();
        heard.is_some_and(|heard| now_ms.saturating_sub(heard.at_ms) <= patience_ms)
    }

    fn judge(&self, limits: &Limits, now_ms: u64) -> Result<(), Cause> {
        let heard = self.heard.as_ref().ok_or(Cause::Silent)?;
        let missed = u64::from(limits.missed);
        if !self.is_heard(limits, now_ms) {
            return Err(Cause::Silent);
        }
        // The last heartbeat or its acknowledgement may still be in flight.
        if self.answered == 0 || self.sent - self.answered > missed {
            // If its answers were slow, they run out before the patience for its heartbeats does.
            let has_stopped = now_ms.saturating_sub(heard.at_ms) >= 2 * limits.interval_ms;
            return Err(if has_stopped {
                Cause::Silent
            } else {
                Cause::Deaf
            });
        }
        if heard.sync_age_ms > limits.stall_ms {
            return Err(Cause::DiskStalled);
        }
        let is_still =
            |shard: &Shard| heard.at_ms.saturating_sub(shard.still_since_ms) > limits.stall_ms;
        if heard.shards.iter().any(is_still) {
            return Err(Cause::ShardStalled);
        }
        Ok(())
    }

    fn beat(&self, pulse: &Pulse, heard_broker_ids: &[u32]) -> Heartbeat {
        let heard = self.heard.as_ref();
        Heartbeat {
            count: self.sent,
            heard_run_id: heard.map_or(0, |heard| heard.run_id),
            heard_count: heard.map_or(0, |heard| heard.count),
            shards: pulse.shards.clone(),
            sync_age_ms: u32::try_from(pulse.sync_age_ms).unwrap_or(u32::MAX),
            // Older versions know only this field.
            is_leaving: pulse.is_leaving || pulse.is_full,
            is_stopping: pulse.is_stopping,
            is_full: pulse.is_full,
            reads_bucket: pulse.reads_bucket,
            time_ms: pulse.time_ms,
            heard_broker_ids: heard_broker_ids.to_vec(),
        }
    }
}

/// Updates the tracked shards from a new report.
fn follow(before: &[Shard], now: &[ShardPulse], now_ms: u64) -> Vec<Shard> {
    let mut before = before.iter();
    let shards = now.iter().take(MAX_SHARDS).map(|pulse| {
        let before = before.next();
        let stands = before.filter(|before| before.turns == pulse.turns && pulse.is_ticking);
        Shard {
            turns: pulse.turns,
            still_since_ms: stands.map_or(now_ms, |before| before.still_since_ms),
        }
    });
    shards.collect()
}

#[cfg(test)]
mod tests;
