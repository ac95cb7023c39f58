//! Lets the small batches of many senders share a turn and a sync.
//!
//! Waking the shard, syncing, and waking the connections cost many times what a small batch itself
//! does. So while such batches keep arriving, from clients or from leaders, the shard takes its
//! input in *rounds*, and sleeps in between. A round lasts a few syncs, so a fast disk gives a fast
//! acknowledgement. A large batch, or a request that is no batch, ends a round at once.
//!
//! Senders that wait for their answers would be slowed down by that. So the load is measured in
//! *windows*, first without rounds. If it is lower with them, they end, and are tried ever more
//! rarely.

use std::time::{Duration, Instant};

use super::GroupId;
use super::fair_queue::SenderId;

/// A larger batch is worth its own turn.
pub(super) const SMALL_BYTES: usize = 8 << 10;
/// The length of a round, in syncs.
const ROUND_SYNCS: u32 = 3;
/// Rounds begin if each would have this many small batches on average.
const LEAST_BATCHES: u32 = 2;
/// More inputs in a round would save next to nothing.
const MOST_INPUTS: u32 = 64;
/// The length of a window, in rounds of the maximum length.
const WINDOW_ROUNDS: u32 = 50;
/// The part of the load that must remain with rounds.
const LEAST_REMAINING: f64 = 0.85;
/// A load that falls within so many windows does so because of the rounds.
const TRIAL_WINDOWS: u32 = 3;
/// After so many windows the load is measured without rounds again: its senders may be others.
const ROUND_WINDOWS: u32 = 50;
/// The most windows between two trials.
const MAX_PAUSE_WINDOWS: u32 = 64;

/// Where batches come from. One alone gets no rounds: it can gather records by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Client(SenderId),
    Leader(GroupId),
}

/// What arrives in a mailbox.
#[derive(Clone, Copy, Debug)]
pub(super) enum Input {
    /// So many bytes to append.
    Batch(Source, usize),
    /// A peer's message without entries.
    Message,
    /// Any other request.
    Command,
}

/// When the input in one shard's mailbox is due.
#[derive(Debug)]
pub(super) struct Gathering {
    max_length: Duration,
    /// The length of the rounds that begin now.
    length: Duration,
    /// When the round ends, and the inputs that wait for that.
    round: Option<(Instant, u32)>,
    /// Since the window began, or with rounds since they did.
    load: Load,
    window_ends: Instant,
    phase: Phase,
    /// The windows to pause after the next trial that fails.
    next_pause: u32,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    /// Without rounds, for so many more windows at least.
    Free(u32),
    /// With rounds for so many windows. `without` is [`Load::rates`] before that.
    Rounds { windows: u32, without: [f64; 2] },
}

#[derive(Debug)]
struct Load {
    since: Instant,
    /// Of small batches and of large ones, which would otherwise hide each other's decline.
    bytes: [f64; 2],
    small_batches: u32,
    last_source: Option<Source>,
    has_several_sources: bool,
}

impl Gathering {
    /// With rounds of at most this length; none if it is zero.
    pub(super) fn new(max_length: Duration, now: Instant) -> Self {
        Self {
            max_length,
            length: max_length,
            round: None,
            load: Load::new(now),
            window_ends: now + max_length * WINDOW_ROUNDS,
            phase: Phase::Free(0),
            next_pause: 1,
        }
    }

    /// Sizes the next rounds for a disk whose syncs usually take this long.
    pub(super) fn set_sync_time(&mut self, sync_time: Duration) {
        self.length = self.max_length.min(sync_time * ROUND_SYNCS);
    }

    /// How long input may wait for more.
    pub(super) fn length(&self) -> Duration {
        self.length
    }

    pub(super) fn arrived(&mut self, input: Input, now: Instant) {
        if self.max_length.is_zero() {
            return;
        }
        if now >= self.window_ends {
            self.end_window(now);
        }
        let may_wait = match input {
            Input::Batch(source, bytes) => self.load.add(source, bytes),
            Input::Message => true,
            Input::Command => false,
        };
        let round = self.round.map(|(ends, inputs)| (ends, inputs + 1));
        self.round = round.filter(|(_, inputs)| may_wait && *inputs < MOST_INPUTS);
    }

    /// Until when input waits, as of the last look.
    pub(super) fn holds_until(&self) -> Option<Instant> {
        self.round.map(|(ends, _)| ends)
    }

    /// Ends the round if its time is over.
    pub(super) fn look(&mut self, now: Instant) {
        self.round.take_if(|(ends, _)| now >= *ends);
    }

    /// The shard has taken its input, so a round may begin.
    pub(super) fn taken(&mut self, now: Instant) {
        self.round = self.has_rounds().then(|| (now + self.length, 0));
    }

    pub(super) fn has_rounds(&self) -> bool {
        matches!(self.phase, Phase::Rounds { .. })
    }

    fn end_window(&mut self, now: Instant) {
        self.window_ends = now + self.max_length * WINDOW_ROUNDS;
        let (load, rates) = (&self.load, self.load.rates(now));
        let is_dense = self.length * load.small_batches >= (now - load.since) * LEAST_BATCHES;
        self.phase = match &mut self.phase {
            Phase::Free(0) if is_dense && load.has_several_sources => Phase::Rounds {
                windows: 0,
                without: rates,
            },
            Phase::Free(windows) => Phase::Free(windows.saturating_sub(1)),
            Phase::Rounds { windows, without } => {
                *windows += 1;
                let mut both = rates.iter().zip(without);
                let has_fallen = both.any(|(with, without)| *with < *without * LEAST_REMAINING);
                if has_fallen && *windows <= TRIAL_WINDOWS {
                    let pause = self.next_pause;
                    self.next_pause = MAX_PAUSE_WINDOWS.min(4 * pause);
                    Phase::Free(pause)
                } else if has_fallen || *windows >= ROUND_WINDOWS {
                    self.next_pause = 1;
                    Phase::Free(0)
                } else {
                    return;
                }
            }
        };
        self.load = Load::new(now);
    }
}

