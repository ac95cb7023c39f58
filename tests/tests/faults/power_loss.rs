//! A single broker starts with less than it had written.

use highwater_client::{Client, Record, StartOffset};
use highwater_kit::{PATIENCE, until, wait_for, wait_on};
use highwater_proto::{Offset, Reason};
use highwater_tests::data_files::{FileKind, files};
use highwater_tests::history::ReadOutcome;
use highwater_tests::page_cache::OnDisk;
use highwater_tests::workload::read_once;

use crate::faults::scene::{Scene, setup};

/// Produces records one by one, and returns their offsets.
fn produce(scene: &Scene, count: usize) -> Vec<u64> {
    let address = scene.broker.address().to_string();
    scene.runtime.block_on(async {
        let client = Client::connect(address.as_str()).await.unwrap();
        let producer = client.producer().build().unwrap();
        let mut offsets = Vec::new();
        for _ in 0..count {
            let delivery = producer.send(Record::to("t").value("v")).await.unwrap();
            offsets.push(delivery.await.unwrap().offset);
        }
        offsets
    })
}

/// The offsets of the first records.
fn consume(scene: &Scene, count: usize) -> Vec<u64> {
    let address = scene.broker.address().to_string();
    scene.runtime.block_on(async {
        let client = Client::connect(address.as_str()).await.unwrap();
        let consumer = client.consumer().assign("t", 0, StartOffset::Earliest);
        let mut consumer = consumer.build().await.unwrap();
        let mut offsets = Vec::new();
        for _ in 0..count {
            let record = tokio::time::timeout(PATIENCE, consumer.recv()).await;
            offsets.push(record.unwrap().unwrap().offset);
        }
        offsets
    })
}

#[test]
fn a_cached_topic_opens_with_what_is_intact_and_gives_no_offset_twice() {
    let mut scene = Scene::new(setup());
    let place = scene.topic("t", 1, &[("write.caching", "true")])[0];
    let intact = produce(&scene, 20);
    let on_disk = OnDisk::now(scene.broker.data_dir(), place).unwrap();
    let last = produce(&scene, 20);
    scene.broker.kill().unwrap();
    let kept = match on_disk.lose_the_rest().unwrap() {
        true => intact,
        false => [intact, last].concat(),
    };
    scene.broker.start().unwrap();

    let finding = wait_for("a finding", || {
        let described = scene.call(|| scene.api.describe_cluster()).unwrap();
        let mut findings = described.findings.into_iter();
        Some(
            findings
                .find(|finding| finding.reason == "OFFSETS_SKIPPED")?
                .message,
        )
    });
    let new = produce(&scene, 1);
    assert!(new[0] >= 40, "{new:?}");
    for said in [
        format!(
            "topic t may have lost acknowledged records from offset {} on",
            kept.len()
        ),
        format!("takes records again, from offset {} on", new[0]),
    ] {
        assert!(finding.contains(&said), "{said}: {finding}");
    }
    let all = [kept, new].concat();
    assert_eq!(consume(&scene, all.len()), all);

    // A crash of the process alone loses nothing, and a description does not wait for a reader.
    scene.broker.kill().unwrap();
    scene.broker.start().unwrap();
    let described = scene.call(|| scene.api.describe_topic("t")).unwrap();
    let end = all[all.len() - 1] + 1;
    assert_eq!(described.partitions[0].high_watermark, end);
    assert_eq!(produce(&scene, 1), [end]);
}

#[test]
fn a_reader_at_an_end_that_is_not_known_gets_an_error() {
    let mut scene = Scene::new(setup());
    let place = scene.topic("t", 1, &[("write.caching", "true")])[0];
    produce(&scene, 20);
    scene.broker.terminate().unwrap();
    scene.broker.start().unwrap();
    let on_disk = OnDisk::now(scene.broker.data_dir(), place).unwrap();
    produce(&scene, 20);
    scene.broker.kill().unwrap();
    on_disk.lose_the_rest().unwrap();
    // Damage besides the power loss: the log does not open by itself.
    let segments = files(scene.broker.data_dir(), FileKind::Segment(place)).unwrap();
    std::fs::remove_file(&segments[0]).unwrap();
    scene.broker.start().unwrap();

    let described = scene.call(|| scene.api.describe_topic("t")).unwrap();
    let partition = &described.partitions[0];
    assert!(partition.error.is_some(), "{partition:?}");
    let latest = scene.runtime.block_on(scene.api.latest(place));
    assert!(latest.unwrap_err().is(Reason::DataLoss));
    // Beyond the end too: a reader that is out of range would start again.
    for offset in [partition.high_watermark, partition.high_watermark + 5] {
        let mut router = scene.router();
        let read = (scene.runtime).block_on(read_once(&mut router, place, Offset(offset)));
        let is_refused = matches!(
            &read,
            ReadOutcome::Failed { reason, retriable: false } if reason.contains("DATA_LOSS")
        );
        assert!(is_refused, "{read:?}");
    }
}

#[test]
fn a_queue_whose_opening_was_lost_is_opened_again_where_it_began() {
    let mut scene = Scene::new(setup());
    let place = scene.topic("t", 1, &[("write.caching", "true")])[0];
    produce(&scene, 20);
    scene.broker.terminate().unwrap();
    scene.broker.start().unwrap();
    produce(&scene, 1);
    let on_disk = OnDisk::now(scene.broker.data_dir(), place).unwrap();
    let join = async |address: String| {
        let client = Client::connect(address.as_str()).await.unwrap();
        let (admin, latest) = (client.admin(), [("share.auto.offset.reset", "latest")]);
        admin.alter_group_configs("g", &latest, &[]).await.unwrap();
        let jobs = client.queue("g").topics(["t"]).build().await.unwrap();
        until("the opening", async || {
            let queues = admin.describe_queues("g").await.unwrap_or_default();
            queues.iter().any(|it| matches!(it.state, Ok(Some(_))))
        })
        .await;
        jobs
    };
    let joining = join(scene.broker.address().to_string());
    let leaving = async { joining.await.close().await.unwrap() };
    scene.runtime.block_on(leaving);
    scene.broker.kill().unwrap();
    on_disk.lose_the_rest().unwrap();
    scene.broker.start().unwrap();

    let new = produce(&scene, 1);
    scene.runtime.block_on(async {
        let mut jobs = join(scene.broker.address().to_string()).await;
        let job = wait_on("a job", jobs.recv()).await.unwrap();
        assert_eq!(job.record.offset, new[0]);
    });
}
