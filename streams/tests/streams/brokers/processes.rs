//! Parts of tests that run in processes of their own. Each is an ignored test of this binary.

use std::io::{Read, Seek, read_to_string};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use highwater_streams::{Client, Topic};
use rustix::process::{Pid, Signal, kill_process};

use super::{Cluster, app, assert_numbers, in_time, send_numbers, until};

const BROKER: &str = "HIGHWATER_STREAMS_BROKER";
const NUMBERS: u64 = 500;

pub(super) struct Process(Child);

impl Process {
    pub(super) fn start(test: &str, cluster: &Cluster, cache: &Path) -> Self {
        Self::with_stderr(test, cluster, cache, Stdio::inherit())
    }

    /// Runs a process to its end, and returns what it has written to stderr.
    pub(super) async fn warnings(test: &str, cluster: &Cluster) -> String {
        let cache = tempfile::tempdir().unwrap();
        let mut stderr = tempfile::tempfile().unwrap();
        let file = stderr.try_clone().unwrap().into();
        Self::with_stderr(test, cluster, cache.path(), file)
            .output()
            .await;
        stderr.rewind().unwrap();
        read_to_string(stderr).unwrap()
    }

    fn with_stderr(test: &str, cluster: &Cluster, cache: &Path, stderr: Stdio) -> Self {
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["--ignored", "--exact", "--nocapture"])
            .arg(format!("brokers::{test}"))
            .env(BROKER, cluster.brokers[0].address())
            .env("XDG_CACHE_HOME", cache)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(stderr)
            .spawn();
        Self(child.unwrap())
    }

    pub(super) fn signal(&mut self, signal: Signal) {
        assert_eq!(self.0.try_wait().unwrap(), None, "a copy ended by itself");
        kill_process(Pid::from_child(&self.0), signal).unwrap();
    }

    /// Waits for the end, and returns what the process printed.
    async fn output(mut self) -> String {
        let stdout = self.0.stdout.take().unwrap();
        let reading = tokio::task::spawn_blocking(|| read_to_string(stdout));
        let output = in_time(reading).await.unwrap().unwrap();
        assert!(self.0.wait().unwrap().success(), "{output}");
        output
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

/// The broker's address if this is a [`Process`], which then ends with its parent.
pub(super) fn broker_of_parent() -> Option<String> {
    let broker = std::env::var(BROKER).ok()?;
    std::thread::spawn(|| {
        drop(std::io::stdin().read_to_end(&mut Vec::new()));
        std::process::exit(1);
    });
    Some(broker)
}

#[tokio::test]
#[ignore = "a child process of other tests"]
async fn producer() {
    let Some(broker) = broker_of_parent() else {
        return;
    };
    let client = Client::connect(&broker).await.unwrap();
    send_numbers(&client.producer().build().unwrap(), 0..NUMBERS).await;
}

#[tokio::test]
#[ignore = "a child process of other tests"]
async fn consumer() {
    let Some(broker) = broker_of_parent() else {
        return;
    };
    let client = Client::connect(&broker).await.unwrap();
    // A lost session would make it print again.
    let app = app().session_timeout(super::PATIENCE);
    app.stream(&Topic::<u64, u64>::json("in"))
        .inspect(|_, number, _| println!("event {number}"));
    let mut copy = app.start(&client).await.unwrap();
    until(&mut copy, |status| status.summary.records >= NUMBERS).await;
    copy.stop().await.unwrap();
}

#[tokio::test]
async fn each_event_passes_three_processes_once_and_each_key_in_order() {
    let (cluster, cache) = (Cluster::new(3).await, tempfile::tempdir().unwrap());
    let [consumer, producer] = ["processes::consumer", "processes::producer"]
        .map(|test| Process::start(test, &cluster, cache.path()));
    producer.output().await;
    let printed = consumer.output().await;
    let events = printed.lines().filter_map(|line| line.split_once("event "));
    assert_numbers(
        events.map(|(_, number)| number.parse().unwrap()).collect(),
        NUMBERS,
    );
}