impl Load {
    fn new(since: Instant) -> Self {
        Self {
            since,
            bytes: [0.0; 2],
            small_batches: 0,
            last_source: None,
            has_several_sources: false,
        }
    }

    /// Returns whether the batch is small.
    fn add(&mut self, source: Source, bytes: usize) -> bool {
        let is_small = bytes < SMALL_BYTES;
        self.bytes[usize::from(!is_small)] += f64::from(u32::try_from(bytes).unwrap_or(u32::MAX));
        if is_small {
            self.small_batches = self.small_batches.saturating_add(1);
            let last = self.last_source.replace(source);
            self.has_several_sources |= last.is_some_and(|last| last != source);
        }
        is_small
    }

    /// `bytes` for each second.
    fn rates(&self, now: Instant) -> [f64; 2] {
        let seconds = (now - self.since).as_secs_f64();
        self.bytes.map(|bytes| bytes / seconds)
    }
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;
    use std::collections::BinaryHeap;

    use super::*;

    const ROUND_US: u64 = 2000;
    /// A turn with its sync.
    const TURN_US: u64 = 400;
    const RUN_US: u64 = 30_000_000;

    #[derive(Clone, Copy)]
    enum Sends {
        /// A batch so often.
        EveryUs(u64),
        /// The next batch so long after the turn that took the last.
        AfterUs(u64),
    }

    /// The turns, and the batches of the last sender, without rounds and with them.
    fn run(senders: &[Sends], bytes: usize) -> [(u64, u64); 2] {
        [0, ROUND_US].map(|round_us| {
            let start = Instant::now();
            let mut gathering = Gathering::new(Duration::from_micros(round_us), start);
            let first = (0..senders.len()).map(|sender| Reverse((sender as u64 * 500, sender)));
            let mut due = BinaryHeap::from_iter(first);
            let (mut waiting, mut busy_until, mut turns, mut batches) = (vec![], 0, 0, 0);
            for us in (0..RUN_US).step_by(100) {
                let now = start + Duration::from_micros(us);
                while let Some(&Reverse((at, sender))) = due.peek().filter(|it| it.0.0 <= us) {
                    due.pop();
                    if let Sends::EveryUs(gap) = senders[sender] {
                        due.push(Reverse((at + gap, sender)));
                    }
                    let source = Source::Leader(GroupId(sender as u64));
                    gathering.arrived(Input::Batch(source, bytes), now);
                    waiting.push(sender);
                }
                gathering.look(now);
                if us < busy_until || gathering.holds_until().is_some() || waiting.is_empty() {
                    continue;
                }
                gathering.taken(now);
                (busy_until, turns) = (us + TURN_US, turns + 1);
                for sender in waiting.drain(..) {
                    batches += u64::from(sender + 1 == senders.len());
                    if let Sends::AfterUs(gap) = senders[sender] {
                        due.push(Reverse((busy_until + gap, sender)));
                    }
                }
            }
            (turns, batches)
        })
    }

    #[test]
    fn small_batches_of_many_senders_share_turns() {
        let [without, with] = run(&[Sends::EveryUs(50_000); 100], 300);
        assert_eq!(without.0, 60_000);
        assert!(with.0 < 16_500, "{with:?}");
    }

    #[test]
    fn one_sender_large_batches_and_rare_ones_do_not_wait() {
        for (senders, bytes, gap_us) in [(1, 300, 500), (4, 16 << 10, 2000), (4, 300, 5000)] {
            let [without, with] = run(&vec![Sends::EveryUs(gap_us); senders], bytes);
            assert_eq!(with, without, "{senders} senders of {bytes} bytes");
        }
    }

    #[test]
    fn senders_that_wait_for_their_answers_keep_their_rate() {
        let beside_others = [&[Sends::EveryUs(2000); 4][..], &[Sends::AfterUs(200)]].concat();
        let replicated = [Sends::AfterUs(2000); 8];
        for senders in [&[Sends::AfterUs(200); 2][..], &replicated, &beside_others] {
            let [(_, without), (_, with)] = run(senders, 300);
            assert!(with * 100 >= without * 97, "{with} of {without}");
        }
    }

    #[test]
    fn a_round_lasts_three_syncs_up_to_the_limit() {
        let mut gathering = Gathering::new(Duration::from_millis(2), Instant::now());
        let lengths = [100, 500, 1500].map(|sync_us| {
            gathering.set_sync_time(Duration::from_micros(sync_us));
            gathering.length().as_micros()
        });
        assert_eq!(lengths, [300, 1500, 2000]);
    }

    #[test]
    fn messages_wait_in_a_round_and_a_command_ends_it() {
        let (length, start) = (Duration::from_secs(1), Instant::now());
        let mut gathering = Gathering::new(length, start);
        for number in 0..=2 * WINDOW_ROUNDS {
            let batch = Input::Batch(Source::Client(SenderId::default()), 1);
            gathering.arrived(batch, start + length * number / 2);
        }
        let now = start + length * WINDOW_ROUNDS;
        gathering.taken(now);
        gathering.arrived(Input::Message, now);
        assert_eq!(gathering.holds_until(), Some(now + length));
        gathering.arrived(Input::Command, now);
        assert_eq!(gathering.holds_until(), None);
    }
}
