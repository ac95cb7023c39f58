//! An app runs while a command waits for the user's answer.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use highwater_client::{Client, StartOffset};
use highwater_streams::{App, Backend, Topic};

use super::super::run;
use super::{copy, rows, send};
use crate::support::DevBroker;

/// Copies `in`, and counts it if the program `is_upgraded`.
async fn process(cluster: &Client, is_upgraded: bool) {
    let app = App::new("app").workers(1).state(Backend::Memory);
    let events = app.stream(&Topic::<String, _>::text("in"));
    events.to(&Topic::text("copy"));
    if is_upgraded {
        events.count().to(&Topic::json("out"));
    }
    app.run_to_end_on(cluster).await.unwrap();
}

/// Runs a command in a terminal, and says yes once `meanwhile` has ended. An error has its output.
async fn consent_after(
    address: &str,
    arguments: &str,
    meanwhile: impl Future<Output = ()>,
) -> Result<(), String> {
    let line = format!("{} {arguments}", env!("CARGO_BIN_EXE_highwater"));
    let mut terminal = Command::new("script")
        .args(["-q", "-e", "-c", &line, "/dev/null"])
        .env("HIGHWATER_BROKERS", address)
        .env("HIGHWATER_PROFILE", "")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let (mut output, mut shown) = (BufReader::new(terminal.stdout.take().unwrap()), Vec::new());
    while !shown.ends_with(b"[y/N]") {
        let read = output.read_until(b']', &mut shown).unwrap();
        assert_ne!(read, 0, "{}", String::from_utf8_lossy(&shown));
    }
    meanwhile.await;
    let mut keys = terminal.stdin.take().unwrap();
    keys.write_all(b"y\n").unwrap();
    let rest = std::io::read_to_string(output).unwrap();
    terminal.wait().unwrap().success().then_some(()).ok_or(rest)
}

#[tokio::test(flavor = "multi_thread")]
async fn state_that_is_made_while_a_command_asks_is_discarded_too() {
    if !crate::support::has_script() {
        return;
    }
    let mut counts = Vec::new();
    for verb in ["reset app --to earliest", "restore app FILE", "delete app"] {
        let (broker, folder) = (DevBroker::ephemeral(), tempfile::tempdir().unwrap());
        let (address, file) = (broker.address(), folder.path().join("file"));
        let (cluster, file) = (
            Client::connect(address).await.unwrap(),
            file.to_str().unwrap(),
        );
        run(address, &["topic", "create", "in", "-p", "1"]);
        send(&cluster, "in", &["other=1"]).await;
        process(&cluster, false).await;
        run(address, &["app", "savepoint", "app", file]);
        send(&cluster, "in", &["a=1"]).await;
        let line = format!("app {}", verb.replace("FILE", file));
        consent_after(address, &line, process(&cluster, true))
            .await
            .unwrap();
        process(&cluster, true).await;
        counts.push(rows(&cluster, "out").await);
    }
    assert_eq!(counts, ["a=1 other=1", "a=1", "a=1 other=1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_sends_nothing_if_the_app_is_reset_while_it_asks() {
    if !crate::support::has_script() {
        return;
    }
    let broker = DevBroker::ephemeral();
    let address = broker.address();
    let cluster = Client::connect(address).await.unwrap();
    run(address, &["topic", "create", "in"]);
    send(&cluster, "in", &["a=!1"]).await;
    copy(&cluster, "in", true).await;
    let reset = async { drop(run(address, &["app", "reset", "in", "--to", "earliest"])) };
    let told = consent_after(address, "app dead in --replay", reset)
        .await
        .unwrap_err();
    assert!(
        told.contains("a reset or a restore of the app has begun"),
        "{told}"
    );
    copy(&cluster, "in", false).await;
    let copies = cluster.consumer().topic("in-copy", StartOffset::Earliest);
    let mut copies = copies.build().await.unwrap();
    assert!(copies.next_until_end().await.unwrap().is_some());
    assert!(copies.next_until_end().await.unwrap().is_none());
}
