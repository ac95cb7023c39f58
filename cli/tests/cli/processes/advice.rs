//! What a person is told and shown: causes, lag, how far a command came, and records on a terminal.

use highwater_broker::Broker;
use highwater_client::Client;
use serde_json::Value;
use tokio::runtime::Runtime;

use super::*;

fn stderr(address: &str, arguments: &[&str]) -> String {
    String::from_utf8(client(address, arguments).output().unwrap().stderr).unwrap()
}

/// A broker with the topic `t`, which holds these `KEY:VALUE` lines.
fn broker_with(records: &str) -> DevBroker {
    let broker = DevBroker::ephemeral();
    run(broker.address(), &["topic", "create", "t"]);
    let (mut process, mut input) = producer(broker.address(), "t");
    input.write_all(records.as_bytes()).unwrap();
    drop(input);
    assert!(process.wait().unwrap().success());
    broker
}

#[test]
fn the_port_for_probes_is_named_and_recognised() {
    let broker = DevBroker::ephemeral();
    let http = broker.address_after("probes and metrics: http://");
    let told = stderr(&http, &["topic", "list"]);
    assert!(told.contains("port for probes"), "{told}");
    let told = stderr(
        &http,
        &[
            "dev",
            "--ephemeral",
            "--listen",
            "127.0.0.1:0",
            "--http-listen",
            &http,
        ],
    );
    assert!(told.contains(&http), "the port is taken: {told}");
}

#[test]
fn the_port_for_brokers_is_recognised() {
    let runtime = Runtime::new().unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let peer = listener.local_addr().unwrap().to_string();
    let builder = Broker::builder().in_memory().peer_listener(listener);
    let broker = runtime.block_on(builder.start()).unwrap();
    let told = stderr(&peer, &["topic", "list"]);
    assert!(told.contains("port for other brokers"), "{told}");
    runtime.block_on(broker.shutdown());
}

#[test]
fn a_full_disk_is_named_while_it_is_waited_for() {
    let (runtime, directory) = (Runtime::new().unwrap(), tempfile::tempdir().unwrap());
    let builder = Broker::builder().data_dir(directory.path());
    let builder = builder.configure(|config| config.storage.min_free_bytes = 1 << 50);
    let broker = runtime.block_on(builder.start()).unwrap();
    let told = stderr(broker.address(), &["topic", "create", "t"]);
    assert!(told.contains("warning: "), "{told}");
    let mut command = client(broker.address(), &["produce", "t"]);
    let (mut producer, mut told) = spawn_told(command.stdin(Stdio::piped()));
    producer.stdin.take().unwrap().write_all(b"x\n").unwrap();
    let line = told.find(|line| line.contains("disk is full")).unwrap();
    assert!(line.contains("Ctrl-C stops"), "{line}");
    producer.kill().unwrap();
    producer.wait().unwrap();
    runtime.block_on(broker.shutdown());
}

#[test]
fn a_member_says_that_its_topic_is_missing() {
    let broker = DevBroker::ephemeral();
    let mut command = client(broker.address(), &["consume", "ordres", "-g", "g"]);
    let (mut member, mut told) = spawn_told(&mut command);
    assert!(told.any(|line| line.contains("ordres")));
    member.kill().unwrap();
    member.wait().unwrap();
}

#[test]
fn a_group_without_commits_lags_by_all_records() {
    let broker = broker_with("a:1\nb:2\nc:3\n");
    let runtime = Runtime::new().unwrap();
    let _stuck = runtime.block_on(async {
        let client = Client::connect(broker.address()).await.unwrap();
        let mut member = client
            .consumer()
            .group("g")
            .topics(["t"])
            .build()
            .await
            .unwrap();
        member.recv().await.unwrap();
        member
    });
    let json = |arguments: &[&str]| -> Value {
        serde_json::from_slice(&run(broker.address(), arguments).stdout).unwrap()
    };
    let group = &json(&["group", "describe", "g", "--json"])[0];
    assert_eq!(group["partitions"][0]["committed"], Value::Null);
    assert_eq!(group["lag"], 3);
    assert_eq!(
        json(&["top", "--once", "-i", "10ms", "--json"])["groups"][0]["lag"],
        3
    );
}

#[test]
fn an_interrupted_creation_says_how_many_topics_there_are() {
    let broker = DevBroker::ephemeral();
    let mut command = client(broker.address(), &["topic", "create"]);
    command.args((0..10_000).map(|number| format!("t{number}")));
    let (mut process, told) = spawn_told(command.stdout(Stdio::null()));
    let count = || lines(&run(broker.address(), &["topic", "list"])).len() - 1;
    while count() == 0 {
        assert_eq!(process.try_wait().unwrap(), None);
    }
    interrupt(&process);
    let last = told.last().unwrap();
    assert_eq!(process.wait().unwrap().code(), Some(130));
    assert_eq!(
        last,
        format!("interrupted: {} of 10000 topics created", count())
    );
}

#[test]
fn control_characters_reach_pipes_but_not_terminals() {
    if !crate::support::has_script() {
        return;
    }
    let broker = broker_with("k:\x1b[2J\u{9b}\n");
    for (rest, shown) in [
        ("", r"\x1b[2J\u009b"),
        ("-g g", r"\x1b[2J\u009b"),
        ("--format csv", r"\x1b[2J\u009b"),
        ("--format json", r"\u001b[2J\u009b"),
        (r"-f '\x1b[1m%v'", "\x1b[1m\\x1b[2J"),
        ("| cat", "\x1b[2J\u{9b}"),
    ] {
        let (program, address) = (env!("CARGO_BIN_EXE_highwater"), broker.address());
        let line = format!("{program} consume t -e --profile '' -b {address} {rest}");
        let output = Command::new("script")
            .args(["-qec", &line, "/dev/null"])
            .output();
        let screen = String::from_utf8(output.unwrap().stdout).unwrap();
        assert!(screen.contains(shown), "{rest}: {screen:?}");
    }
}
