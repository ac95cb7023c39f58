//! "Who viewed this also viewed": the items that share the most sessions with each item.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use highwater_streams::aggregate::{collect, top};
use highwater_streams::{App, Session, Topic, at};

use crate::support::Event;

/// Each pair of different items, in both orders.
fn pairs(items: &[String]) -> BTreeSet<(String, String)> {
    let mut pairs = BTreeSet::new();
    for item in items {
        let others = items.iter().filter(|other| *other != item);
        pairs.extend(others.map(|other| (item.clone(), other.clone())));
    }
    pairs
}

pub(crate) fn app() -> App {
    let app = App::new("recommend");
    let titles = app.table(&Topic::<String, String>::json("titles"));
    app.stream(&Topic::<String, String>::json("item-views"))
        .window(Session::with_gap(Duration::from_mins(30)))
        .aggregate(collect(100))
        .flat_map(|session| pairs(&session.value))
        .key_by(Clone::clone)
        .count()
        .regroup(|(item, other), sessions| (item.clone(), (other.clone(), *sessions)))
        .aggregate(top(3, |(other, sessions): &(String, u64)| {
            (*sessions, Reverse(other.clone()))
        }))
        .join(&titles, |best, title| format!("{title}: {best:?}"))
        .to(&Topic::text("recommendations"));
    app
}

pub(crate) fn input() -> impl Iterator<Item = Event> {
    let events = [
        ("titles", "09:00", "A", "Anchor"),
        ("titles", "09:00", "B", "Buoy"),
        ("titles", "09:00", "C", "Compass"),
        ("item-views", "10:00", "u1", "A"),
        ("item-views", "10:00", "u2", "A"),
        ("item-views", "10:00", "u3", "B"),
        ("item-views", "10:00", "u4", "A"),
        ("item-views", "10:05", "u1", "B"),
        ("item-views", "10:05", "u2", "B"),
        ("item-views", "10:05", "u3", "C"),
        ("item-views", "10:10", "u1", "C"),
        ("item-views", "10:40", "u4", "C"),
    ];
    let event = |(topic, time, key, value)| Event::json(topic, key, value, at(time));
    events.into_iter().map(event)
}
