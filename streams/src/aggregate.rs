//! Ways to reduce many values to one.
//!
//! A pair or triple of aggregates is an aggregate too. Closures need the type of their argument:
//!
//! ```
//! use highwater_streams::aggregate::{count, mean};
//! # struct Reading { celsius: f64 }
//! let summary = (count(), mean(|reading: &Reading| reading.celsius));
//! ```

use std::any::TypeId;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::{AddAssign, SubAssign};

use crate::error::{Error, Result};
use crate::exact_sum::{VisitSum, as_float};
use crate::{Stored, Time, Value};

/// Reduces the values of a key, or of a key in a window, to one result.
pub trait Aggregate<V>: Send + Sync + 'static {
    /// What is kept between values.
    type State: Stored;
    /// The result.
    type Output: Value;

    /// The state before the first value.
    fn start(&self) -> Self::State;
    /// Adds a value.
    fn add(&self, state: &mut Self::State, value: &V, time: Time);
    /// Adds the state of a later session, when two sessions become one.
    fn merge(&self, state: &mut Self::State, later: Self::State);
    /// The result. It is only asked of a state that holds at least one value.
    fn finish(&self, state: &Self::State) -> Self::Output;

    /// Whether the result is the same for any order of the values. If so, events need not wait for
    /// their turn. False unless overridden, which is always safe.
    fn commutes(&self) -> bool {
        false
    }

    /// False if `finish` has nothing to give for the state.
    #[doc(hidden)]
    fn has_result(&self, _state: &Self::State) -> bool {
        true
    }
}

/// Refuses a stored state that no value has gone into.
pub(crate) fn check_stored<V, A: Aggregate<V>>(aggregate: &A, state: &A::State) -> Result<()> {
    match aggregate.has_result(state) {
        true => Ok(()),
        false => Err(Error::Incompatible("an aggregate holds no value".into())),
    }
}

/// An aggregate that values can leave again, as [`Table::regroup`](crate::Table::regroup) needs.
pub trait Retract<V>: Aggregate<V> {
    /// Adds a value that may be removed later. Override it if that needs more state than `add`.
    fn insert(&self, state: &mut Self::State, value: &V, time: Time) {
        self.add(state, value, time);
    }

    /// Removes a value that was inserted.
    fn remove(&self, state: &mut Self::State, value: &V);

    /// Like [`Aggregate::commutes`] in `regroup`, which keeps sums of floats exact.
    #[doc(hidden)]
    fn commutes_with_exact_sums(&self) -> bool {
        self.commutes()
    }

    /// Visits the sums of floats in a state, always the same ones. `regroup` keeps them exact.
    #[doc(hidden)]
    fn visit_float_sums(&self, _state: &mut Self::State, _visit: &mut VisitSum<'_, V>) {}
}

/// The number of values.
pub fn count() -> Count {
    Count
}

/// See [`count`].
pub struct Count;

impl<V> Aggregate<V> for Count {
    type State = u64;
    type Output = u64;

    fn start(&self) -> u64 {
        0
    }
    fn add(&self, state: &mut u64, _: &V, _: Time) {
        *state = state.saturating_add(1);
    }
    fn merge(&self, state: &mut u64, later: u64) {
        *state = state.saturating_add(later);
    }
    fn commutes(&self) -> bool {
        true
    }
    fn finish(&self, state: &u64) -> u64 {
        *state
    }
}

impl<V> Retract<V> for Count {
    fn remove(&self, state: &mut u64, _: &V) {
        *state -= 1;
    }
}

/// Combines values with a function: the first with the second, the result with the third, and so
/// on.
pub fn reduce<V, F: Fn(V, V) -> V>(combine: F) -> Reduce<F> {
    Reduce(combine)
}

/// See [`reduce`].
pub struct Reduce<F>(F);

impl<V: Value + Stored, F: Fn(V, V) -> V + Send + Sync + 'static> Aggregate<V> for Reduce<F> {
    /// An `Option` would lose a value that is `None` itself.
    type State = Vec<V>;
    type Output = V;

    fn start(&self) -> Vec<V> {
        Vec::with_capacity(1)
    }
    fn add(&self, state: &mut Vec<V>, value: &V, _: Time) {
        let reduced = match state.pop() {
            Some(so_far) => self.0(so_far, value.clone()),
            None => value.clone(),
        };
        state.push(reduced);
    }
    fn merge(&self, state: &mut Vec<V>, later: Vec<V>) {
        for value in &later {
            self.add(state, value, Time::MIN);
        }
    }
    fn finish(&self, state: &Vec<V>) -> V {
        state[0].clone()
    }
    fn has_result(&self, state: &Vec<V>) -> bool {
        !state.is_empty()
    }
}

