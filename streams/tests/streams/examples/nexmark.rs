//! The Nexmark queries against plain loops over the same events.

#[path = "../../../../tests/benchmarks/src/bin/nexmark/events.rs"]
mod events;
#[path = "../../../../tests/benchmarks/src/bin/nexmark/queries.rs"]
mod queries;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde::de::DeserializeOwned;

use self::events::{Auction, Bid, Person};
use super::in_driver;
use crate::support::Event;

/// A sample of 50 seconds.
fn input() -> impl Iterator<Item = Event> {
    (0..500_000).step_by(101).map(events::event)
}

/// The values of a topic, each with its time in seconds.
fn read<V: DeserializeOwned>(topic: &str) -> impl Iterator<Item = (i64, V)> {
    let events = input().filter(move |event| event.topic == topic);
    events.map(|event| {
        (
            event.time.as_millis() / 1000,
            serde_json::from_str(&event.value).unwrap(),
        )
    })
}

fn assert_answer(query: &str, expected: impl Iterator<Item = impl Serialize>) {
    let driver = queries::app(query, "app").unwrap().test().partitions(3);
    let input = input().filter(|event| (event.topic == "bids") != (query == "q8"));
    let rows = in_driver(&driver, input, "app-results");
    let mut found = Vec::from_iter(rows.into_iter().map(|(_, value)| value));
    let mut expected = Vec::from_iter(expected.map(|value| serde_json::to_string(&value).unwrap()));
    found.sort();
    expected.sort();
    assert!(!expected.is_empty(), "{query} has no answer in the sample");
    assert_eq!(found, expected, "{query}");
}

/// The greatest value of each window.
fn greatest(values: impl Iterator<Item = (i64, (u64, u64))>) -> impl Iterator<Item = (u64, u64)> {
    BTreeMap::from_iter(BTreeSet::from_iter(values)).into_values()
}

#[derive(Serialize)]
struct Row {
    auction: u64,
    bidder: u64,
    price: u64,
    time: highwater_streams::Time,
    extra: String,
}

#[test]
fn queries_without_state() {
    let bids = || read::<Bid>("bids").map(|(_, bid)| bid);
    let row = |bid: Bid, rate| Row {
        auction: bid.auction,
        bidder: bid.bidder,
        price: bid.price * rate / 1000,
        time: bid.time,
        extra: bid.extra,
    };
    assert_answer("q0", bids().map(|bid| row(bid, 1000)));
    assert_answer("q1", bids().map(|bid| row(bid, 908)));
    let selected = bids().filter(|bid| bid.auction % 123 == 0);
    let offer = |bid: Bid| BTreeMap::from([("auction", bid.auction), ("price", bid.price)]);
    assert_answer("q2", selected.map(offer));
}

#[test]
fn hot_items() {
    let mut counts = BTreeMap::new();
    for (second, bid) in read::<Bid>("bids") {
        for window in second / 2..second / 2 + 5 {
            *counts.entry((window, bid.auction)).or_default() += 1;
        }
    }
    let counts = counts
        .into_iter()
        .map(|((window, auction), bids)| (window, (bids, auction)));
    assert_answer("q5", greatest(counts));
}

#[test]
fn highest_bids() {
    let prices = read::<Bid>("bids").map(|(second, bid)| (second / 10, (bid.price, bid.auction)));
    assert_answer("q7", greatest(prices));
}

#[test]
fn new_sellers() {
    let sales = read::<Auction>("auctions").map(|(second, auction)| (second / 10, auction.seller));
    let sales = BTreeSet::from_iter(sales);
    let sellers =
        read::<Person>("persons").filter(|(second, one)| sales.contains(&(second / 10, one.id)));
    assert_answer("q8", sellers.map(|(_, person)| person.name));
}

#[test]
fn bids_per_session() {
    // For each bidder: the time of the last bid, and the number of bids in each session.
    let mut bidders: BTreeMap<u64, (i64, Vec<u64>)> = BTreeMap::new();
    for (_, bid) in read::<Bid>("bids") {
        let (last_ms, sessions) = bidders.entry(bid.bidder).or_default();
        if bid.time.as_millis() - *last_ms >= 10_000 {
            sessions.push(0);
        }
        *sessions.last_mut().unwrap() += 1;
        *last_ms = bid.time.as_millis();
    }
    assert_answer("q11", bidders.into_values().flat_map(|(_, counts)| counts));
}

#[test]
fn first_bids() {
    let mut passed_ms = BTreeMap::new();
    let mut expected = Vec::new();
    for (_, bid) in read::<Bid>("bids") {
        let last_ms = passed_ms.entry((bid.auction, bid.bidder)).or_insert(0);
        if bid.time.as_millis() - *last_ms >= 10_000 {
            *last_ms = bid.time.as_millis();
            expected.push(BTreeMap::from([
                ("auction", bid.auction),
                ("bidder", bid.bidder),
            ]));
        }
    }
    assert!(expected.len() < read::<Bid>("bids").count());
    assert_answer("dedup", expected.into_iter());
}
