//! Joins the rows of one table with those of another that they refer to, in three steps.
//!
//! Each left row *subscribes* at the task of its foreign key. That task answers, and answers again
//! whenever the right row changes. Answers from different tasks overtake each other when a row
//! changes its foreign key, so each subscription has a number, and the highest wins.
//!
//! A right row can have any number of subscribers. Those that one pass cannot answer get its newest
//! value in the next ones. Where a later step needs every change, they are all answered before the
//! row or one of its subscriptions changes again.

use std::collections::{BTreeSet, VecDeque};
use std::marker::PhantomData;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::RESULTS;
use super::regroup::{Membership, read_key};
use super::row_times::RowTimes;
use super::time_order::{Sides, TableInput, Waiting};
use crate::error::Result;
use crate::state::{Cache, HashMap, Persist};
use crate::task::{Event, Pass, Side, Step};
use crate::topic::{escaped_len, key_bytes};
use crate::topology::{Edge, Node, Rows};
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
        ..node.keyed().with_rows(Rows::Derives)
    }
}

/// The input is a table of `Membership`s.
pub(crate) fn subscribe<K: Key, J: Key, L: Value>(input: Edge) -> Node {
    derived(Node::step("join_on-left", vec![input], |setup| {
        Ok(Subscriber::<K, J, L> {
            subscriptions: Cache::new(setup, 0),
            input: TableInput::new(setup, 1),
            requests: PhantomData,
        })
    }))
}

/// The last number of a key, and the bytes of its foreign key unless its row is deleted.
type Subscription = (u64, Option<Option<Vec<u8>>>);

struct Subscriber<K, J, L> {
    subscriptions: Cache<K, Subscription, ()>,
    input: TableInput<K>,
    requests: PhantomData<(J, L)>,
}

impl<K: Key, J: Key, L: Value> Step for Subscriber<K, J, L> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let mut out: Vec<Event<J, Request<L>>> = Vec::new();
        let mut buffer = Vec::new();
        for change in self.input.take::<Membership<L>>(pass, 0)? {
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
            for (foreign, wish) in ended.into_iter().chain(new.zip(row.map(Wish::Subscribe))) {
                let left = left.map(Vec::from);
                let (key, request) = (
                    read_key(pass, foreign.as_deref())?,
                    Request { left, number, wish },
                );
                out.push(Event::computed(key, request, change.time));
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
            right: TableInput::new(setup, 4),
            waiting: Sides::open(setup, [5, 6], [7, 8])?,
            due: VecDeque::new(),
            due_since: Time::MAX,
            by_foreign_key: HashMap::default(),
            fullest: 0,
            needs_every_change: setup.needs_every_change,
            combine: Arc::clone(&combine),
            out: Vec::new(),
        };
        step.subscribers.scan(setup.store, |(left, foreign), _| {
            let subscribed = step.by_foreign_key.entry(foreign).or_default();
            subscribed.insert(left);
            step.fullest = step.fullest.max(subscribed.len());
        })?;
        (step.unanswered).scan(setup.store, |foreign, (time, _)| {
            step.due.push_back(foreign);
            step.due_since = step.due_since.min(time);
        })?;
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
    /// When each right row has last changed, if a later step goes by time. A request can be older,
    /// because it has passed a moved topic.
    row_times: RowTimes<J>,
    right: TableInput<J>,
    waiting: Sides<J, Request<L>, Option<R>>,
    /// It has at least the keys of `unanswered`.
    due: VecDeque<J>,
    /// No change in `unanswered` is older.
    due_since: Time,
    by_foreign_key: HashMap<J, BTreeSet<Option<Bytes>>>,
    /// No right row has more subscribers.
    fullest: usize,
    needs_every_change: bool,
    combine: Combine<L, R, W>,
    out: Vec<Event<K, Answer<W>>>,
}

impl<K: Key, J: Key, L: Stored, R: Stored, W> Answerer<K, J, L, R, W> {
    fn request(&mut self, pass: &mut Pass<'_>, event: Event<J, Request<L>>) -> Result<()> {
        let Request { left, number, wish } = event.value;
        let id = (left.map(Bytes::from), event.key);
        let subscribed = self.by_foreign_key.entry(id.1.clone()).or_default();
        if let Wish::Subscribe(row) = wish {
            subscribed.insert(id.0.clone());
            self.fullest = self.fullest.max(subscribed.len());
            (self.subscribers).replace(pass.store, &id, Some((number, row)))?;
            let changed_at = self.row_times.last(pass.store, &id.1)?;
            return self.answer(pass, &id, event.time.max(changed_at.unwrap_or(Time::MIN)));
        }
        subscribed.remove(&id.0);
        if subscribed.is_empty() {
            self.by_foreign_key.remove(&id.1);
        }
        self.subscribers.replace(pass.store, &id, None)?;
        if matches!(wish, Wish::Delete) {
            let key = read_key(pass, id.0.as_deref())?;
            self.out
                .push(Event::computed(key, (number, None), event.time));
        }
        Ok(())
    }

