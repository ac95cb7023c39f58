//! Joins the rows of one table with those of another that they refer to, in three steps.
//!
//! Each left row *subscribes* at the task of its foreign key. That task answers, and answers again
//! whenever the right row changes. Answers from different tasks overtake each other when a row
//! changes its foreign key, so each subscription has a number, and the highest wins.
//!
//! A right row can have any number of subscribers. Those that one pass cannot answer get its newest
//! value in the next ones. Where a later step needs every change, they are all answered before the
//! operator takes its next change or request.

use std::collections::{BTreeSet, VecDeque};
use std::marker::PhantomData;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::regroup::{Membership, read_key};
use super::row_times::{RisingTimes, RowTimes};
use super::version_1::OldEvents;
use super::{LEFT, RESULTS, RIGHT};
use crate::error::Result;
use crate::state::{Cache, HashMap, Persist};
use crate::task::{Event, HeldEvents, Pass, Side, Sorter, Step};
use crate::time::OrderKey;
use crate::topic::{escaped_len, key_bytes};
use crate::topology::{Edge, Node, Ordering, Rows};
use crate::{Key, Stored, Time, Value};

/// A key of a state log has less than 64 KiB, with the name of its step.
const MAX_PAIR_BYTES: usize = (64 << 10) - 256;

/// It has the foreign key as its key.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Request<L> {
    /// The bytes of the left row's key.
    left: Option<Vec<u8>>,
    number: u64,
    wish: Wish<L>,
}

#[derive(Clone, Serialize, Deserialize)]
enum Wish<L> {
    Subscribe(L),
    /// The row has another foreign key, whose task answers.
    Leave,
    Delete,
}

/// The number of a subscription, and the row of the result. It has the left row's key.
pub(crate) type Answer<W> = (u64, Option<W>);

type Combine<L, R, W> = Arc<dyn Fn(&L, Option<&R>) -> Option<W> + Send + Sync>;

fn derived(node: Node) -> Node {
    Node {
        scatters_keys: true,
        ..node.ordered(Ordering::IfExact).with_rows(Rows::Derives)
    }
}

/// The input is a table of `Membership`s.
pub(crate) fn subscribe<K: Key, J: Key, L: Value + Stored>(input: Edge) -> Node {
    derived(Node::step("join_on-left", vec![input], |setup| {
        Ok(Subscriber::<K, J, L> {
            subscriptions: Cache::new(setup, 0),
            input: RisingTimes::new(setup, 1),
            sorter: Sorter::open(setup)?,
            requests: PhantomData,
        })
    }))
}

/// The last number of a key, and the bytes of its foreign key unless its row is deleted.
type Subscription = (u64, Option<Option<Vec<u8>>>);

struct Subscriber<K, J, L> {
    subscriptions: Cache<K, Subscription, ()>,
    input: RisingTimes<K>,
    sorter: Sorter<K, Option<Membership<L>>>,
    requests: PhantomData<J>,
}

impl<K: Key, J: Key, L: Value + Stored> Step for Subscriber<K, J, L> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let mut out: Vec<Event<J, Request<L>>> = Vec::new();
        let mut buffer = Vec::new();
        let changes = pass.take(0);
        self.sorter.admit(pass, changes)?;
        while let Some(mut change) = self.sorter.next(pass)? {
            self.input
                .raise(pass.store, std::slice::from_mut(&mut change))?;
            let left = key_bytes(&change.key, &mut buffer);
            if let Some((foreign, _)) = &change.value {
                let check = || check_pair(left, foreign.as_deref());
                if pass.attempt(&change, check)?.is_none() {
                    continue;
                }
            }
            let (new, row) = change.value.unzip();
            let (number, old) = self
                .subscriptions
                .update(pass.store, &change.key, |entry| {
                    let ((last, old), ()) = entry.take().unwrap_or_default();
                    let number = u64::saturating_add(last, 1);
                    *entry = (last > 0 || new.is_some()).then(|| ((number, new.clone()), ()));
                    (number, old)
                })?;
            let end = if new.is_some() {
                Wish::Leave
            } else {
                Wish::Delete
            };
            let ended = old.filter(|old| Some(old) != new.as_ref()).zip(Some(end));
            let wishes = ended.into_iter().chain(new.zip(row.map(Wish::Subscribe)));
            for (index, (foreign, wish)) in (0..).zip(wishes) {
                let left = left.map(Vec::from);
                let (key, request) = (
                    read_key(pass, foreign.as_deref())?,
                    Request { left, number, wish },
                );
                let order = pass.order_keys().nth(&change.order, index);
                out.push(Event::computed(key, request, change.time, order));
            }
        }
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        let mut caches: Vec<&mut dyn Persist> = vec![&mut self.subscriptions];
        caches.extend(self.input.cache());
        caches
    }

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        Some(&mut self.sorter)
    }
}

