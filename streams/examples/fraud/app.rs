//! Fraud rules as patterns: one for events that follow each other, one for an event that is absent.

use std::time::Duration;

use highwater_streams::{App, Pattern, Topic, at};
use serde::{Deserialize, Serialize};

use crate::support::Event;

const SPAN: Duration = Duration::from_mins(5);

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Activity {
    Paid { cents: u64 },
    Confirmed,
}

fn is_small(activity: &Activity) -> bool {
    matches!(activity, Activity::Paid { cents: ..100 })
}

fn is_large(activity: &Activity) -> bool {
    matches!(activity, Activity::Paid { cents: 50_000.. })
}

pub(crate) fn app() -> App {
    let app = App::new("fraud");
    let cards = app.stream(&Topic::<u64, Activity>::json("cards"));
    let alerts = Topic::text("alerts");

    // A thief tries a card with a small payment first.
    let probe = Pattern::first("small", is_small).then("large", is_large);
    let unconfirmed = Pattern::first("large", is_large)
        .without("confirmation", |activity| *activity == Activity::Confirmed);
    for (rule, pattern) in [("probe", probe), ("unconfirmed", unconfirmed)] {
        cards
            .find(pattern.within(SPAN))
            .named(rule)
            .map(move |_, found| format!("{rule} at {}", found.end))
            .to(&alerts);
    }
    app
}

pub(crate) fn input() -> impl Iterator<Item = Event> {
    let paid = |cents| Activity::Paid { cents };
    let activities = [
        ("10:00", 1, paid(50)),
        ("10:00", 2, paid(50)),
        ("10:01", 3, paid(90_000)),
        ("10:03", 1, paid(90_000)),
        ("10:04", 1, Activity::Confirmed),
        ("10:06", 2, paid(90_000)),
        ("10:07", 2, Activity::Confirmed),
    ];
    let event = |(time, card, activity)| Event::json("cards", card, activity, at(time));
    activities.into_iter().map(event)
}
