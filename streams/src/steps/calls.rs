//! Makes an asynchronous call for each event, while the task goes on and commits.
//!
//! An event is state until its result is passed on, so a task that opens makes the open calls
//! again.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, mpsc};

use super::RESULTS;
use super::held::Held;
use crate::calls::Caller;
use crate::error::Result;
use crate::host::Job;
use crate::state::{Cache, HashMap, Persist};
use crate::task::{Event, Jobs, Pass, Setup, Step};
use crate::time::{AT_ONCE, Mark, OrderKey, order_at};
use crate::topology::{Edge, Node};
use crate::{Failed, Key, Stored, Time, Value};

/// A task reads on while it has fewer than this many events for each call that may run.
const EVENTS_PER_CALL: usize = 4;

pub(crate) fn node<K: Key, V: Value + Stored, W: Value>(
    input: Edge,
    limit: usize,
    caller: Caller<K, V, W>,
) -> Node {
    let open = move |setup: &Setup<'_>| {
        let (held, mut restored) = (Held::new(setup, 0, 1), Vec::new());
        held.events.scan(setup.store, |id, _| restored.push(id))?;
        restored.sort_by_key(|(sequence, _)| *sequence);
        Ok(Calling::<K, V, W> {
            caller: Arc::clone(&caller),
            most: limit.saturating_mul(EVENTS_PER_CALL),
            held,
            orders: Cache::paired(setup, 2),
            watermark: Time::MIN,
            next_sequence: restored
                .last()
                .map_or(0, |(sequence, _)| sequence.wrapping_add(1)),
            restored,
            open: BTreeMap::new(),
            by_key: HashMap::default(),
            started: 0,
            answers: mpsc::channel(),
        })
    };
    Node::step("map_async", vec![input], open).keyed()
}

/// The number of a call, and its result.
type Answer<W> = (u64, Result<W, String>);

struct Call<K, W> {
    id: (u64, K),
    /// The step's watermark when the event came. The next steps get no higher one before the event.
    watermark: Time,
    order: OrderKey,
    result: Option<Result<W, String>>,
    _job: Job,
}

struct Calling<K, V, W> {
    caller: Caller<K, V, W>,
    most: usize,
    /// With the event's time, and the watermark when it came.
    held: Held<K, (Time, Time), V>,
    /// The order keys of the held events, if a later operator depends on them.
    orders: Cache<(u64, K), OrderKey, ()>,
    /// The watermark of the input before the current pass.
    watermark: Time,
    next_sequence: u64,
    /// The stored events whose calls have not begun.
    restored: Vec<(u64, K)>,
    /// By number, which counts the calls that this instance has started.
    open: BTreeMap<u64, Call<K, W>>,
    /// The numbers of each key's calls, ascending.
    by_key: HashMap<K, VecDeque<u64>>,
    started: u64,
    answers: (mpsc::Sender<Answer<W>>, mpsc::Receiver<Answer<W>>),
}

impl<K: Key, V: Value + Stored, W: Value> Calling<K, V, W> {
    fn start(&mut self, pass: &Pass<'_>, id: (u64, K), order: OrderKey) -> Result<()> {
        let Some(((_, watermark), value)) = self.held.events.get(pass.store, &id)? else {
            return Ok(());
        };
        self.started += 1;
        let (number, result) = (self.started, (self.caller)(id.1.clone(), value.clone()));
        let answer = async move { (number, result.await) };
        (self.by_key.entry(id.1.clone()).or_default()).push_back(number);
        let call = Call {
            id,
            watermark: *watermark,
            order,
            result: None,
            _job: pass.host.spawn(answer, &self.answers.0),
        };
        self.open.insert(number, call);
        Ok(())
    }

    /// The key's oldest call, if that is done.
    fn take_done(&mut self, key: &K) -> Option<Call<K, W>> {
        let numbers = self.by_key.get_mut(key)?;
        let first = numbers.pop_front_if(|first| self.open[first].result.is_some())?;
        if numbers.is_empty() {
            self.by_key.remove(key);
        }
        self.open.remove(&first)
    }
}

impl<K: Key, V: Value + Stored, W: Value> Step for Calling<K, V, W> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        for id in std::mem::take(&mut self.restored) {
            let stored = self.orders.get(pass.store, &id)?;
            let order = stored.map_or(order_at(AT_ONCE), |(order, ())| order.clone());
            self.start(pass, id, order)?;
        }
        for event in pass.take::<K, V>(0) {
            let id = (self.next_sequence, event.key);
            self.next_sequence = self.next_sequence.wrapping_add(1);
            let entry = ((event.time, self.watermark), event.value);
            self.held.insert(pass, &id, entry, event.origin)?;
            if pass.step().needs.is_exact() {
                let order = Some((event.order.clone(), ()));
                self.orders.replace(pass.store, &id, order)?;
            }
            self.start(pass, id, event.order)?;
        }
        self.watermark = pass.watermark();
        let mut out = Vec::new();
        // Answers come without a record, as timers do, so they too wait for a busy step.
        let may_answer = !self.open.is_empty() && pass.may_fire();
        while may_answer && let Ok((number, result)) = self.answers.1.try_recv() {
            let Some(call) = self.open.get_mut(&number) else {
                continue;
            };
            call.result = Some(result);
            let key = call.id.1.clone();
            while let Some(Call {
                id, result, order, ..
            }) = self.take_done(&key)
            {
                if self.orders.get(pass.store, &id)?.is_some() {
                    self.orders.replace(pass.store, &id, None)?;
                }
                let done = self.held.remove(pass, &id)?.zip(result);
                out.extend(done.map(|(((time, _), value, origin), result)| Event {
                    key: id.1,
                    value: result.map_err(|reason| Failed { value, reason }),
                    time,
                    order,
                    origin,
                }));
            }
        }
        // The first call need not have the lowest, if they are from several tasks of a savepoint.
        let marks = self.open.values().map(|call| Mark {
            watermark: call.watermark,
            frontier: call.order.position,
        });
        if let Some(lowest) = marks.reduce(Mark::lowest) {
            pass.hold_at(lowest);
            let is_full = self.open.len() >= self.most;
            pass.jobs = if is_full { Jobs::Enough } else { Jobs::Some };
        }
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        let [events, carried] = self.held.caches();
        vec![events, carried, &mut self.orders]
    }
}