/// The right side stores both keys in one, and could not skip a request that is too long for that.
fn check_pair(left: Option<&[u8]>, foreign: Option<&[u8]>) -> Result<(), String> {
    match [left, foreign].into_iter().flatten().map(escaped_len).sum() {
        ..=MAX_PAIR_BYTES => Ok(()),
        _ => Err("its key and its foreign key are too long together".into()),
    }
}

pub(crate) fn answer<K: Key, J: Key, L: Value + Stored, R: Value + Stored, W: Value>(
    requests: Edge,
    right: Edge,
    combine: Combine<L, R, W>,
) -> Node {
    let inputs = vec![requests, right];
    derived(Node::step("join_on-right", inputs, move |setup| {
        let mut step = Answerer::<K, J, L, R, W> {
            subscribers: Cache::paired(setup, 0),
            rows: Cache::new(setup, 1),
            unanswered: Cache::new(setup, 2),
            row_times: RowTimes::new(setup, 3),
            right: RisingTimes::new(setup, 4),
            sorter: Sorter::open(setup)?,
            old_requests: OldEvents::if_in_time_order(setup, 5, 6)?,
            old_changes: OldEvents::if_in_time_order(setup, 7, 8)?,
            due: VecDeque::new(),
            by_foreign_key: HashMap::default(),
            fullest: 0,
            answers_all_at_once: false,
            combine: Arc::clone(&combine),
            out: Vec::new(),
        };
        step.subscribers.scan(setup.store, |(left, foreign), _| {
            let subscribed = step.by_foreign_key.entry(foreign).or_default();
            subscribed.insert(left);
            step.fullest = step.fullest.max(subscribed.len());
        })?;
        (step.unanswered).scan(setup.store, |foreign, _| step.due.push_back(foreign))?;
        Ok(step)
    }))
}

/// How many subscribers of a right row to answer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    /// As many as the pass allows.
    Part,
    All,
}

struct Answerer<K, J, L, R, W> {
    /// By the bytes of the left key and the foreign key, with the subscription's number.
    subscribers: Cache<(Option<Bytes>, J), u64, L>,
    rows: Cache<J, (), R>,
    /// The time of a right row's change, and the first left key that has not got it.
    unanswered: Cache<J, (Time, Option<Vec<u8>>), ()>,
    /// When each right row has last changed, if the result is exact. An answer is as new as both
    /// of its rows.
    row_times: RowTimes<J>,
    right: RisingTimes<J>,
    sorter: Sorter<J, Request<L>, Option<R>>,
    old_requests: Option<OldEvents<J, Request<L>>>,
    old_changes: Option<OldEvents<J, Option<R>>>,
    /// It has at least the keys of `unanswered`.
    due: VecDeque<J>,
    by_foreign_key: HashMap<J, BTreeSet<Option<Bytes>>>,
    /// No right row has more subscribers.
    fullest: usize,
    /// A later step needs every change, and no sorter stops this one when a pass has had enough.
    answers_all_at_once: bool,
    combine: Combine<L, R, W>,
    out: Vec<Event<K, Answer<W>>>,
}

