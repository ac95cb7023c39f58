//! A partition whose last records a repair gave up: their offsets stay, and nobody waits for
//! records there.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Output, Stdio};
use std::time::{Duration, Instant};

use futures::FutureExt;
use highwater_client::{Client, GroupConsumer, Offset};
use highwater_kit::PATIENCE;
use serde_json::Value;

use crate::support::{DevBroker, highwater};

const GIVEN_UP: &str = "the one that is given up";

fn client(broker: &DevBroker, arguments: &[&str]) -> Command {
    let mut command = highwater();
    command
        .args(["--brokers", broker.address()])
        .args(arguments);
    command
}

/// What a command printed that ends by itself, and in time.
fn run(mut command: Command) -> String {
    let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
    let give_up_at = Instant::now() + PATIENCE;
    while process.try_wait().unwrap().is_none() {
        if Instant::now() > give_up_at {
            process.kill().unwrap();
            let output = process.wait_with_output().unwrap();
            panic!("{command:?} does not end: {output:?}");
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    let output: Output = process.wait_with_output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Stores a record in a batch of its own.
fn produce(broker: &DevBroker, line: &str) {
    let mut producer = client(broker, &["produce", "t"])
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = producer.stdin.take().unwrap();
    writeln!(input, "{line}").unwrap();
    drop(input);
    assert!(producer.wait().unwrap().success());
}

/// All files below a directory.
fn files(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap();
    let paths = paths.map(|entry| entry.unwrap().path());
    paths
        .flat_map(|path| match path.is_dir() {
            true => files(&path),
            false => vec![path],
        })
        .collect()
}

/// Changes the record [`GIVEN_UP`] in the segment that holds it.
fn damage(data: &Path) {
    let place = |bytes: &[u8]| {
        let mut windows = bytes.windows(GIVEN_UP.len());
        windows.position(|window| window == GIVEN_UP.as_bytes())
    };
    let mut segments = files(data);
    segments.retain(|path| path.extension().is_some_and(|found| found == "segment"));
    let mut damaged = 0;
    for path in segments {
        let mut bytes = fs::read(&path).unwrap();
        if let Some(at) = place(&bytes) {
            bytes[at] ^= 1;
            fs::write(&path, bytes).unwrap();
            damaged += 1;
        }
    }
    assert_eq!(damaged, 1);
}

/// A broker whose topic `t` has two records, and behind them offsets of records that are gone.
fn broker_without_the_last(folder: &Path) -> DevBroker {
    let data = folder.join("data");
    let data_dir = data.to_str().unwrap();
    let arguments = ["--data-dir", data_dir, "--listen", "127.0.0.1:0"];
    let broker = DevBroker::start(&arguments);
    run(client(&broker, &["topic", "create", "t", "-p", "1"]));
    for line in ["one", "two", GIVEN_UP] {
        produce(&broker, line);
    }
    assert!(broker.stop().success());
    damage(&data);
    let repair = ["highwater-broker", "repair", "--data-dir", data_dir];
    let repair = repair.into_iter().chain(["--accept-loss", "--yes"]);
    let repaired =
        highwater_broker::command_line::main_with(repair, highwater_broker::Clock::default());
    assert_eq!(repaired, ExitCode::SUCCESS);
    DevBroker::start(&arguments)
}

/// Receives what there is until the member is at the end; how many records that were.
async fn receive_all(member: &mut GroupConsumer) -> usize {
    let give_up_at = Instant::now() + PATIENCE;
    let mut received = 0;
    loop {
        while let Some(record) = member.recv().now_or_never() {
            record.unwrap();
            received += 1;
        }
        let lags = member.lag().await.unwrap();
        if lags.values().copied().eq([0]) {
            return received;
        }
        assert!(Instant::now() < give_up_at, "{received} received, {lags:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// What is said of the group `g`.
fn describe(broker: &DevBroker) -> Value {
    let arguments = ["--format", "json", "group", "describe", "g"];
    let described: Value = serde_json::from_str(&run(client(broker, &arguments))).unwrap();
    described[0].clone()
}

#[test]
fn nobody_waits_for_records_that_a_repair_gave_up() {
    let folder = tempfile::tempdir().unwrap();
    let broker = broker_without_the_last(folder.path());

    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let client = Client::connect(broker.address()).await.unwrap();
        let group = client.consumer().group("g").topics(["t"]);
        let mut member = group.build().await.unwrap();
        assert_eq!(receive_all(&mut member).await, 2);
        assert_eq!(member.position("t", 0), Some(Offset(4)));
        member.close().await.unwrap();
    });
    let described = describe(&broker);
    assert_eq!(described["lag"], 0, "{described:#}");

    assert_eq!(run(client(&broker, &["consume", "t", "-e"])), "one\ntwo\n");
    let behind_the_last = ["consume", "t", "-e", "-o", "2"];
    assert_eq!(run(client(&broker, &behind_the_last)), "");
    let last = ["consume", "t", "-e", "-o", "-1"];
    assert_eq!(run(client(&broker, &last)), "two\n");
    let first_kept = ["consume", "t", "-n", "2", "-o", "-2"];
    assert_eq!(run(client(&broker, &first_kept)), "one\ntwo\n");

    // The partition goes on behind what is gone, and the first record there is the one that a group
    // waits for.
    produce(&broker, "three");
    let all = client(&broker, &["consume", "t", "-e", "-f", "%o %v\\n"]);
    assert_eq!(run(all), "0 one\n1 two\n4 three\n");
    let across_the_gap = ["consume", "t", "-e", "-o", "-2"];
    assert_eq!(run(client(&broker, &across_the_gap)), "two\nthree\n");
    run(client(&broker, &["group", "seek", "g", "--to", "2"]));
    let described = describe(&broker);
    assert!(described["lag_seconds"].is_number(), "{described:#}");
}
