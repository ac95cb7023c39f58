//! Damage that nobody has read is named by `cluster scrub` and by `cluster recover`.

use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::ExitCode;

use highwater_broker::{Clock, command_line};
use highwater_client::{Client, Record};
use serde_json::Value;

use super::stage::{Cluster, attempt, run, seek};
use super::topic::segments;
use super::unwritable::insist;

pub(super) const DAMAGED: &str = "the second";

/// Changes a byte of the record [`DAMAGED`].
pub(super) fn damage(data: &Path) {
    let place = |path| {
        let bytes = std::fs::read(&path).unwrap();
        let mut windows = bytes.windows(DAMAGED.len());
        let at = windows.position(|part| part == DAMAGED.as_bytes())?;
        Some((path, at))
    };
    let (path, at) = segments(data).into_iter().find_map(place).unwrap();
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(b"T", at as u64).unwrap();
}

/// Three records on two brokers. The first broker that is returned has damage, the second is down.
async fn damaged_and_down() -> (Cluster, u32, u32) {
    let mut cluster = Cluster::start().await;
    let all = cluster.addresses();
    run(&all, &["topic", "create", "t", "-p", "1", "-r", "2"]).await;
    let client = Client::connect(&all).await.unwrap();
    let producer = client.producer().build().unwrap();
    for value in ["the first", DAMAGED, "the third"] {
        let sent = producer.send(Record::to("t").value(value)).await;
        sent.unwrap().await.unwrap();
    }
    let whole = run(&all, &["cluster", "scrub", "t"]).await;
    let holders = whole.as_array().unwrap().iter();
    let holders = holders.filter(|row| row["replicas"] == 1 && row["bytes"] != 0);
    let number = |row: &Value| u32::try_from(row["broker"].as_u64().unwrap()).unwrap();
    let [kept, gone] = holders.map(number).collect::<Vec<_>>()[..] else {
        panic!("two brokers hold it: {whole:#}");
    };
    let admin = client.admin();
    let brokers = admin.topology(&[]).await.unwrap().brokers;
    seek(async || {
        let described = admin.topic_on(&brokers[kept as usize - 1], "t");
        (described.await.ok()?.partitions[0].end.0 == 3).then_some(())
    })
    .await;
    cluster.stop(gone).await;
    damage(&cluster.data_dir(kept));
    (cluster, kept, gone)
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_in_the_replica_that_a_recovery_keeps_is_named() {
    let (cluster, kept, _) = damaged_and_down().await;
    let left = cluster.addresses();
    let told = seek(async || {
        let output = attempt(&left, &["cluster", "recover", "t", "--dry-run"]).await;
        let lost: Value = serde_json::from_slice(&output.stdout).ok()?;
        (lost[0]["survivor"] == kept).then(|| String::from_utf8(output.stderr).unwrap())
    });
    let told = told.await;
    let named = format!("on broker {kept} is corrupt at offsets 1..2");
    assert!(told.contains(&named), "{told}");

    let output = attempt(&left, &["cluster", "scrub", "--broker", &kept.to_string()]).await;
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let found: Value = serde_json::from_slice(&output.stdout).unwrap();
    let range = &found[0]["damaged"][0];
    assert_eq!(range["topic"], "t", "{found:#}");
    assert_eq!([&range["start_offset"], &range["end_offset"]], [1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_from_a_damaged_replica_has_a_loss_and_serves_the_rest_after_a_repair() {
    let (mut cluster, kept, gone) = damaged_and_down().await;
    let left = cluster.addresses();
    insist(&left, &["cluster", "replace", &gone.to_string()]).await;
    let recovered = seek(async || {
        let output = attempt(&left, &["cluster", "recover", "t", "--yes"]).await;
        let lost: Value = serde_json::from_slice(&output.stdout).ok()?;
        lost.get(0).cloned()
    });
    assert_eq!(recovered.await["lossless"], false);
    // The replica stops if it meets the damage, as it does where it has to apply that entry again.
    let advice = seek(async || {
        let explained = run(&left, &["topic", "explain", "t"]).await;
        let cause = explained[0]["cause"].as_str()?;
        ["serving", "quarantined"].contains(&cause).then_some(())?;
        let health = attempt(&left, &["cluster", "health"]).await.stdout;
        let health = String::from_utf8(health).unwrap();
        let mut quoted = health.split('`');
        let command = quoted.find(|text| text.starts_with("highwater-broker repair"));
        command.map(str::to_owned)
    })
    .await;

    cluster.stop(kept).await;
    let repaired = tokio::task::spawn_blocking(move || {
        command_line::main_with(advice.split(' ').chain(["--yes"]), Clock::default())
    });
    assert_eq!(repaired.await.unwrap(), ExitCode::SUCCESS);
    cluster.restart(kept).await;
    let left = cluster.addresses();
    let read = insist(&left, &["consume", "t", "-e"]).await;
    let records = serde_json::Deserializer::from_slice(&read.stdout).into_iter::<Value>();
    let values: Vec<_> = records
        .map(|record| record.unwrap()["value"].take())
        .collect();
    assert_eq!(values, ["the first", "the third"]);
    let lost = insist(&left, &["cluster", "recover", "t", "--dry-run"]).await;
    assert_eq!(lost.stdout, b"[]\n", "{lost:?}");
}
