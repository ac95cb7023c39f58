//! Data directories of feature level 10, with their bucket.
//!
//! The topic `emails` has the jobs `good` and `bad`, 2,500 jobs that a header delays until the year
//! 2100, and `last`. The share group `mail` has accepted two and keeps `bad` as a dead letter. The
//! topics `copy` and `held` were restored from an extra point. One directory was left by `kill -9`;
//! the other is the same after a start and an orderly stop.
//!
//! The level is a draft until a release has it. Until then, a change to its forms replaces these
//! directories, and needs no migration.

use super::data::unpacked;
use super::with_bucket::{start, values};

const NAMES: [&str; 2] = ["feature-level-10-killed", "feature-level-10-stopped"];

#[tokio::test]
async fn a_directory_of_feature_level_10_has_its_dead_letter_and_its_delayed_jobs() {
    for name in NAMES {
        let golden = unpacked(name);
        let (broker, client) = start(&golden, &golden).await;
        let admin = client.admin();
        assert_eq!(admin.cluster().await.unwrap().feature_level, 10);
        let queue = admin.describe_queues("mail").await.unwrap().remove(0);
        let state = queue.state.unwrap().unwrap();
        assert_eq!((state.accepted, state.lag()), (2, 2500));

        let letters = admin.dead_letters("mail", "emails", 0, 10).await.unwrap();
        assert_eq!(letters.len(), 1);
        assert_eq!(letters[0].offset, 1);
        assert_eq!(letters[0].reason, "exit status: 65");
        let replayed = admin.replay_dead_letters("mail", "emails", 0, ..).await;
        assert_eq!(replayed.unwrap(), 1);
        let worker = client.queue("mail").topics(["emails"]);
        let mut worker = worker.build().await.unwrap();
        let job = worker.recv().await.unwrap();
        assert_eq!((job.record.offset, job.delivery_count), (1, 1));
        job.accept().await.unwrap();
        worker.close().await.unwrap();
        drop((admin, client));
        broker.shutdown().await;
    }
}

#[tokio::test]
async fn a_directory_of_feature_level_10_has_its_restored_topics_and_its_points() {
    for name in NAMES {
        let golden = unpacked(name);
        let (broker, client) = start(&golden, &golden).await;
        let admin = client.admin();
        let original = values(&client, "emails").await;
        assert_eq!(original.len(), 2503);
        assert_eq!(values(&client, "copy").await, original);
        assert_eq!(values(&client, "held").await, original);
        let configs = admin.topic("emails").await.unwrap().configs;
        let strategy = &configs["confluent.value.subject.name.strategy"];
        assert!(strategy.ends_with(".RecordNameStrategy"), "{strategy}");
        let verified = admin.verify_point(None, None, true, |_| ()).await;
        assert_eq!(verified.unwrap().lost, []);
        drop((admin, client));
        broker.shutdown().await;
    }
}
