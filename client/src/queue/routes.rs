//! Which leader is asked for how many records. Pure.
//!
//! A worker cannot know where the next record is, and wants no more than it has room for. So the
//! leaders that had records share the room, and are asked without a wait. The others get a long
//! poll that reserves nothing. If that brings more than there is room for by then, the surplus is
//! given back, and the leader gets its turn among the first.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::place::Queue;

/// A broker's `host:port`.
pub(super) type Address = Arc<str>;

/// What a call asks for.
#[derive(Debug)]
pub(super) struct Take {
    /// In order.
    pub(super) queues: Arc<[Queue]>,
    pub(super) records: usize,
    /// Whether it is a long poll.
    pub(super) waits: bool,
    /// Its number among all takes.
    turn: u64,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Routes {
    by_leader: BTreeMap<Address, Route>,
    /// The brokers with a call in flight that is no long poll, and the room that it has reserved.
    /// A broker gets one at a time, so verdicts and room gather meanwhile.
    busy: BTreeMap<Address, usize>,
    turns: u64,
}

#[derive(Debug)]
struct Route {
    queues: Arc<[Queue]>,
    may_have_records: bool,
    /// The turn of the last take.
    turn: u64,
    /// Whether that is in flight, and covers all queues.
    is_asked: bool,
}

impl Routes {
    /// Sets the queues of each leader, in order. One that gains a queue is asked again at once.
    pub(super) fn set(&mut self, queues: BTreeMap<Address, Vec<Queue>>) {
        let mut before = std::mem::take(&mut self.by_leader);
        for (leader, queues) in queues {
            let covers = |it: &Route| {
                queues
                    .iter()
                    .all(|one| it.queues.binary_search(one).is_ok())
            };
            let known = before.remove(&leader).filter(covers);
            let route = Route {
                queues: queues.into(),
                may_have_records: known.as_ref().is_none_or(|it| it.may_have_records),
                turn: known.as_ref().map_or(0, |it| it.turn),
                is_asked: known.is_some_and(|it| it.is_asked),
            };
            self.by_leader.insert(leader, route);
        }
    }

    /// The takes to begin while there is `room` for so many records.
    pub(super) fn takes(&mut self, room: usize) -> Vec<(Address, Take)> {
        let (leaders, busy) = (self.by_leader.len(), &self.busy);
        let mut idle = Vec::from_iter(self.by_leader.iter_mut());
        idle.retain(|(leader, route)| {
            let must_wait = route.may_have_records && busy.contains_key(*leader);
            !route.is_asked && !must_wait
        });
        idle.sort_by_key(|(_, route)| route.turn);
        let sharers = idle.iter().filter(|(_, it)| it.may_have_records).count();
        let mut free = room.saturating_sub(busy.values().sum());
        let (share, mut takes) = (free.div_ceil(sharers.max(1)), Vec::new());
        for (leader, route) in idle {
            let (records, reserved) = match route.may_have_records {
                true => (share.min(free), share.min(free)),
                false => (room.div_ceil(leaders), 0),
            };
            if records == 0 {
                continue;
            }
            (free, self.turns) = (free - reserved, self.turns + 1);
            (route.turn, route.is_asked) = (self.turns, true);
            let take = Take {
                queues: Arc::clone(&route.queues),
                records,
                waits: !route.may_have_records,
                turn: route.turn,
            };
            takes.push((Arc::clone(leader), take));
        }
        takes
    }

    /// A call has begun.
    pub(super) fn began(&mut self, broker: &Address, take: Option<&Take>) {
        if take.is_none_or(|take| !take.waits) {
            let reserved = take.map_or(0, |take| take.records);
            self.busy.insert(Arc::clone(broker), reserved);
        }
    }

    /// A call has ended.
    pub(super) fn ended(&mut self, broker: &str, take: Option<&Take>, has_records: bool) {
        if take.is_none_or(|take| !take.waits) {
            self.busy.remove(broker);
        }
        if let Some(take) = take
            && let Some(route) = self.by_leader.get_mut(broker)
            && route.turn == take.turn
        {
            (route.may_have_records, route.is_asked) = (has_records, false);
        }
    }

    pub(super) fn is_busy(&self, broker: &str) -> bool {
        self.busy.contains_key(broker)
    }

    pub(super) fn is_any_busy(&self) -> bool {
        !self.busy.is_empty()
    }

    /// Whether nothing but a long poll can be sent to any leader until one has answered.
    pub(super) fn are_all_busy(&self) -> bool {
        self.is_any_busy() && self.by_leader.keys().all(|leader| self.is_busy(leader))
    }
}

#[cfg(test)]
mod tests {
    use super::super::place::Place;
    use super::*;

    fn set(routes: &mut Routes, leaders: &[&str]) {
        let mut queues = BTreeMap::<Address, Vec<Queue>>::new();
        for (partition, leader) in (0..).zip(leaders) {
            let queue = Queue {
                partition,
                ..Place::at(0, 0).queue
            };
            queues
                .entry(Address::from(*leader))
                .or_default()
                .push(queue);
        }
        routes.set(queues);
    }

    /// Begins the takes, and answers those without a wait. Only the `full` leaders have records.
    fn round(routes: &mut Routes, room: usize, full: &[&str]) -> Vec<String> {
        let mut asked = Vec::new();
        for (leader, take) in routes.takes(room) {
            routes.began(&leader, Some(&take));
            let how = if take.waits { "polls" } else { "takes" };
            asked.push(format!("{how} {} at {leader}", take.records));
            if !take.waits {
                routes.ended(&leader, Some(&take), full.contains(&&*leader));
            }
        }
        asked
    }

    #[test]
    fn leaders_with_records_take_turns_at_one_free_handler() {
        let mut routes = Routes::default();
        set(&mut routes, &["a", "b"]);
        for expected in ["takes 1 at a", "takes 1 at b", "takes 1 at a"] {
            assert_eq!(round(&mut routes, 1, &["a", "b"]), [expected]);
        }
        assert!(round(&mut routes, 0, &[]).is_empty());
    }

    #[test]
    fn a_leader_without_records_is_polled_and_leaves_its_share_to_the_others() {
        let mut routes = Routes::default();
        set(&mut routes, &["a", "b"]);
        let full = ["a"];
        assert_eq!(
            round(&mut routes, 8, &full),
            ["takes 4 at a", "takes 4 at b"]
        );
        assert_eq!(
            round(&mut routes, 8, &full),
            ["takes 8 at a", "polls 4 at b"]
        );
        assert_eq!(round(&mut routes, 8, &full), ["takes 8 at a"]);
        // The poll does not cover a partition that has moved there.
        set(&mut routes, &["b", "b"]);
        assert_eq!(round(&mut routes, 8, &full), ["takes 8 at b"]);
    }
}