/// An initial state and a function that adds a value to it. Sessions cannot use it.
pub(crate) struct Fold<S, F>(pub(crate) S, pub(crate) F);

impl<V, S: Value + Stored, F: Fn(&mut S, &V) + Send + Sync + 'static> Aggregate<V> for Fold<S, F> {
    type State = S;
    type Output = S;

    fn start(&self) -> S {
        self.0.clone()
    }
    fn add(&self, state: &mut S, value: &V, _: Time) {
        self.1(state, value);
    }
    fn merge(&self, _: &mut S, _: S) {
        unreachable!("`Windowing::fold` refuses sessions")
    }
    fn finish(&self, state: &S) -> S {
        state.clone()
    }
}

/// The sum of a number in each value.
pub fn sum<V, N, F: Fn(&V) -> N>(number: F) -> Sum<F> {
    Sum(number)
}

/// See [`sum`].
pub struct Sum<F>(F);

/// A sum of floats rounds differently in another order, and that of any other type is unknown.
fn is_integer<N: 'static>() -> bool {
    macro_rules! is_one_of {
        ($($integer:ty),*) => { $(TypeId::of::<N>() == TypeId::of::<$integer>())||* };
    }
    is_one_of!(
        u8, u16, u32, u64, u128, usize, i8, i16, i32, i64, i128, isize
    )
}

impl<V, N, F> Aggregate<V> for Sum<F>
where
    N: Value + Stored + Default + AddAssign,
    F: Fn(&V) -> N + Send + Sync + 'static,
{
    type State = N;
    type Output = N;

    fn start(&self) -> N {
        N::default()
    }
    fn add(&self, state: &mut N, value: &V, _: Time) {
        *state += self.0(value);
    }
    fn merge(&self, state: &mut N, later: N) {
        *state += later;
    }
    fn commutes(&self) -> bool {
        is_integer::<N>()
    }
    fn finish(&self, state: &N) -> N {
        state.clone()
    }
}

impl<V, N, F> Retract<V> for Sum<F>
where
    N: Value + Stored + Default + AddAssign + SubAssign,
    F: Fn(&V) -> N + Send + Sync + 'static,
{
    fn remove(&self, state: &mut N, value: &V) {
        *state -= self.0(value);
    }
    fn commutes_with_exact_sums(&self) -> bool {
        is_integer::<N>() || as_float(&mut N::default()).is_some()
    }
    fn visit_float_sums(&self, state: &mut N, visit: &mut VisitSum<'_, V>) {
        let term = |value: &V| as_float(&mut self.0(value)).map_or(0.0, |term| term.get());
        if let Some(sum) = as_float(state) {
            visit(sum, &term);
        }
    }
}

/// The least of something in each value. NaN is the result only if there is nothing else.
pub fn min<V, N, F: Fn(&V) -> N>(measure: F) -> Extreme<F> {
    Extreme {
        measure,
        wins: Ordering::Less,
    }
}

/// The greatest of something in each value. NaN is the result only if there is nothing else.
pub fn max<V, N, F: Fn(&V) -> N>(measure: F) -> Extreme<F> {
    Extreme {
        measure,
        wins: Ordering::Greater,
    }
}

/// See [`min`] and [`max`].
pub struct Extreme<F> {
    measure: F,
    wins: Ordering,
}

/// Everything beats NaN, which is not even comparable with itself.
fn beats<N: PartialOrd>(new: &N, old: &N, wins: Ordering) -> bool {
    new.partial_cmp(old)
        .map_or_else(|| old.partial_cmp(old).is_none(), |order| order == wins)
}

impl<V, N, F> Aggregate<V> for Extreme<F>
where
    N: Value + Stored + PartialOrd,
    F: Fn(&V) -> N + Send + Sync + 'static,
{
    type State = Option<N>;
    type Output = N;

    fn start(&self) -> Option<N> {
        None
    }
    fn add(&self, state: &mut Option<N>, value: &V, _: Time) {
        self.merge(state, Some((self.measure)(value)));
    }
    fn merge(&self, state: &mut Option<N>, later: Option<N>) {
        if let Some(new) = later
            && state.as_ref().is_none_or(|old| beats(&new, old, self.wins))
        {
            *state = Some(new);
        }
    }
    fn commutes(&self) -> bool {
        true
    }
    fn finish(&self, state: &Option<N>) -> N {
        state.clone().expect("the state holds a value")
    }
    fn has_result(&self, state: &Option<N>) -> bool {
        state.is_some()
    }
}