impl<K: Key, J: Key, L: Stored, R: Stored, W> Answerer<K, J, L, R, W> {
    fn request(&mut self, pass: &mut Pass<'_>, mut event: Event<J, Request<L>>) -> Result<()> {
        pass.order_keys().of_input(&mut event.order, LEFT);
        let Request { left, number, wish } = event.value;
        let id = (left.map(Bytes::from), event.key);
        let subscribed = self.by_foreign_key.entry(id.1.clone()).or_default();
        if let Wish::Subscribe(row) = wish {
            subscribed.insert(id.0.clone());
            self.fullest = self.fullest.max(subscribed.len());
            (self.subscribers).replace(pass.store, &id, Some((number, row)))?;
            let changed_at = self.row_times.last(pass.store, &id.1)?;
            let time = event.time.max(changed_at.unwrap_or(Time::MIN));
            return self.answer(pass, &id, time, &event.order);
        }
        subscribed.remove(&id.0);
        if subscribed.is_empty() {
            self.by_foreign_key.remove(&id.1);
        }
        self.subscribers.replace(pass.store, &id, None)?;
        if matches!(wish, Wish::Delete) {
            let key = read_key(pass, id.0.as_deref())?;
            self.out.push(Event::computed(
                key,
                (number, None),
                event.time,
                event.order,
            ));
        }
        Ok(())
    }

    /// Answers the subscribers that have not got the last change of a right row.
    fn resume(&mut self, pass: &mut Pass<'_>, foreign: J, extent: Extent) -> Result<()> {
        let Some(((time, first), ())) = self.unanswered.replace(pass.store, &foreign, None)? else {
            return Ok(());
        };
        // In an exact table that change is the last one that the sorter has released.
        let mut order = self.sorter.last_order();
        pass.order_keys().of_input(&mut order, RIGHT);
        let change = Event::computed(foreign, (), time, order);
        self.answer_from(pass, change, first.map(Bytes::from), extent)
    }

    /// Answers the subscribers of a right row, from the left key `first` on.
    fn answer_from(
        &mut self,
        pass: &mut Pass<'_>,
        change: Event<J, ()>,
        first: Option<Bytes>,
        extent: Extent,
    ) -> Result<()> {
        let time = change.time;
        let mut id = (None, change.key);
        let mut from = Bound::Included(first);
        while let Some(subscribed) = self.by_foreign_key.get(&id.1)
            && let Some(left) = subscribed.range((from, Bound::Unbounded)).next().cloned()
        {
            if extent == Extent::Part && !pass.may_fire() {
                let rest = Some(((time, left.map(Vec::from)), ()));
                if self.unanswered.replace(pass.store, &id.1, rest)?.is_none() {
                    self.due.push_back(id.1);
                }
                break;
            }
            from = Bound::Excluded(left.clone());
            id.0 = left;
            self.answer(pass, &id, time, &change.order)?;
        }
        Ok(())
    }

    fn change(&mut self, pass: &mut Pass<'_>, change: Event<J, Option<R>>) -> Result<()> {
        let (mut change, row) = change.split();
        if row.is_none() && self.rows.get(pass.store, &change.key)?.is_none() {
            return Ok(());
        }
        if pass.step().needs.is_exact() {
            self.row_times.raise(pass.store, &mut change)?;
        }
        self.rows
            .replace(pass.store, &change.key, row.map(|row| ((), row)))?;
        pass.order_keys().of_input(&mut change.order, RIGHT);
        self.answer_from(pass, change, None, Extent::Part)
    }

    fn answer(
        &mut self,
        pass: &mut Pass<'_>,
        id: &(Option<Bytes>, J),
        time: Time,
        cause: &OrderKey,
    ) -> Result<()> {
        let right = self.rows.get(pass.store, &id.1)?.map(|(_, row)| row);
        if let Some((number, left)) = self.subscribers.get(pass.store, id)? {
            let order = pass.order_keys().of_row(cause, &id.0);
            let event = Event::computed(read_key(pass, id.0.as_deref())?, (), time, order);
            let row = pass.attempt(&event, || Ok((self.combine)(left, right)))?;
            self.out.push(event.with((*number, row.flatten())));
        }
        Ok(())
    }
}

