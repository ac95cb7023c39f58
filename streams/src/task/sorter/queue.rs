//! The events of one input of a sorter, as sorted runs that are merged while they are released.

use std::cmp::Ordering;
use std::collections::binary_heap::PeekMut;
use std::collections::{BinaryHeap, VecDeque};

use highwater_streams_plan::held::{HeldEvent, SortKey};

use super::block::{Blocks, Sources, StoredBlock};
use super::gate::{First, Gate};
use crate::error::Result;
use crate::metadata::Carried;
use crate::task::chunk::Arrival;
use crate::task::{Event, Origin, Pass, Setup, StateLog};
use crate::time::{OrderKey, Position, order_at};
use crate::topology::Waits;
use crate::{BoxError, Key, Stored};

/// An event that waits beyond its pass. Its [`Origin`] is void.
pub(super) struct Held<K, V> {
    pub(super) event: Event<K, V>,
    pub(super) origin: KeptOrigin,
}

/// What the [`Origin`] of a held event referred to.
#[derive(Default)]
pub(super) struct KeptOrigin {
    pub(super) arrival: Option<Arrival>,
    /// Few events have this.
    pub(super) carried: Option<Box<Carried>>,
}

/// Held events in ascending order. There is at least one.
struct Run<K, V> {
    /// Empty if they are only in the store.
    events: VecDeque<Held<K, V>>,
    /// The key of the first event, while they are only in the store.
    first: OrderKey,
    /// Of events with equal keys, those of the older run go first.
    age: u64,
    /// `None` until a commit has written them.
    block: Option<StoredBlock>,
    /// An event was released since the last commit.
    is_used: bool,
}

impl<K, V> Run<K, V> {
    fn first(&self) -> &OrderKey {
        let loaded = self.events.front();
        loaded.map_or(&self.first, |held| &held.event.order)
    }
}

/// The run with the lowest key is the greatest, so that it is at the top of the heap.
impl<K, V> Ord for Run<K, V> {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.first(), other.age).cmp(&(self.first(), self.age))
    }
}

impl<K, V> PartialOrd for Run<K, V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<K, V> PartialEq for Run<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl<K, V> Eq for Run<K, V> {}

pub(super) struct Queue<K, V> {
    is_left: bool,
    /// The events of this pass.
    arrived: VecDeque<Event<K, V>>,
    runs: BinaryHeap<Run<K, V>>,
    next_age: u64,
    blocks: Blocks<V>,
    /// The blocks whose last event was released since the last flush.
    used_up: Vec<StoredBlock>,
    unwritten_bytes: usize,
}

impl<K: Key, V: Stored> Queue<K, V> {
    pub(super) fn new(setup: &Setup<'_>, is_left: bool) -> Self {
        Self {
            is_left,
            arrived: VecDeque::new(),
            runs: BinaryHeap::new(),
            next_age: 0,
            blocks: Blocks::new(setup, is_left),
            used_up: Vec::new(),
            unwritten_bytes: 0,
        }
    }

    /// Adds a block that the store has, given its first event.
    pub(super) fn restore(&mut self, block: StoredBlock, first: HeldEvent<'_>) -> Result<()> {
        self.blocks.check_type(&first)?;
        self.next_age = self.next_age.max(block.number.saturating_add(1));
        self.runs.push(Run {
            events: VecDeque::new(),
            first: OrderKey {
                position: first.sort_key.position,
                path: first.sort_key.path,
            },
            age: block.number,
            block: Some(block),
            is_used: false,
        });
        Ok(())
    }

