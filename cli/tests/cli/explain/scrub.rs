//! Damage that nobody has read is named by `cluster scrub` and by `cluster recover`.

use std::os::unix::fs::FileExt as _;
use std::path::Path;

use highwater_client::{Client, Record};
use serde_json::Value;

use super::stage::{Cluster, attempt, run, seek};
use super::topic::segments;

const DAMAGED: &str = "the second";

/// Changes a byte of the record [`DAMAGED`].
fn damage(data: &Path) {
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

#[tokio::test(flavor = "multi_thread")]
async fn damage_in_the_replica_that_a_recovery_keeps_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let data = |broker: usize| folder.path().join(broker.to_string());
    let mut cluster = Cluster::start_with(|broker, config| config.data_dir = data(broker)).await;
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
    let number = |row: &Value| usize::try_from(row["broker"].as_u64().unwrap()).unwrap();
    let [kept, gone] = holders.map(number).collect::<Vec<_>>()[..] else {
        panic!("two brokers hold it: {whole:#}");
    };

    cluster.stop(gone).await;
    damage(&data(kept));
    let left = cluster.addresses();
    let told = seek(async || {
        let output = attempt(&left, &["cluster", "recover", "t", "--dry-run"]).await;
        let lost: Value = serde_json::from_slice(&output.stdout).ok()?;
        (lost[0]["survivor"] == kept).then(|| String::from_utf8(output.stderr).unwrap())
    });
    let told = told.await;
    let named = format!("on broker {kept} is damaged at offsets 1..2");
    assert!(told.contains(&named), "{told}");

    let output = attempt(&left, &["cluster", "scrub", "--broker", &kept.to_string()]).await;
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let found: Value = serde_json::from_slice(&output.stdout).unwrap();
    let range = &found[0]["damaged"][0];
    assert_eq!(range["topic"], "t", "{found:#}");
    assert_eq!([&range["start_offset"], &range["end_offset"]], [1, 2]);
}
