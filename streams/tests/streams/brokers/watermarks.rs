//! What upgrades do to the time of steps.

use highwater_streams::{App, Stream, Topic, Tumbling, at};

use super::{Cluster, app};
use crate::fixture::{Texts, minutes, text};

/// The table `rows` is hours ahead of all events.
async fn cluster_with_later_row() -> Cluster {
    let cluster = Cluster::new(1).await;
    cluster.create("rows", 1).await;
    cluster.send_to("rows", "a", "row", at("15:00")).await;
    cluster
}

fn windows(events: &Texts) -> Stream<String, u64> {
    let counts = events.window(Tumbling::of(minutes(1))).count();
    counts.map(|window| window.value)
}

#[tokio::test]
async fn a_new_lookup_does_not_give_a_window_the_time_of_its_table() {
    let cluster = cluster_with_later_row().await;
    for (key, time, has_lookup) in [("a", "10:00", false), ("b", "10:05", true)] {
        let app = app();
        let (mut events, rows) = (app.stream(&text("in")), app.table(&text("rows")));
        rows.to(&Topic::text("copy"));
        if has_lookup {
            events = events.with_table(&rows, |event, _| Some(event));
        }
        windows(&events).to(&Topic::json("out"));
        cluster.send_to("in", key, "v", at(time)).await;
        cluster.run(app).await;
    }
    assert_eq!(cluster.shown("out").await, "a=1 b=1");
}

#[tokio::test]
async fn history_is_not_late_in_a_window_whose_results_look_up_an_older_table() {
    let program = |has_window: bool| -> App {
        let app = app();
        let (events, rows) = (app.stream(&text("in")), app.table(&text("rows")));
        events.to(&Topic::text("echo"));
        rows.to(&Topic::text("copy"));
        if has_window {
            let counts = events.window(Tumbling::of(minutes(1))).count();
            let found = (counts.from_history()).with_table(&rows, |window, _| Some(window.value));
            found.to(&Topic::json("out"));
        }
        app
    };
    let cluster = cluster_with_later_row().await;
    cluster.send(&["a"]).await;
    cluster.run(program(false)).await;
    cluster.run(program(true)).await;
    assert_eq!(cluster.shown("out").await, "a=1");
}
