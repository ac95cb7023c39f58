//! The open attempts of one key: a nondeterministic automaton with an attempt for each branch.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::definition::{Condition, Match, Pattern};
use crate::Time;

const MAX_ATTEMPTS: usize = 1000;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Attempt {
    /// For each event that it took, the indexes of the element and of the event.
    taken: Vec<(usize, usize)>,
    /// The index of the next element, or the number of elements if only an absence is left.
    awaits: usize,
    pub(super) start: Time,
    last: Time,
    /// Another branch from the same first event has matched, so this one does not time out.
    is_spare: bool,
}

impl Attempt {
    fn first_event(&self) -> usize {
        self.taken[0].1
    }

    /// Oldest first, and then longest first.
    fn rank(&self) -> (usize, Reverse<usize>) {
        (self.first_event(), Reverse(self.taken.len()))
    }
}

impl<V: Clone> Pattern<V> {
    /// Whether stored attempts name only elements and events that exist.
    pub(super) fn admits(&self, attempts: &[Attempt], events: &[V]) -> bool {
        let elements = self.elements.len();
        let exists = |taken: &(usize, usize)| taken.0 < elements && taken.1 < events.len();
        attempts.iter().all(|attempt| {
            attempt.awaits <= elements
                && !attempt.taken.is_empty()
                && attempt.taken.iter().all(exists)
        })
    }

    /// The attempts after one more event. It calls the user's conditions and changes nothing.
    pub(super) fn advance(
        &self,
        attempts: &[Attempt],
        events: &[V],
        value: &V,
        time: Time,
    ) -> Vec<Attempt> {
        let mut next = Vec::new();
        for attempt in attempts {
            if self.absences_for(attempt).any(|forbids| forbids(value)) {
                continue;
            }
            let element = self.elements.get(attempt.awaits);
            let is_taken = element.is_some() && self.take(attempt, events, value, time, &mut next);
            if !is_taken && element.is_none_or(|element| !element.is_strict) {
                next.push(attempt.clone());
            }
        }
        for awaits in self
            .reachable(0)
            .filter(|index| *index < self.elements.len())
        {
            let new = Attempt {
                taken: Vec::new(),
                awaits,
                start: time,
                last: time,
                is_spare: false,
            };
            self.take(&new, events, value, time, &mut next);
        }
        next.sort_by_key(Attempt::rank);
        if self.is_greedy() {
            let mut prospects = BTreeSet::new();
            next.retain(|attempt| prospects.insert(self.prospect(attempt)));
        }
        next
    }

    /// Whether of two attempts with the same prospect only the one that ranks first can match.
    fn is_greedy(&self) -> bool {
        let mut conditions = self.elements.iter().map(|element| &element.condition);
        !self.is_overlapping
            && self.elements.iter().any(|element| element.max > 1)
            && conditions.all(|condition| matches!(condition, Condition::OfEvent(_)))
    }

    /// All that decides which further events an attempt takes, and until when.
    fn prospect(&self, attempt: &Attempt) -> [usize; 4] {
        let (last, _) = attempt.taken[attempt.taken.len() - 1];
        let element = &self.elements[last];
        let repeated = attempt.taken.len() - attempt.taken.partition_point(|it| it.0 < last);
        let count = match element.max {
            _ if attempt.awaits != last => 0,
            usize::MAX => repeated.min(element.min),
            _ => repeated,
        };
        [attempt.first_event(), attempt.awaits, last, count]
    }

    /// If the event fits the awaited element, adds each way to continue after it.
    fn take(
        &self,
        attempt: &Attempt,
        events: &[V],
        value: &V,
        time: Time,
        next: &mut Vec<Attempt>,
    ) -> bool {
        let (index, element) = (attempt.awaits, &self.elements[attempt.awaits]);
        let fits = match &element.condition {
            Condition::OfEvent(fits) => fits(value),
            Condition::OfMatch(fits) => fits(value, &self.to_match(attempt, events, attempt.last)),
        };
        if fits {
            let taken = [&attempt.taken[..], &[(index, events.len())]].concat();
            let count = taken
                .iter()
                .filter(|(element, _)| *element == index)
                .count();
            let onward = self.reachable(index + 1).filter(|_| count >= element.min);
            for awaits in onward.chain((count < element.max).then_some(index)) {
                next.push(Attempt {
                    taken: taken.clone(),
                    awaits,
                    last: time,
                    ..*attempt
                });
            }
        }
        fits
    }

    /// `index`, and those that follow it by leaving out optional elements.
    fn reachable(&self, index: usize) -> impl Iterator<Item = usize> {
        let optional = self.elements[index..]
            .iter()
            .take_while(|element| element.is_optional);
        index..=index + optional.count()
    }

    fn absences_for(&self, attempt: &Attempt) -> impl Iterator<Item = impl Fn(&V) -> bool> {
        let passed = attempt.taken.last().map_or(0, |(element, _)| element + 1)..=attempt.awaits;
        let absences = self
            .absences
            .iter()
            .filter(move |absence| passed.contains(&absence.before));
        absences.map(|absence| &absence.condition)
    }

