//! What the commands that change an app leave alone, and what they refuse.

use highwater_streams::{App, Topic};

use super::past::command;
use super::savepoints::Savepoint;
use super::{Cluster, app};
use crate::fixture::text;

/// Counts the events of `input` behind a moved topic.
fn counting(input: &str, output: &str) -> App {
    let app = app();
    let events = app.stream(&text(input)).key_by(String::clone);
    events.count().to(&Topic::json(output));
    app
}

#[tokio::test]
async fn an_output_stays_if_the_app_is_its_owner() {
    for output in ["app-totals", "app-order-state"] {
        let cluster = Cluster::new(1).await;
        command(&cluster, &format!("topic create {output} -c owner=app")).await;
        cluster.send(&["a"]).await;
        cluster.run(counting("in", output)).await;
        let restore = Savepoint::make(&cluster).await;
        let reset = "app reset app --to latest";
        for line in [&restore.line("restore"), reset, reset, "app delete app"] {
            command(&cluster, line).await;
            assert_eq!(cluster.shown(output).await, "a=1");
        }
        let topics = cluster.client.admin().topics().await.unwrap();
        let names = Vec::from_iter(topics.iter().map(|topic| &*topic.name));
        assert_eq!(names, [output, "in"]);
    }
}
