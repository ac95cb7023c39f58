//! The events of an auction site in Nexmark's proportions: of 50, one is a person, three are
//! auctions and 46 are bids. There are 10,000 in a second of event time, the same in each run.

use crc_fast::{CrcAlgorithm, Digest};
use highwater_streams::Time;
use serde::{Deserialize, Serialize};

use crate::support::Event;

const START_MS: i64 = 1_735_689_600_000;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Person {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) extra: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Auction {
    pub(crate) id: u64,
    pub(crate) seller: u64,
    pub(crate) extra: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Bid {
    pub(crate) auction: u64,
    pub(crate) bidder: u64,
    pub(crate) price: u64,
    pub(crate) channel: String,
    pub(crate) url: String,
    pub(crate) time: Time,
    pub(crate) extra: String,
}

/// The event with this number. Each is keyed by its own id, a bid by its auction.
pub(crate) fn event(number: u64) -> Event {
    let time = Time::from_millis(START_MS + (number / 10).cast_signed());
    let random = |salt: u32| {
        let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, (!salt).into());
        digest.update(number.to_string().as_bytes());
        digest.finalize()
    };
    let filler = |words| format!("{:08x}", random(0)).repeat(words);
    let (person, place) = (number / 50, number % 50);
    let auction = 3 * person + place.min(3);
    let recent_person = person.saturating_sub(random(1) % 1_000);
    match place {
        0 => {
            let (id, name) = (person, format!("person {person}"));
            Event::json(
                "persons",
                id,
                Person {
                    id,
                    name,
                    extra: filler(20),
                },
                time,
            )
        }
        1..=3 => {
            let (id, seller) = (auction, recent_person);
            Event::json(
                "auctions",
                id,
                Auction {
                    id,
                    seller,
                    extra: filler(55),
                },
                time,
            )
        }
        _ => {
            // Half of the bids go to one auction of each hundred.
            let auction = match random(2) % 200 {
                back @ ..100 => auction.saturating_sub(back),
                _ => auction / 100 * 100,
            };
            let bid = Bid {
                auction,
                bidder: recent_person,
                price: 100 + random(3) % 100_000_000,
                channel: format!("channel-{}", random(4) % 10_000),
                url: format!(
                    "https://auctions.example/items/{auction}?session={}",
                    filler(2)
                ),
                time,
                extra: filler(9),
            };
            Event::json("bids", auction, bid, time)
        }
    }
}
