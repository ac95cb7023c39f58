//! What the commands say of records that only a bucket has.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use highwater_broker::Broker;
use highwater_client::NewTopic;

use super::stage::{Stage, attempt, of_topic, seek};

/// The topic `t` has two records, which are evicted and in a point.
async fn evicted(bucket: &Path) -> Stage {
    let builder = Broker::builder().in_memory().configure(|config| {
        config.remote.url = bucket.to_str().unwrap().to_owned();
        (config.remote.enable_by_default, config.remote.check_ms) = (true, 10);
    });
    let stage = Stage::start(builder).await;
    let topic = NewTopic::new("t").partitions(1);
    let topic = topic.config("local.retention.ms", 0);
    stage.admin.create_topic(topic).await.unwrap();
    stage.produce(&["a", "b"]).await;
    seek(async || {
        let remote = stage.admin.topic("t").await.unwrap().partitions[0].remote;
        remote.filter(|it| it.local_start.0 == 2)
    })
    .await;
    // No write is under way after it.
    attempt(&stage.address(), &["remote", "backup"]).await;
    stage
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_that_has_gone_and_one_that_cannot_be_opened() {
    let folder = tempfile::tempdir().unwrap();
    let [bucket, aside] = ["bucket", "aside"].map(|name| folder.path().join(name));
    std::fs::create_dir(&bucket).unwrap();
    let stage = evicted(&bucket).await;
    let address = stage.address();
    let says = async |words: &str| {
        seek(async || {
            let said = of_topic(&address, 0, "bucket_failing").await;
            said.contains(words).then_some(())
        })
        .await;
    };
    std::fs::rename(&bucket, &aside).unwrap();
    says("below offset 2 only in the bucket").await;
    says("lacks the object identities/").await;
    std::os::unix::fs::symlink(&bucket, &bucket).unwrap();
    says("has failed for").await;
    std::fs::remove_file(&bucket).unwrap();
    std::fs::rename(&aside, &bucket).unwrap();
    of_topic(&address, 0, "serving").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scrub_names_the_command_that_checks_evicted_records() {
    let bucket = tempfile::tempdir().unwrap();
    let stage = evicted(bucket.path()).await;
    seek(async || {
        let output = attempt(&stage.address(), &["cluster", "scrub"]).await;
        assert!(output.status.success(), "{output:?}");
        let told = String::from_utf8(output.stderr).unwrap();
        told.contains("highwater remote verify").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_waits_for_the_bucket_says_why_and_goes_on() {
    let folder = tempfile::tempdir().unwrap();
    let bucket = folder.path().join("absent");
    let builder = Broker::builder().in_memory().configure(|config| {
        config.remote.url = bucket.to_str().unwrap().to_owned();
        (config.remote.enable_by_default, config.remote.check_ms) = (true, 10);
    });
    let stage = Stage::start(builder).await;
    let mut command = Command::new(env!("CARGO_BIN_EXE_highwater"));
    command.args(["--brokers", &stage.address(), "remote", "clusters"]);
    let waiting = tokio::task::spawn_blocking(move || {
        let piped = command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = piped.spawn().unwrap();
        let mut told = BufReader::new(child.stderr.take().unwrap()).lines();
        let says_why = |line: &str| {
            line.starts_with("waiting for the bucket: ") && line.contains("cannot be opened")
        };
        let has_said = told.any(|line| says_why(&line.unwrap()));
        std::fs::create_dir(bucket).unwrap();
        (has_said, child.wait_with_output().unwrap())
    });
    let (has_said, output) = waiting.await.unwrap();
    assert!(has_said && output.status.success(), "{output:?}");
}