    pub(super) fn admit(&mut self, pass: &Pass<'_>, mut events: Vec<Event<K, V>>) {
        let waits = pass.step().waits;
        if waits == Waits::ForEventTime {
            for event in &mut events {
                let stream_time = event.time.max(pass.own_watermark(event));
                event.order = if self.is_left {
                    pass.order_keys().sorted(&event.order, stream_time)
                } else {
                    pass.order_keys().retimed(&event.order, stream_time)
                };
            }
        }
        if waits == Waits::ForWatermark {
            // A straggler's window would close while it waited for its new position.
            for event in events.iter_mut().filter(|it| it.order.is_straggler()) {
                let stream_time = event.time + pass.step().disorder;
                let last = Position::start_of(stream_time.as_millis(), Position::RESULT);
                event.order.position = event.order.position.min(last.then_by_clock());
            }
        }
        if waits.sorts() {
            events.sort_by(|one, other| one.order.cmp(&other.order));
        }
        self.arrived = events.into();
    }

    #[inline]
    pub(super) fn holds_nothing(&self) -> bool {
        self.runs.is_empty()
    }

    #[inline]
    pub(super) fn pop_arrived(&mut self) -> Option<Event<K, V>> {
        self.arrived.pop_front()
    }

    /// Loads the first run from the store if its turn may have come.
    #[inline]
    pub(super) fn load_due(&mut self, pass: &Pass<'_>, gate: &Gate) -> Result<()> {
        while let Some(run) = self.runs.peek()
            && run.events.is_empty()
            && gate.may_be_due(pass, run.first.position)
        {
            let mut run = self.runs.pop().expect("the heap has a first run");
            self.load(pass, &mut run, gate.opened_at())?;
            if run.events.is_empty() {
                self.used_up.extend(run.block);
            } else {
                self.runs.push(run);
            }
        }
        Ok(())
    }

    /// Takes all events out of their blocks, so that the next commit writes them again.
    pub(super) fn load_all(&mut self, pass: &Pass<'_>, opened_at: &SortKey) -> Result<()> {
        for mut run in std::mem::take(&mut self.runs) {
            self.load(pass, &mut run, opened_at)?;
            self.used_up.extend(run.block.take());
            if !run.events.is_empty() {
                self.runs.push(run);
            }
        }
        Ok(())
    }

    #[cold]
    fn load(&self, pass: &Pass<'_>, run: &mut Run<K, V>, opened_at: &SortKey) -> Result<()> {
        if let Some(block) = &run.block {
            run.events = self.blocks.read(pass, block, opened_at)?;
        }
        Ok(())
    }

    /// Whether the first event is one that has waited.
    #[inline]
    fn first_run(&self, pass: &Pass<'_>) -> Option<&Run<K, V>> {
        let run = self.runs.peek()?;
        let arrived = self.arrived.front().filter(|_| pass.step().waits.sorts());
        Some(run).filter(|run| arrived.is_none_or(|event| *run.first() <= event.order))
    }