impl<K: Key, J: Key, L: Value + Stored, R: Value + Stored, W: Value> Step
    for Answerer<K, J, L, R, W>
{
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        self.answers_all_at_once = pass.step().needs.every_change && !pass.step().waits.sorts();
        while !pass.has_fired_enough()
            && let Some(foreign) = self.due.pop_front()
        {
            self.resume(pass, foreign, Extent::Part)?;
        }
        let mut requests = pass.take(0);
        let mut changes = pass.take(1);
        self.right.raise(pass.store, &mut changes)?;
        if let (Some(old_requests), Some(old_changes)) =
            (&mut self.old_requests, &mut self.old_changes)
        {
            old_requests.move_to(pass, &mut requests)?;
            old_changes.move_to(pass, &mut changes)?;
        }
        self.sorter.admit_both(pass, requests, changes)?;
        // Once the pass has had enough, the sorter releases only what cannot wait.
        while let Some(side) = self.sorter.next_side(pass)? {
            if pass.step().needs.every_change && !self.due.is_empty() {
                let (Side::Left(Event { key, .. }) | Side::Right(Event { key, .. })) = &side;
                self.resume(pass, key.clone(), Extent::All)?;
            }
            match side {
                Side::Left(request) => self.request(pass, request)?,
                Side::Right(change) => self.change(pass, change)?,
            }
        }
        if !self.due.is_empty() {
            pass.hold();
        }
        pass.put(RESULTS, std::mem::take(&mut self.out));
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        let mut caches: Vec<&mut dyn Persist> = vec![
            &mut self.subscribers,
            &mut self.rows,
            &mut self.unanswered,
            self.row_times.cache(),
        ];
        caches.extend(self.right.cache());
        caches.extend(self.old_requests.iter_mut().flat_map(OldEvents::caches));
        caches.extend(self.old_changes.iter_mut().flat_map(OldEvents::caches));
        caches
    }

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        Some(&mut self.sorter)
    }

    fn fan_out(&self) -> usize {
        if self.answers_all_at_once {
            self.fullest
        } else {
            1
        }
    }
}

/// Makes a table of the answers.
pub(crate) fn collect<K: Key, W: Value + Stored>(answers: Edge) -> Node {
    let node = Node::step("join_on", vec![answers], |setup| {
        Ok(Collector::<K, W> {
            newest: Cache::new(setup, 0),
            times: RowTimes::new(setup, 1),
            sorter: Sorter::open(setup)?,
            old_answers: OldEvents::if_in_time_order(setup, 2, 3)?,
        })
    });
    node.sortable().ordered(Ordering::IfExact)
}

struct Collector<K, W> {
    /// The highest number of each key, and whether the result has a row for it.
    newest: Cache<K, (u64, bool), ()>,
    times: RowTimes<K>,
    sorter: Sorter<K, Answer<W>>,
    old_answers: Option<OldEvents<K, Answer<W>>>,
}

impl<K: Key, W: Value + Stored> Step for Collector<K, W> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let mut answers = pass.take(0);
        if let Some(old) = &mut self.old_answers {
            old.move_to(pass, &mut answers)?;
        }
        self.sorter.admit(pass, answers)?;
        let mut out = Vec::new();
        while let Some(answer) = self.sorter.next(pass)? {
            let (mut event, (number, row)) = answer.split();
            let is_news = self.newest.update(pass.store, &event.key, |entry| {
                let ((newest, has_row), ()) = entry.get_or_insert_default();
                if number < *newest {
                    return false;
                }
                *newest = number;
                std::mem::replace(has_row, row.is_some()) || row.is_some()
            })?;
            if is_news {
                self.times.raise(pass.store, &mut event)?;
                out.push(event.with(row));
            }
        }
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        let mut caches: Vec<&mut dyn Persist> = vec![&mut self.newest, self.times.cache()];
        caches.extend(self.old_answers.iter_mut().flat_map(OldEvents::caches));
        caches
    }

    fn sorter(&mut self) -> Option<&mut dyn HeldEvents> {
        Some(&mut self.sorter)
    }
}
