//! Joins two streams within a span of time.

use std::collections::VecDeque;
use std::time::Duration;

use super::{LATE, LEFT, RESULTS, RIGHT};
use crate::error::Result;
use crate::state::{Cache, HashMap, Persist, Store};
use crate::task::{Event, HeldEvents, Pass, Setup, Side, Sorter, Step};
use crate::time::{Position, Timers, order_at};
use crate::topology::{Edge, Node, Ordering};
use crate::{Key, LateReason, Stored, Time, Value};

pub(crate) const LATE_RIGHT: usize = 2;

/// Two events that belong together, or one that found no partner.
pub(crate) type Pair<L, R> = (Option<L>, Option<R>);

/// How far the right event of a pair may be from the left one. Both ends are included.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Within {
    before: Duration,
    after: Duration,
    grace: Duration,
}

impl Within {
    /// The right event is up to `span` after the left one.
    pub fn after(span: Duration) -> Self {
        Self::between(Duration::ZERO, span)
    }

    /// The right event is up to `span` before the left one.
    pub fn before(span: Duration) -> Self {
        Self::between(span, Duration::ZERO)
    }

    /// The events are up to `span` apart.
    pub fn around(span: Duration) -> Self {
        Self::between(span, span)
    }

    /// The right event is up to `before` earlier or up to `after` later than the left one.
    pub fn between(before: Duration, after: Duration) -> Self {
        Self {
            before,
            after,
            grace: Duration::ZERO,
        }
    }

    /// Accepts events that are up to `grace` older than their own watermark.
    pub fn grace(self, grace: Duration) -> Self {
        Self { grace, ..self }
    }
}

pub(crate) fn node<K: Key, L: Value + Stored, R: Value + Stored>(
    left: Edge,
    right: Edge,
    within: Within,
) -> Node {
    let node = Node::step("join", vec![left, right], move |setup| {
        Ok(StreamJoin::<K, L, R> {
            left: Buffer::open(setup, 0, within.after)?,
            right: Buffer::open(setup, 1, within.before)?,
            sorter: Sorter::open(setup)?,
            grace: within.grace,
        })
    });
    // In order, a pair has the key of its later event, so no buffered event needs to keep one.
    Node {
        grace: within.grace,
        ..node.timed().ordered(Ordering::IfExact)
    }
}

/// By sequence number and key, with the time and whether it had a partner. Each event is an entry,
/// so that a busy key is not written whole at each commit.
type Events<K, V> = Cache<(u64, K), (Time, bool), V>;

/// The events of one side that can still find a partner.
struct Buffer<K, V> {
    /// How much later than an event its partner may be.
    reach: Duration,
    events: Events<K, V>,
    /// The times and sequence numbers of each key's events, ascending.
    by_key: HashMap<K, VecDeque<(Time, u64)>>,
    timers: Timers<K>,
    /// No key has more events.
    fullest: usize,
    /// The events that have expired since `fullest` was exact.
    expired: usize,
}

impl<K: Key, V: Value + Stored> Buffer<K, V> {
    fn open(setup: &Setup<'_>, number: u8, reach: Duration) -> Result<Self> {
        let mut buffer = Self {
            reach,
            events: Cache::paired(setup, number),
            by_key: HashMap::default(),
            timers: Timers::new(),
            fullest: 0,
            expired: 0,
        };
        buffer
            .events
            .scan(setup.store, |(sequence, key), (time, _)| {
                buffer
                    .timers
                    .restore((time + reach).plus(1), sequence, key.clone());
                buffer
                    .by_key
                    .entry(key)
                    .or_default()
                    .push_back((time, sequence));
            })?;
        for events in buffer.by_key.values_mut() {
            events.make_contiguous().sort_unstable();
        }
        buffer.measure();
        Ok(buffer)
    }

    fn measure(&mut self) {
        self.fullest = self.by_key.values().map(VecDeque::len).max().unwrap_or(0);
        self.expired = 0;
    }

    /// Keeps an event, and reports it with each partner in `other`.
    fn add<P: Value + Stored>(
        &mut self,
        pass: &Pass<'_>,
        mut event: Event<K, V>,
        side: u8,
        other: &mut Buffer<K, P>,
        mut found: impl FnMut(Event<K, V>, P),
    ) -> Result<()> {
        let (store, mut has_partner) = (pass.store, false);
        let keys = pass.order_keys();
        keys.of_input(&mut event.order, side);
        let mut id = (0, event.key.clone());
        if let Some(candidates) = other.by_key.get(&event.key) {
            let first = candidates.partition_point(|(time, _)| *time < event.time - other.reach);
            let end = candidates.partition_point(|(time, _)| *time <= event.time + self.reach);
            for (index, &(time, sequence)) in candidates.range(first..end).enumerate() {
                // A busy key may have to be read from the disk for minutes.
                pass.host.beat();
                id.0 = sequence;
                if let Some(partner) = Buffer::pair(&mut other.events, store, &id)? {
                    let time = time.max(event.time);
                    let own =
                        event.sibling(event.value.clone(), keys.nth(&event.order, index as u64));
                    found(Event { time, ..own }, partner);
                    has_partner = true;
                }
            }
        }
        id.0 = self
            .timers
            .add((event.time + self.reach).plus(1), event.key.clone());
        let own = self.by_key.entry(event.key).or_default();
        own.insert(
            own.partition_point(|(time, _)| *time <= event.time),
            (event.time, id.0),
        );
        self.fullest = self.fullest.max(own.len());
        self.events
            .replace(store, &id, Some(((event.time, has_partner), event.value)))
            .map(drop)
    }