    fn to_match(&self, attempt: &Attempt, events: &[V], end: Time) -> Match<V> {
        let steps = attempt.taken.chunk_by(|a, b| a.0 == b.0).map(|taken| {
            let values = taken.iter().map(|(_, event)| events[*event].clone());
            (self.elements[taken[0].0].name.clone(), values.collect())
        });
        Match {
            start: attempt.start,
            end,
            steps: steps.collect(),
        }
    }
}

/// Invariant: `attempts` are sorted by rank.
pub(super) struct Search<'a, V> {
    pub(super) pattern: &'a Pattern<V>,
    pub(super) attempts: &'a mut Vec<Attempt>,
    /// The events that attempts refer to, in order.
    pub(super) events: &'a mut Vec<V>,
    pub(super) matches: Vec<Match<V>>,
    pub(super) timed_out: Vec<Match<V>>,
}

impl<V: Clone> Search<'_, V> {
    /// Takes over the result of `Pattern::advance`.
    pub(super) fn accept(&mut self, next: Vec<Attempt>, value: V, time: Time) {
        let pattern = self.pattern;
        *self.attempts = next;
        self.events.push(value);
        self.complete(time, |attempt| {
            pattern.absences_for(attempt).next().is_none()
        });
        while self.attempts.len() > MAX_ATTEMPTS {
            if !self.drop_contained() {
                self.give_up(0, time);
            }
        }
    }

    /// Ends the attempts that began at or before `start`, because their span ends at `end`.
    pub(super) fn expire(&mut self, start: Time, end: Time) {
        self.complete(end, |attempt| attempt.start <= start);
        // The starts ascend, unless a command has set time back.
        while let Some(place) = self.attempts.iter().position(|it| it.start <= start) {
            self.give_up(place, end);
        }
    }

    /// Turns attempts that await no more elements into matches.
    fn complete(&mut self, end: Time, is_ready: impl Fn(&Attempt) -> bool) {
        let pattern = self.pattern;
        let is_complete =
            |attempt: &Attempt| attempt.awaits == pattern.elements.len() && is_ready(attempt);
        while let Some(place) = self.attempts.iter().position(is_complete) {
            let done = self.attempts.remove(place);
            self.matches.push(pattern.to_match(&done, self.events, end));
            let (_, last_event) = done.taken[done.taken.len() - 1];
            self.attempts.retain_mut(|attempt| {
                attempt.is_spare |= attempt.first_event() == done.first_event();
                pattern.is_overlapping || attempt.first_event() > last_event
            });
        }
    }

    /// Drops an attempt that is a part of the oldest one, so that no event is reported as timed out
    /// that may yet match.
    fn drop_contained(&mut self) -> bool {
        let oldest = &self.attempts[0].taken;
        let is_taken = |taken: &(usize, usize)| oldest.binary_search(taken).is_ok();
        let is_contained = |attempt: &Attempt| {
            attempt.taken.len() < oldest.len() && attempt.taken.iter().all(is_taken)
        };
        let place = self.attempts.iter().position(is_contained);
        let place = place.filter(|_| !self.pattern.is_overlapping);
        place.map(|place| self.attempts.remove(place)).is_some()
    }

    /// Drops all branches from one first event, and reports the longest, which is at `place`.
    fn give_up(&mut self, place: usize, end: Time) {
        let longest = self.attempts.remove(place);
        self.attempts
            .retain(|attempt| attempt.first_event() != longest.first_event());
        if !longest.is_spare {
            self.timed_out
                .push(self.pattern.to_match(&longest, self.events, end));
        }
    }

    pub(super) fn drop_unused_events(&mut self) {
        let mut is_used = vec![false; self.events.len()];
        for (_, event) in self.attempts.iter().flat_map(|attempt| &attempt.taken) {
            is_used[*event] = true;
        }
        let (mut new_indexes, mut kept) = (Vec::new(), 0);
        self.events.retain(|_| {
            let stays = is_used[new_indexes.len()];
            new_indexes.push(kept);
            kept += usize::from(stays);
            stays
        });
        for (_, event) in self
            .attempts
            .iter_mut()
            .flat_map(|attempt| &mut attempt.taken)
        {
            *event = new_indexes[*event];
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attempt_times_out_behind_one_that_began_before_time_was_set_back() {
        let pattern = Pattern::first("one", |_: &()| true).then("two", |_| false);
        let mut search = Search {
            pattern: &pattern,
            attempts: &mut Vec::new(),
            events: &mut Vec::new(),
            matches: Vec::new(),
            timed_out: Vec::new(),
        };
        let [early, late, end] = [2, 5, 12].map(Time::from_millis);
        for time in [late, early] {
            let next = pattern.advance(search.attempts, search.events, &(), time);
            search.accept(next, (), time);
        }
        search.expire(early, end);
        assert_eq!(
            Vec::from_iter(search.timed_out.iter().map(|it| it.start)),
            [early]
        );
        assert_eq!(
            Vec::from_iter(search.attempts.iter().map(|it| it.start)),
            [late]
        );
    }
}