/// The arithmetic mean of a number in each value.
pub fn mean<V, F: Fn(&V) -> f64>(number: F) -> Mean<F> {
    Mean(number)
}

/// See [`mean`].
pub struct Mean<F>(F);

impl<V, F: Fn(&V) -> f64 + Send + Sync + 'static> Aggregate<V> for Mean<F> {
    type State = (f64, u64);
    type Output = f64;

    fn start(&self) -> Self::State {
        (0.0, 0)
    }
    fn add(&self, state: &mut Self::State, value: &V, _: Time) {
        self.merge(state, (self.0(value), 1));
    }
    fn merge(&self, state: &mut Self::State, (sum, count): Self::State) {
        *state = (state.0 + sum, state.1 + count);
    }
    fn finish(&self, (sum, count): &Self::State) -> f64 {
        sum / *count as f64
    }
}

impl<V, F: Fn(&V) -> f64 + Send + Sync + 'static> Retract<V> for Mean<F> {
    fn remove(&self, state: &mut Self::State, value: &V) {
        *state = (state.0 - self.0(value), state.1 - 1);
    }
    fn commutes_with_exact_sums(&self) -> bool {
        true
    }
    fn visit_float_sums(&self, (sum, _): &mut Self::State, visit: &mut VisitSum<'_, V>) {
        visit(sum, &self.0);
    }
}

/// The `n` values with the highest rank, highest first. Of equal ones the earlier comes first.
///
/// After `regroup` it keeps all values of a group, since any of them may move up.
pub fn top<V, N, F: Fn(&V) -> N>(n: usize, rank: F) -> Top<F> {
    Top { n, rank }
}

/// See [`top`].
pub struct Top<F> {
    n: usize,
    rank: F,
}

impl<F> Top<F> {
    fn keep<V: Clone, N: PartialOrd>(&self, ranked: &mut Vec<V>, value: &V, most: usize)
    where
        F: Fn(&V) -> N,
    {
        let rank = (self.rank)(value);
        let place =
            ranked.partition_point(|kept| !beats(&rank, &(self.rank)(kept), Ordering::Greater));
        if place < most {
            ranked.insert(place, value.clone());
            ranked.truncate(most);
        }
    }

    /// A value that holds a NaN does not equal itself. Its bytes tell it from others of its rank,
    /// unless a hash map has changed their order.
    fn find_with_nan<V: Stored + PartialEq, N: PartialOrd>(
        &self,
        ranked: &[V],
        value: &V,
    ) -> Option<usize>
    where
        F: Fn(&V) -> N,
    {
        let bytes = |value| rmp_serde::to_vec(value).ok();
        let (rank, own) = ((self.rank)(value), bytes(value));
        let is_tied = |other: N| {
            !beats(&rank, &other, Ordering::Greater) && !beats(&other, &rank, Ordering::Greater)
        };
        let is_alike = |kept: &V| kept.ne(kept) && is_tied((self.rank)(kept));
        let alike = (0..ranked.len()).filter(|place| is_alike(&ranked[*place]));
        alike.min_by_key(|place| bytes(&ranked[*place]) != own)
    }
}

impl<V, N, F> Aggregate<V> for Top<F>
where
    V: Value + Stored,
    N: PartialOrd,
    F: Fn(&V) -> N + Send + Sync + 'static,
{
    type State = Vec<V>;
    type Output = Vec<V>;

    fn start(&self) -> Vec<V> {
        Vec::new()
    }
    fn add(&self, state: &mut Vec<V>, value: &V, _: Time) {
        self.keep(state, value, self.n);
    }
    fn merge(&self, state: &mut Vec<V>, later: Vec<V>) {
        later
            .iter()
            .for_each(|value| self.keep(state, value, self.n));
    }
    fn finish(&self, state: &Vec<V>) -> Vec<V> {
        state.iter().take(self.n).cloned().collect()
    }
}

impl<V, N, F> Retract<V> for Top<F>
where
    V: Value + Stored + PartialEq,
    N: PartialOrd,
    F: Fn(&V) -> N + Send + Sync + 'static,
{
    fn insert(&self, state: &mut Vec<V>, value: &V, _: Time) {
        self.keep(state, value, usize::MAX);
    }
    fn remove(&self, state: &mut Vec<V>, value: &V) {
        let equal = state.iter().position(|kept| kept == value);
        if let Some(place) = equal.or_else(|| self.find_with_nan(state, value)) {
            state.remove(place);
        }
    }
}