    /// Notes that an event has a partner, and returns its value.
    fn pair(events: &mut Events<K, V>, store: &Store, id: &(u64, K)) -> Result<Option<V>> {
        if let Some(((_, true), value)) = events.get(store, id)? {
            return Ok(Some(value.clone()));
        }
        events.update(store, id, |entry| {
            let ((_, has_partner), value) = entry.as_mut()?;
            *has_partner = true;
            Some(value.clone())
        })
    }

    /// Forgets the events whose span has passed, and reports those that had no partner.
    fn expire(
        &mut self,
        pass: &mut Pass<'_>,
        until: Time,
        side: u8,
        mut alone: impl FnMut(Event<K, V>),
    ) -> Result<()> {
        while let Some((due, sequence, key)) = pass.fire(&mut self.timers, until) {
            if let Some(events) = self.by_key.get_mut(&key) {
                events.pop_front();
                if events.is_empty() {
                    self.by_key.remove(&key);
                }
            }
            self.expired += 1;
            let id = (sequence, key);
            if let Some(((time, false), value)) = self.events.replace(pass.store, &id, None)?
                && pass.step().node.emits_unmatched
            {
                let keys = pass.order_keys();
                let order = keys.of_row(&order_at(unmatched_position(pass, due)), &id.1);
                let order = keys.nth(&order, u64::from(side));
                let order = keys.nth(&order, sequence);
                alone(Event::computed(id.1, value, time + self.reach, order));
            }
        }
        if let Some(due) = self.timers.next_due()
            && pass.step().node.emits_unmatched
        {
            pass.hold_frontier_at(unmatched_position(pass, due));
        }
        // So seldom that it costs one look at a key for each event.
        if self.expired > self.by_key.capacity() {
            self.measure();
        }
        Ok(())
    }
}

/// The position of an unmatched event whose timer is `due`: after all that could be its partner.
fn unmatched_position(pass: &Pass<'_>, due: Time) -> Position {
    let stream_time = due.plus(-1) + pass.step().result_disorder;
    pass.order_keys().result_at(stream_time)
}

struct StreamJoin<K, L, R> {
    sorter: Sorter<K, L, R>,
    left: Buffer<K, L>,
    right: Buffer<K, R>,
    grace: Duration,
}

impl<K: Key, L: Value + Stored, R: Value + Stored> Step for StreamJoin<K, L, R> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let Self {
            sorter,
            left,
            right,
            grace,
        } = self;
        let left_events = pass.take(0);
        let right_events = pass.take(1);
        sorter.admit_both(pass, left_events, right_events)?;
        let mut out: Vec<Event<K, Pair<L, R>>> = Vec::new();
        while let Some(side) = sorter.next_side(pass)? {
            let closed = match &side {
                Side::Left(event) => pass.closed_to(event, *grace)?,
                Side::Right(event) => pass.closed_to(event, *grace)?,
            };
            match side {
                Side::Left(event) if event.time < closed => {
                    pass.late(LATE, event, LateReason::JoinClosed, closed)?;
                }
                Side::Right(event) if event.time < closed => {
                    pass.late(LATE_RIGHT, event, LateReason::JoinClosed, closed)?;
                }
                Side::Left(event) => left.add(pass, event, LEFT, right, |event, right| {
                    out.push(event.map(|_, left| (Some(left), Some(right))));
                })?,
                Side::Right(event) => right.add(pass, event, RIGHT, left, |event, left| {
                    out.push(event.map(|_, right| (Some(left), Some(right))));
                })?,
            }
        }
        let until = pass.close_until(*grace);
        let pairs = out.len();
        left.expire(pass, until, LEFT, |event| {
            out.push(event.map(|_, left| (Some(left), None)));
        })?;
        right.expire(pass, until, RIGHT, |event| {
            out.push(event.map(|_, right| (None, Some(right))));
        })?;
        out[pairs..].sort_by_key(|event| event.time);
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        vec![&mut self.left.events, &mut self.right.events]
    }

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        Some(&mut self.sorter)
    }

    fn fan_out(&self) -> usize {
        self.left.fullest.max(self.right.fullest)
    }
}
