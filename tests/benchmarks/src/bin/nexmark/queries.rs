//! The queries. Each writes JSON to `<app>-results`.

use std::time::Duration;

use highwater_streams::aggregate::max;
use highwater_streams::{
    App, Session, Sliding, Stored, Stream, Table, Time, Topic, Tumbling, Value,
};
use serde::{Deserialize, Serialize};

use super::events::{Auction, Person};

const WINDOW: Duration = Duration::from_secs(10);
const SLIDE: Duration = Duration::from_secs(2);

/// The columns of a bid that Nexmark's q0 and q1 select.
#[derive(Clone, Serialize, Deserialize)]
struct Selected {
    auction: u64,
    bidder: u64,
    price: u64,
    time: Time,
    extra: String,
}

/// The part of a bid that most queries need. The other fields are skipped.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Offer {
    auction: u64,
    pub(crate) price: u64,
}

/// Who has bid on what.
#[derive(Clone, Serialize, Deserialize)]
struct Interest {
    auction: u64,
    bidder: u64,
}

fn topic<V: Value + Stored>(name: &str) -> Topic<u64, V> {
    Topic::json(name)
}

/// The app `name` that runs a query, if there is such a query.
pub(crate) fn app(query: &str, name: &str) -> Option<App> {
    let (app, results) = (App::new(name), format!("{name}-results"));
    let bids = || app.stream(&topic::<Selected>("bids"));
    let offers = || app.stream(&topic::<Offer>("bids"));
    let interests = || app.stream(&topic::<Interest>("bids"));
    match query {
        "q0" => bids().to(&topic(&results)),
        "q1" => bids().map(in_euros).to(&topic(&results)),
        "q2" => offers()
            .filter(|offer| offer.auction % 123 == 0)
            .to(&topic(&results)),
        "q5" => hot_items(&offers()).to(&topic(&results)),
        "q7" => highest_bids(&offers()).to(&topic(&results)),
        "q8" => new_sellers(&app).to(&topic(&results)),
        "q11" => bids_per_session(&interests()).to(&topic(&results)),
        "dedup" => first_bids(&interests()).to(&Topic::json(&results)),
        "reduce" => last_interests(&interests()).to(&topic(&results)),
        "lookup" => sellers_of_bids(&app, &offers()).to(&topic(&results)),
        _ => return None,
    }
    Some(app)
}

fn in_euros(bid: Selected) -> Selected {
    Selected {
        price: bid.price * 908 / 1000,
        ..bid
    }
}

/// For each sliding window, the most bids on one auction, and that auction.
fn hot_items(offers: &Stream<u64, Offer>) -> Stream<u64, (u64, u64)> {
    let counts = offers.window(Sliding::of(WINDOW, SLIDE)).count();
    greatest(
        &counts.map_events(|auction, bids, _| (bids.value, *auction)),
        SLIDE,
    )
}

/// For each tumbling window, the highest price, and its auction.
fn highest_bids(offers: &Stream<u64, Offer>) -> Stream<u64, (u64, u64)> {
    let prices = offers
        .window(Tumbling::of(WINDOW))
        .aggregate(max(|offer: &Offer| offer.price));
    greatest(
        &prices.map_events(|auction, price, _| (price.value, *auction)),
        WINDOW,
    )
}

/// The greatest value of all keys in each period.
fn greatest(values: &Stream<u64, (u64, u64)>, period: Duration) -> Stream<u64, (u64, u64)> {
    values
        .key_by(|_| 0)
        .window(Tumbling::of(period))
        .aggregate(max(|value: &(u64, u64)| *value))
        .named("greatest")
        .map(|window| window.value)
}

/// The names of those who opened an auction in the window in which they registered.
fn new_sellers(app: &App) -> Stream<u64, String> {
    let names = app
        .stream(&topic::<Person>("persons"))
        .map(|person| Some(person.name));
    let sales = app
        .stream(&topic::<Auction>("auctions"))
        .key_by(|auction| auction.seller);
    names
        .merge(&sales.map(|_| None))
        .window(Tumbling::of(WINDOW))
        .aggregate((max(Option::<String>::clone), max(Option::<String>::is_none)))
        .flat_map(|window| {
            let (name, has_sold) = window.value;
            name.filter(|_| has_sold)
        })
}

/// The number of bids in each session of a bidder.
fn bids_per_session(interests: &Stream<u64, Interest>) -> Stream<u64, u64> {
    interests
        .key_by(|interest| interest.bidder)
        .window(Session::with_gap(WINDOW))
        .count()
        .map(|session| session.value)
}

/// Drops a bid if its bidder's bid on the same auction has passed less than a window before.
fn first_bids(interests: &Stream<u64, Interest>) -> Stream<String, Interest> {
    interests
        .key_by(|interest| format!("{}/{}", interest.auction, interest.bidder))
        .deduplicate(WINDOW)
}

/// The auction on which each bidder has bid last. This depends on the order behind a repartition.
fn last_interests(interests: &Stream<u64, Interest>) -> Table<u64, Interest> {
    interests
        .key_by(|interest| interest.bidder)
        .reduce(|_, next| next)
}

/// The price of each bid, with the seller of its auction if that is known.
fn sellers_of_bids(app: &App, offers: &Stream<u64, Offer>) -> Stream<u64, (u64, Option<u64>)> {
    let auctions = app.table(&topic::<Auction>("auctions"));
    offers.with_table(&auctions, |offer, auction| {
        Some((offer.price, auction.map(|auction| auction.seller)))
    })
}
