//! Upgrades that change the ways of events.

use highwater_streams::{App, OnUnreadable, Topic};

use super::{Cluster, app};
use crate::fixture::{minutes, text};

/// Counts all events of `in`, or only the first of each key.
fn counting(only_firsts: bool, works: bool) -> App {
    let app = app();
    let events = app.stream(&text("in"));
    let firsts = events.key_by(String::clone).deduplicate(minutes(1));
    firsts.try_map(move |_| works.then_some(()).ok_or("a bad release"));
    let counted = if only_firsts { firsts } else { events };
    counted
        .key_by(String::clone)
        .count()
        .to(&Topic::json("out"));
    app.unreadable(OnUnreadable::Stop)
}

#[tokio::test]
async fn a_step_neither_misses_nor_repeats_the_events_on_their_way_to_another() {
    for only_firsts in [false, true] {
        let cluster = Cluster::new(1).await;
        cluster.send(&["a"]).await;
        let bad = counting(only_firsts, false);
        cluster.assert_refused(bad, "a bad release").await;
        let changed = counting(!only_firsts, true);
        let started = changed.run_to_end_on(&cluster.client).await;
        cluster.run(counting(only_firsts, true)).await;
        assert_eq!(cluster.shown("out").await, "a=1");
        let error = started.unwrap_err().to_string();
        assert!(error.contains("leads its events to other steps"), "{error}");
        cluster.run(counting(!only_firsts, true)).await;
    }
}
