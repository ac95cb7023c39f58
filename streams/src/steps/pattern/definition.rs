//! Patterns and their matches.

use std::ops::{Bound, RangeBounds};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Time;

type Predicate<V> = Box<dyn Fn(&V) -> bool + Send + Sync>;
type Comparison<V> = Box<dyn Fn(&V, &Match<V>) -> bool + Send + Sync>;

pub(super) enum Condition<V> {
    OfEvent(Predicate<V>),
    OfMatch(Comparison<V>),
}

/// A step of a pattern that takes events.
pub(super) struct Element<V> {
    pub(super) name: String,
    pub(super) condition: Condition<V>,
    pub(super) is_strict: bool,
    pub(super) is_optional: bool,
    pub(super) min: usize,
    pub(super) max: usize,
}

/// Events that must not come while the element with the index `before` is awaited.
pub(super) struct Absence<V> {
    name: String,
    pub(super) before: usize,
    pub(super) condition: Predicate<V>,
}

/// A sequence of events to look for among the events of one key.
///
/// Events are matched in the order of their times, once the watermark has passed them. Each step
/// takes the first event that fits it. After a match the search continues after the match's last
/// event. A key has at most 1,000 open attempts. Beyond that those end that are a part of the
/// oldest, as in a long repetition, and otherwise the oldest times out.
///
/// ```
/// # use std::time::Duration;
/// # use highwater_streams::Pattern;
/// let probe = Pattern::first("small", |cents: &u64| *cents < 100)
///     .then("large", |cents| *cents > 50_000)
///     .within(Duration::from_mins(5));
/// ```
#[must_use]
pub struct Pattern<V> {
    pub(super) elements: Vec<Element<V>>,
    pub(super) absences: Vec<Absence<V>>,
    pub(super) within: Option<Duration>,
    pub(super) is_overlapping: bool,
    repeats_an_absence: bool,
}

impl<V> Pattern<V> {
    /// Begins a pattern. Each event that fits begins an attempt.
    pub fn first(name: &str, fits: impl Fn(&V) -> bool + Send + Sync + 'static) -> Self {
        let empty = Self {
            elements: Vec::new(),
            absences: Vec::new(),
            within: None,
            is_overlapping: false,
            repeats_an_absence: false,
        };
        empty.then(name, fits)
    }

    /// Adds a step. Other events may come before it.
    pub fn then(self, name: &str, fits: impl Fn(&V) -> bool + Send + Sync + 'static) -> Self {
        self.push(name, Condition::OfEvent(Box::new(fits)), false)
    }

    /// Like [`Pattern::then`], with a condition that also sees the events matched so far.
    pub fn then_if(
        self,
        name: &str,
        fits: impl Fn(&V, &Match<V>) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.push(name, Condition::OfMatch(Box::new(fits)), false)
    }

    /// Adds a step that the key's very next event must fit. So must its repetitions.
    pub fn next(self, name: &str, fits: impl Fn(&V) -> bool + Send + Sync + 'static) -> Self {
        self.push(name, Condition::OfEvent(Box::new(fits)), true)
    }

    fn push(mut self, name: &str, condition: Condition<V>, is_strict: bool) -> Self {
        self.elements.push(Element {
            name: name.to_owned(),
            condition,
            is_strict,
            is_optional: false,
            min: 1,
            max: 1,
        });
        self
    }

    /// Ends an attempt if such an event comes before the next step. At the end of a pattern it
    /// needs [`Pattern::within`], and the pattern matches when that span has passed.
    pub fn without(
        mut self,
        name: &str,
        fits: impl Fn(&V) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.absences.push(Absence {
            name: name.to_owned(),
            before: self.elements.len(),
            condition: Box::new(fits),
        });
        self
    }

    /// Lets the last step take a number of events in this range, such as `2..=5` or `1..`. A
    /// pattern matches as early as it can, and then with as many events as it can.
    pub fn times(mut self, range: impl RangeBounds<usize>) -> Self {
        let last = self.last();
        last.min = match range.start_bound() {
            Bound::Included(min) => *min,
            Bound::Excluded(below) => below.saturating_add(1),
            Bound::Unbounded => 0,
        };
        last.max = match range.end_bound() {
            Bound::Included(max) => *max,
            Bound::Excluded(above) => above.saturating_sub(1),
            Bound::Unbounded => usize::MAX,
        };
        last.is_optional |= last.min == 0;
        self
    }

    /// Lets the last step be left out.
    pub fn optional(mut self) -> Self {
        self.last().is_optional = true;
        self
    }

    fn last(&mut self) -> &mut Element<V> {
        self.repeats_an_absence |= self.ends_in_absence();
        self.elements
            .last_mut()
            .expect("a pattern begins with a step")
    }

    /// The last event must come less than `span` after the first. Without a span, attempts are kept
    /// until they match.
    pub fn within(self, span: Duration) -> Self {
        Self {
            within: Some(span),
            ..self
        }
    }

    /// Finds all matches, including those that share events.
    pub fn overlapping(self) -> Self {
        Self {
            is_overlapping: true,
            ..self
        }
    }

    fn ends_in_absence(&self) -> bool {
        self.absences
            .last()
            .is_some_and(|absence| absence.before == self.elements.len())
    }

    pub(crate) fn problem(&self) -> Option<String> {
        let required = self
            .elements
            .iter()
            .rposition(|element| !element.is_optional);
        let may_end_in_absence = self
            .absences
            .iter()
            .any(|absence| Some(absence.before) > required);
        let names = self.elements.iter().map(|element| &*element.name);
        let problem = if self.repeats_an_absence {
            "has `times` or `optional` after `without`"
        } else if self
            .elements
            .iter()
            .any(|element| element.max < element.min.max(1))
        {
            "has an empty range in `times`"
        } else if may_end_in_absence && self.within.is_none() {
            "can end in `without`, so it needs `within`"
        } else if crate::topology::duplicate(names).is_some() {
            "has two steps with one name"
        } else {
            return None;
        };
        Some(format!("the {} {problem}", self.describe()))
    }

    /// This text is stored in the plan, and compared when the app starts.
    pub(super) fn describe(&self) -> String {
        let mut names = Vec::new();
        for (index, element) in self.elements.iter().enumerate() {
            names.push(element.name.clone());
            let after = self
                .absences
                .iter()
                .filter(|absence| absence.before == index + 1);
            names.extend(after.map(|absence| format!("no {}", absence.name)));
        }
        format!("pattern ({})", names.join(", "))
    }
}

/// The events that a pattern, or the beginning of it, has matched.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Match<V> {
    /// The time of the first event.
    pub start: Time,
    /// The time of the last event, or the end of the span if that was waited for.
    pub end: Time,
    pub(super) steps: Vec<(String, Vec<V>)>,
}

impl<V> Match<V> {
    /// The events that a step took. Empty if it took none.
    pub fn get(&self, step: &str) -> &[V] {
        let found = self.steps.iter().find(|(name, _)| name == step);
        found.map_or(&[], |(_, events)| events)
    }

    /// All events, in order.
    pub fn events(&self) -> impl Iterator<Item = &V> {
        self.steps.iter().flat_map(|(_, events)| events)
    }
}
