//! Functions that take long: asynchronous, slow and stuck ones.

use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use highwater_kit::{PATIENCE, http_get, in_time};
use highwater_streams::{App, Calls, Topic};
use tokio::sync::Semaphore;

use super::{Cluster, app, assert_numbers, pair, send_numbers, until};
use crate::fixture::text;

fn numbers(name: &str) -> Topic<u64, u64> {
    Topic::json(name)
}

#[tokio::test]
async fn calls_run_up_to_their_limit_and_results_keep_their_order_across_a_stop() {
    let (cluster, gate) = (Cluster::new(2).await, Arc::new(Semaphore::new(0)));
    let running = Arc::new(Semaphore::new(20));
    let calling = || {
        let (app, gate, running) = (app(), Arc::clone(&gate), Arc::clone(&running));
        let call = move |_, number: u64| {
            let (gate, running) = (Arc::clone(&gate), Arc::clone(&running));
            async move {
                let _place = running.try_acquire().expect("calls keep to the limit");
                drop(gate.acquire().await);
                for _ in 0..number * 7 % 13 {
                    tokio::task::yield_now().await;
                }
                Ok::<_, String>(number)
            }
        };
        let calls = Calls::at_most(20).timeout(PATIENCE * 2);
        let called = app.stream(&numbers("in")).map_async(calls, call);
        called.try_map(|result| result).to(&numbers("out"));
        app
    };
    send_numbers(&cluster.producer, 0..2000).await;
    let mut copy = cluster.start(calling()).await;
    let is_full = || running.available_permits() == 0;
    until(&mut copy, |status| {
        is_full() && status.summary.records >= 20
    })
    .await;
    assert!(copy.stop().await.unwrap().records < 2000);

    gate.add_permits(1000);
    cluster.run(calling()).await;
    let results = cluster.records("out").await;
    assert_numbers(
        results
            .iter()
            .map(|it| pair(it).1.parse().unwrap())
            .collect(),
        2000,
    );
}

/// Its function waits at "stuck" until the sender is dropped.
fn sticking(app: App) -> (App, mpsc::Sender<()>) {
    let (release, released) = mpsc::channel();
    let released = Mutex::new(released);
    let wait = move |value: String| {
        if value == "stuck" {
            released.lock().unwrap().recv().unwrap_or_default();
        }
        value
    };
    app.stream(&text("in"))
        .map(wait)
        .named("wait")
        .to(&text("out"));
    (app, release)
}

#[tokio::test]
async fn a_stuck_function_ends_its_copy_and_another_takes_the_task() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["stuck"]).await;
    let (stuck, _release) = sticking(app().max_call_time(Duration::from_secs(1)));
    let mut stuck = cluster.start(stuck.session_timeout(PATIENCE)).await;
    let error = in_time(stuck.wait()).await.unwrap_err().to_string();
    assert!(
        error.contains("operator `wait` failed: a call in task read.in/0"),
        "{error}"
    );
    let (other, _) = sticking(app());
    cluster.run(other).await;
    assert_eq!(cluster.shown("out").await, "stuck=stuck");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stuck_function_is_named_and_does_not_hold_a_stop() {
    let cluster = Cluster::new(1).await;
    cluster.send(&["stuck"]).await;
    let settings = app()
        .session_timeout(Duration::from_secs(3))
        .http("127.0.0.1:0");
    let (stuck, _release) = sticking(settings.max_call_time(PATIENCE * 10));
    let mut stuck = cluster.start(stuck).await;
    let named = "a call of operator `wait` has not returned";
    until(&mut stuck, |status| {
        status.notes.iter().any(|it| it.contains(named))
    })
    .await;
    assert!(stuck.status().longest_call >= Duration::from_secs(5));
    let address = stuck.http_address().unwrap();
    let (status, page) = http_get(address, "/readyz").await;
    assert!(status == 503 && page.contains(named), "{page}");
    let mut reports = cluster.follow("app-plan").await;
    while !pair(&in_time(reports.recv()).await.unwrap())
        .1
        .contains(named)
    {}
    assert_eq!(in_time(stuck.stop()).await.unwrap().records, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_function_commits_as_it_goes_and_is_named() {
    let (cluster, app) = (Cluster::new(1).await, app().http("127.0.0.1:0"));
    send_numbers(&cluster.producer, 0..1000).await;
    let slow = |number| {
        std::thread::sleep(Duration::from_millis(30));
        number
    };
    app.stream(&numbers("in"))
        .map(slow)
        .named("slow")
        .to(&numbers("out"));
    let mut copy = cluster.start(app).await;
    until(&mut copy, |it| {
        it.notes
            .iter()
            .any(|it| it.contains("operator `slow` takes"))
    })
    .await;
    let (_, metrics) = http_get(copy.http_address().unwrap(), "/metrics").await;
    let of_step = r#"highwater_app_step_events_total{app="app",stage="read.in",step="slow""#;
    assert!(metrics.contains(of_step), "{metrics}");
    assert!((1..1000).contains(&copy.stop().await.unwrap().records));
}
