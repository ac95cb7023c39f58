//! What a pattern finds.

use super::Stream;
use crate::steps::LATE;
use crate::steps::pattern::TIMED_OUT;
use crate::{Key, Late, Match, Value};

/// The matches of a pattern. See [`Stream::find`].
#[must_use]
pub struct Found<K, V>(pub(super) Stream<K, Match<V>>);

impl<K: Key, V: Value> Found<K, V> {
    /// A result for each match, with the match's end as its time.
    pub fn map<W: Value>(
        &self,
        map: impl Fn(&K, Match<V>) -> W + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.0
            .finish("map", move |key, found| Some(map(key, found)))
    }

    /// The attempts that ran out of time, or gave way to newer ones.
    pub fn timed_out(&self) -> Stream<K, Match<V>> {
        self.0.output(TIMED_OUT)
    }

    /// The events behind their own watermark. If no operator uses them, they go to the topic
    /// `<app>-late`.
    pub fn late(&self) -> Stream<K, Late<V>> {
        self.0.output(LATE)
    }

    /// Names the operator. See [`Stream::named`].
    pub fn named(self, name: &str) -> Self {
        Self(self.0.named(name))
    }

    /// Lets an operator that an upgrade adds begin with history. See [`Stream::from_history`].
    pub fn from_history(self) -> Self {
        Self(self.0.from_history())
    }
}
