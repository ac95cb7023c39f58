//! Two joined streams.

use super::Stream;
use crate::steps::LATE;
use crate::steps::join::{LATE_RIGHT, Pair};
use crate::{Key, Late, Value};

/// The pairs of two streams. See [`Stream::join`].
///
/// A pair comes out once, as soon as both events have arrived, with the later of their times. An
/// event without a partner comes out when none can arrive any more, with the end of its span as its
/// time. If a later operator depends on order or time, the join takes its events in order, so a
/// pair waits a second or two beside a quiet partition. Late events that no operator uses go to the
/// topic `<app>-late`.
///
/// ```no_run
#[doc = include_str!("../../examples/checkout.rs")]
/// ```
#[must_use]
pub struct Join<K, L, R>(pub(super) Stream<K, Pair<L, R>>);

impl<K: Key, L: Value, R: Value> Join<K, L, R> {
    /// A result for each pair.
    pub fn inner<W: Value>(
        &self,
        combine: impl Fn(&L, &R) -> W + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.0.finish("inner", move |_, (left, right)| {
            Some(combine(&left?, &right?))
        })
    }

    /// A result for each pair, and for each left event without a partner.
    pub fn left<W: Value>(
        &self,
        combine: impl Fn(&L, Option<&R>) -> W + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.use_unmatched();
        self.0.finish("left", move |_, (left, right)| {
            Some(combine(&left?, right.as_ref()))
        })
    }

    /// A result for each pair, and for each event of either side without a partner.
    pub fn outer<W: Value>(
        &self,
        combine: impl Fn(Option<&L>, Option<&R>) -> W + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.use_unmatched();
        self.0.finish("outer", move |_, (left, right)| {
            Some(combine(left.as_ref(), right.as_ref()))
        })
    }

    fn use_unmatched(&self) {
        self.0.graph.lock().nodes[self.0.subject].emits_unmatched = true;
    }

    /// The left events that were older than their own watermark less the grace period.
    pub fn late_left(&self) -> Stream<K, Late<L>> {
        self.0.output(LATE)
    }

    /// The right events that were older than their own watermark less the grace period.
    pub fn late_right(&self) -> Stream<K, Late<R>> {
        self.0.output(LATE_RIGHT)
    }

    /// Names the join. See [`Stream::named`].
    pub fn named(self, name: &str) -> Self {
        Self(self.0.named(name))
    }

    /// Lets an operator that an upgrade adds begin with history. See [`Stream::from_history`].
    pub fn from_history(self) -> Self {
        Self(self.0.from_history())
    }
}