    /// Answers the subscribers that have not got the last change of a right row.
    fn resume(&mut self, pass: &mut Pass<'_>, foreign: J, extent: Extent) -> Result<()> {
        let Some(((time, first), ())) = self.unanswered.replace(pass.store, &foreign, None)? else {
            return Ok(());
        };
        self.answer_from(pass, foreign, first.map(Bytes::from), time, extent)
    }

    /// Answers the subscribers of a right row, from the left key `first` on.
    fn answer_from(
        &mut self,
        pass: &mut Pass<'_>,
        foreign: J,
        first: Option<Bytes>,
        time: Time,
        extent: Extent,
    ) -> Result<()> {
        let (mut id, mut from) = ((None, foreign), Bound::Included(first));
        while let Some(subscribed) = self.by_foreign_key.get(&id.1)
            && let Some(left) = subscribed.range((from, Bound::Unbounded)).next().cloned()
        {
            if extent == Extent::Part && !pass.may_fire() {
                self.due_since = self.due_since.min(time);
                let rest = Some(((time, left.map(Vec::from)), ()));
                if self.unanswered.replace(pass.store, &id.1, rest)?.is_none() {
                    self.due.push_back(id.1);
                }
                break;
            }
            from = Bound::Excluded(left.clone());
            id.0 = left;
            self.answer(pass, &id, time)?;
        }
        Ok(())
    }

    fn answer(&mut self, pass: &mut Pass<'_>, id: &(Option<Bytes>, J), time: Time) -> Result<()> {
        // The answers are sorted, so none for a late change of the row may be older than this one.
        if pass.step().node.in_time_order {
            self.row_times.note(pass.store, &id.1, time)?;
        }
        let right = self.rows.get(pass.store, &id.1)?.map(|(_, row)| row);
        if let Some((number, left)) = self.subscribers.get(pass.store, id)? {
            let event = Event::computed(read_key(pass, id.0.as_deref())?, (), time);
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
        while !pass.has_fired_enough()
            && let Some(foreign) = self.due.pop_front()
        {
            self.resume(pass, foreign, Extent::Part)?;
        }
        let (requests, changes) = (pass.take(0), self.right.take(pass, 1)?);
        let mut admitted = self.waiting.admit(pass, requests, changes)?;
        while let Some(side) = self.waiting.next(pass, &mut admitted)? {
            if self.needs_every_change && !self.due.is_empty() {
                let (Side::Left(Event { key, .. }) | Side::Right(Event { key, .. })) = &side;
                self.resume(pass, key.clone(), Extent::All)?;
            }
            match side {
                Side::Left(request) => self.request(pass, request)?,
                Side::Right(mut change) => {
                    if change.value.is_none() && self.rows.get(pass.store, &change.key)?.is_none() {
                        continue;
                    }
                    if pass.step().needs.time {
                        self.row_times.raise(pass.store, &mut change)?;
                    }
                    let row = change.value.map(|row| ((), row));
                    self.rows.replace(pass.store, &change.key, row)?;
                    self.answer_from(pass, change.key, None, change.time, Extent::Part)?;
                }
            }
        }
        if self.due.is_empty() {
            self.due_since = Time::MAX;
        } else {
            pass.hold_at(self.due_since);
            // A later lookup must wait for the answers that are still to come.
            pass.frontier = Time::MIN;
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
        caches.extend(self.waiting.caches());
        caches
    }

    fn fan_out(&self) -> usize {
        match self.needs_every_change {
            true => self.fullest,
            false => 1,
        }
    }
}

/// Makes a table of the answers.
pub(crate) fn collect<K: Key, W: Value + Stored>(answers: Edge) -> Node {
    let node = Node::step("join_on", vec![answers], |setup| {
        Ok(Collector::<K, W> {
            newest: Cache::new(setup, 0),
            times: RowTimes::new(setup, 1),
            waiting: Waiting::open(setup, [2, 3])?,
        })
    });
    node.sortable()
}

struct Collector<K, W> {
    /// The highest number of each key, and whether the result has a row for it.
    newest: Cache<K, (u64, bool), ()>,
    times: RowTimes<K>,
    waiting: Waiting<K, Answer<W>>,
}

impl<K: Key, W: Value + Stored> Step for Collector<K, W> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let (arrived, mut out) = (pass.take(0), Vec::new());
        for answer in self.waiting.sort(pass, arrived)? {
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
        caches.extend(self.waiting.caches());
        caches
    }
}
