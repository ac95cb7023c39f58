//! Data directories of feature level 9.
//!
//! The share group `mail` orders the topic `emails` by key. Of its five records two are accepted,
//! `bad` is rejected and waits for the topic `dead`, `behind` has the same key, and `retry` backs
//! off for an hour. One directory was left by `kill -9`; the other is the same after a start and an
//! orderly stop.

use highwater_client::NewTopic;

use super::data::{started, unpacked, values};

#[tokio::test]
async fn a_directory_of_feature_level_9_has_its_queue_and_goes_on() {
    for name in ["feature-level-9-killed", "feature-level-9-stopped"] {
        let data = unpacked(name);
        let (broker, client) = started(&data).await;
        let admin = client.admin();
        assert_eq!(admin.cluster().await.unwrap().feature_level, 9);
        let queue = admin.describe_queues("mail").await.unwrap().remove(0);
        let state = queue.state.unwrap().unwrap();
        assert_eq!((state.start_offset, state.next_offset), (1, 5));
        assert_eq!((state.accepted, state.dead, state.blocked), (2, 1, 1));
        assert_eq!(state.lag(), 3);

        let dead = NewTopic::new("dead").config("errors.deadletterqueue.group.enable", true);
        admin.create_topic(dead).await.unwrap();
        let mut jobs = client
            .queue("mail")
            .topics(["emails"])
            .build()
            .await
            .unwrap();
        loop {
            let job = jobs.recv().await.unwrap();
            let delivery = (job.record.offset, job.delivery_count);
            job.accept().await.unwrap();
            if delivery == (2, 1) {
                break;
            }
            assert_eq!(delivery, (3, 2));
        }
        jobs.close().await.unwrap();
        assert_eq!(values(&client, "dead", 0).await, ["bad"]);
        drop((admin, client));
        broker.shutdown().await;
    }
}