    #[inline]
    pub(super) fn first(&self, pass: &Pass<'_>) -> Option<First<'_>> {
        let held = self.first_run(pass).map(Run::first);
        Some(First {
            order: held.or_else(|| Some(&self.arrived.front()?.order))?,
            is_left: self.is_left,
            is_held: held.is_some(),
        })
    }

    /// Removes the first event, and gives it `order` if there is one. `None` if the event is
    /// dropped, because it has made an operator panic.
    #[inline]
    pub(super) fn pop(
        &mut self,
        pass: &mut Pass<'_>,
        order: Option<OrderKey>,
    ) -> Option<Event<K, V>> {
        let mut event = if self.first_run(pass).is_some() {
            self.pop_held(pass)
        } else {
            self.arrived.pop_front()
        };
        if let (Some(event), Some(order)) = (&mut event, order) {
            event.order = order;
        }
        event
    }

    fn pop_held(&mut self, pass: &mut Pass<'_>) -> Option<Event<K, V>> {
        let mut run = self.runs.peek_mut().expect("the heap has a first run");
        let held = run.events.pop_front().expect("a run that is due is loaded");
        run.is_used = true;
        if run.block.is_none() {
            self.unwritten_bytes = self.unwritten_bytes.saturating_sub(held.estimated_bytes());
        }
        if run.events.is_empty() {
            self.used_up.extend(PeekMut::pop(run).block);
        }
        let Held { mut event, origin } = held;
        if let Some(arrival) = origin.arrival {
            if pass.drops_held(usize::from(!self.is_left), &arrival) {
                return None;
            }
            event.origin = pass.chunk.add(arrival);
        }
        if let Some(carried) = origin.carried {
            event.origin = pass.carry(event.origin, *carried);
        }
        Some(event)
    }

    /// Holds the events of this pass that were not released.
    pub(super) fn keep_rest(&mut self, pass: &mut Pass<'_>) {
        if self.arrived.is_empty() {
            return;
        }
        let events: VecDeque<_> = std::mem::take(&mut self.arrived)
            .into_iter()
            .map(|event| Held::new(pass, event))
            .collect();
        self.unwritten_bytes += events.iter().map(Held::estimated_bytes).sum::<usize>();
        self.push_run(events, None);
    }

    fn push_run(&mut self, events: VecDeque<Held<K, V>>, block: Option<StoredBlock>) {
        self.runs.push(Run {
            events,
            first: order_at(Position::MIN),
            age: self.next_age,
            block,
            is_used: false,
        });
        self.next_age += 1;
    }

    /// Merges the runs that are not stored yet, and writes them as blocks.
    pub(super) fn flush(
        &mut self,
        log: &mut StateLog,
        sources: &Sources<'_>,
        next_block: &mut u64,
    ) -> Result<(), BoxError> {
        for block in self.used_up.drain(..) {
            self.blocks.delete(log, &block)?;
        }
        self.unwritten_bytes = 0;
        if self.runs.iter().all(|run| run.block.is_some()) {
            return Ok(());
        }
        let (stored, mut unwritten): (Vec<_>, Vec<_>) = std::mem::take(&mut self.runs)
            .into_iter()
            .partition(|run| run.block.is_some());
        self.runs = stored.into();
        unwritten.sort_unstable_by_key(|run| run.age);
        let mut events = Vec::with_capacity(unwritten.iter().map(|run| run.events.len()).sum());
        for run in unwritten {
            events.extend(run.events);
        }
        events.sort_by(|one, other| one.event.order.cmp(&other.event.order));
        let mut rest = VecDeque::from(events);
        while !rest.is_empty() {
            let (block, count) =
                self.blocks
                    .write(log, sources, *next_block, rest.make_contiguous())?;
            *next_block += 1;
            self.push_run(rest.drain(..count).collect(), Some(block));
        }
        Ok(())
    }

    /// Drops the runs from memory whose turn comes last, if more than `limit` bytes are loaded.
    pub(super) fn committed(&mut self, limit: usize) {
        let mut loaded_bytes = 0;
        let mut runs = std::mem::take(&mut self.runs).into_sorted_vec();
        for run in runs.iter_mut().rev() {
            let is_used = std::mem::take(&mut run.is_used);
            let (Some(block), Some(first)) = (&mut run.block, run.events.front()) else {
                continue;
            };
            // For small events, the fixed part in memory is larger than the stored form.
            loaded_bytes += block.bytes + run.events.capacity() * size_of::<Held<K, V>>();
            if loaded_bytes > limit && !is_used {
                run.first = first.event.order.clone();
                block.remaining = Some(run.events.len());
                run.events = VecDeque::new();
            }
        }
        self.runs = runs.into();
    }

    pub(super) fn unwritten_bytes(&self) -> usize {
        self.unwritten_bytes
    }
}

impl<K, V> Held<K, V> {
    fn new(pass: &Pass<'_>, mut event: Event<K, V>) -> Self {
        let origin = std::mem::replace(&mut event.origin, Origin::NONE);
        let origin = KeptOrigin {
            arrival: pass.chunk.arrival(origin).cloned(),
            carried: pass.chunk.carried(origin).cloned().map(Box::new),
        };
        Self { event, origin }
    }

    /// A value is measured only when it is written, so its record stands for it.
    fn estimated_bytes(&self) -> usize {
        let arrival = self.origin.arrival.as_ref();
        let value = arrival.and_then(|arrival| arrival.record.value.as_ref());
        size_of::<Self>() + 2 * value.map_or(0, |value| value.len())
    }
}