/// The exact number of different things in the values. The state holds each of them.
pub fn distinct<V, T, F: Fn(&V) -> T>(thing: F) -> Distinct<F> {
    Distinct(thing)
}

/// See [`distinct`].
pub struct Distinct<F>(F);

impl<V, T: Stored + Ord, F: Fn(&V) -> T + Send + Sync + 'static> Aggregate<V> for Distinct<F> {
    type State = BTreeMap<T, u64>;
    type Output = u64;

    fn start(&self) -> Self::State {
        BTreeMap::new()
    }
    fn add(&self, state: &mut Self::State, value: &V, _: Time) {
        *state.entry(self.0(value)).or_default() += 1;
    }
    fn merge(&self, state: &mut Self::State, later: Self::State) {
        for (thing, count) in later {
            *state.entry(thing).or_default() += count;
        }
    }
    fn commutes(&self) -> bool {
        true
    }
    fn finish(&self, state: &Self::State) -> u64 {
        state.len() as u64
    }
}

impl<V, T: Stored + Ord, F: Fn(&V) -> T + Send + Sync + 'static> Retract<V> for Distinct<F> {
    fn remove(&self, state: &mut Self::State, value: &V) {
        if let Some((thing, count @ 2..)) = state.remove_entry(&self.0(value)) {
            state.insert(thing, count - 1);
        }
    }
}

/// The earliest values, up to `at_most` of them, in the order of their times.
pub fn collect(at_most: usize) -> Collect {
    Collect { at_most }
}

/// See [`collect`].
pub struct Collect {
    at_most: usize,
}

impl<V: Value + Stored> Aggregate<V> for Collect {
    type State = Vec<(Time, V)>;
    type Output = Vec<V>;

    fn start(&self) -> Self::State {
        Vec::new()
    }
    fn add(&self, state: &mut Self::State, value: &V, time: Time) {
        let place = state.partition_point(|(kept, _)| *kept <= time);
        if place < self.at_most {
            state.insert(place, (time, value.clone()));
            state.truncate(self.at_most);
        }
    }
    fn merge(&self, state: &mut Self::State, later: Self::State) {
        later
            .iter()
            .for_each(|(time, value)| self.add(state, value, *time));
    }
    fn finish(&self, state: &Self::State) -> Vec<V> {
        state.iter().map(|(_, value)| value.clone()).collect()
    }
}

macro_rules! tuple_aggregate {
    ($($part:ident $index:tt),*) => {
        impl<V, $($part: Aggregate<V>),*> Aggregate<V> for ($($part,)*) {
            type State = ($($part::State,)*);
            type Output = ($($part::Output,)*);

            fn start(&self) -> Self::State {
                ($(self.$index.start(),)*)
            }
            fn add(&self, state: &mut Self::State, value: &V, time: Time) {
                $(self.$index.add(&mut state.$index, value, time);)*
            }
            fn merge(&self, state: &mut Self::State, later: Self::State) {
                $(self.$index.merge(&mut state.$index, later.$index);)*
            }
            fn finish(&self, state: &Self::State) -> Self::Output {
                ($(self.$index.finish(&state.$index),)*)
            }
            fn commutes(&self) -> bool {
                $(self.$index.commutes())&&*
            }
            fn has_result(&self, state: &Self::State) -> bool {
                $(self.$index.has_result(&state.$index))&&*
            }
        }

        impl<V, $($part: Retract<V>),*> Retract<V> for ($($part,)*) {
            fn insert(&self, state: &mut Self::State, value: &V, time: Time) {
                $(self.$index.insert(&mut state.$index, value, time);)*
            }
            fn remove(&self, state: &mut Self::State, value: &V) {
                $(self.$index.remove(&mut state.$index, value);)*
            }
            fn commutes_with_exact_sums(&self) -> bool {
                $(self.$index.commutes_with_exact_sums())&&*
            }
            fn visit_float_sums(&self, state: &mut Self::State, visit: &mut VisitSum<'_, V>) {
                $(self.$index.visit_float_sums(&mut state.$index, visit);)*
            }
        }
    };
}

tuple_aggregate!(A 0, B 1);
tuple_aggregate!(A 0, B 1, C 2);
