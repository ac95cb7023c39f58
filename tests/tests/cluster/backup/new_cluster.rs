//! A new cluster that takes the place of a lost one: what it refuses before the restore, and which
//! ids and offsets its clients get afterwards.

use std::net::SocketAddr;

use highwater_client::schemas::SchemaId;
use highwater_client::{GroupConsumer, Reason};
use highwater_kit::{ReservedPort, in_time};
use highwater_tests::workload::api::Api;

use super::*;
use crate::cluster::ids::{SKIPPED, producer_id, schema_id};

impl Site {
    fn address(&self) -> SocketAddr {
        self.broker.address().parse().unwrap()
    }

    async fn at(port: &ReservedPort, bucket: &TempDir) -> Self {
        let data = tempfile::tempdir().unwrap();
        Self::configured(data, bucket, |config| {
            on_request(config);
            config.server.client.address = port.address().to_string();
        })
        .await
    }

    /// Waits until the broker has refused a request of this method for this reason.
    async fn until_refused(&self, method: &str, reason: &str) {
        let http = self.broker.addresses().http.unwrap();
        until("the refusal", async || {
            let page = http_get(http, "/metrics").await.1;
            let mut lines = page.lines();
            lines.any(|line| line.contains(method) && line.contains(reason))
        })
        .await;
    }
}

/// The next numbers that a member reads.
async fn receive(member: &mut GroupConsumer, count: usize) -> Vec<usize> {
    let mut numbers = Vec::new();
    while numbers.len() < count {
        let record = match in_time(member.recv()).await {
            // Before its restore, the new cluster does not have the topic.
            Err(error) if error.reason() == Reason::UnknownTopicId => continue,
            received => received.unwrap(),
        };
        let value = String::from_utf8(record.value.unwrap().into()).unwrap();
        numbers.push(value.trim().parse().unwrap());
    }
    numbers
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_outlives_its_cluster_waits_for_the_restore_and_skips_no_record() {
    let bucket = tempfile::tempdir().unwrap();
    let port = ReservedPort::new();
    let old = Site::at(&port, &bucket).await;
    old.topic("t", &[], 0..3).await;
    let client = Client::connect(old.broker.address()).await.unwrap();
    let member = client.consumer().group("g").topics(["t"]).no_auto_commit();
    let mut member = member.build().await.unwrap();
    assert_eq!(receive(&mut member, 3).await, [0, 1, 2]);
    member.commit().await.unwrap();
    old.produce("t", 3..5).await;
    let point = take_point(&old.admin).await;
    old.produce("t", 5..10).await;
    assert_eq!(receive(&mut member, 7).await, Vec::from_iter(3..10));
    member.commit().await.unwrap();
    old.stop().await;

    let new = Site::at(&port, &bucket).await;
    let restoring = async {
        new.until_refused("", "COORDINATOR_NOT_AVAILABLE").await;
        new.restore(Restore::cluster(&point.cluster_id)).await;
        new.produce("t", 100..103).await;
    };
    let (numbers, ()) = tokio::join!(receive(&mut member, 5), restoring);
    assert_eq!(numbers, [3, 4, 100, 101, 102]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_refuses_topics_and_producers_until_it_is_told_to_start_empty() {
    let bucket = tempfile::tempdir().unwrap();
    let old = Site::on_request(&bucket).await;
    old.topic("t", &[], 0..1).await;
    let point = take_point(&old.admin).await;
    old.stop().await;

    let new = Site::on_request(&bucket).await;
    let refused = new.admin.create_topic(NewTopic::new("t")).await;
    let refused = refused.unwrap_err();
    assert_eq!(refused.reason(), Reason::PolicyViolation);
    assert!(refused.to_string().contains(&point.cluster_id), "{refused}");
    let refused = Api::new(new.address()).init_producer().await.unwrap_err();
    assert_eq!(refused.reason, "COORDINATOR_NOT_AVAILABLE");
    assert!(new.finding("REMOTE_HELD").await.contains("remote restore"));

    let start_empty = [("remote.wait_for_restore", "false")];
    let setting = new.admin.alter_cluster_config(&start_empty, &[]);
    setting.await.unwrap();
    new.until_no_finding("REMOTE_HELD").await;
    assert_eq!(producer_id(new.address()).await, 0);
    // The rest of the broker's block of ids was given out by the old cluster too.
    new.restore(Restore::cluster(&point.cluster_id)).await;
    assert!(producer_id(new.address()).await >= 1_000_000_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_restores_of_one_point_give_out_no_id_twice() {
    let bucket = tempfile::tempdir().unwrap();
    let old = Site::on_request(&bucket).await;
    old.topic("t", &[], 0..1).await;
    assert_eq!(schema_id(&old.client, "Kept").await, 1);
    let point = take_point(&old.admin).await;
    let mut schema_ids = BTreeSet::from([schema_id(&old.client, "Lost").await]);
    let mut producer_ids = BTreeSet::from([producer_id(old.address()).await]);
    old.stop().await;

    for name in ["First", "Second"] {
        let new = Site::on_request(&bucket).await;
        let restore = Restore::cluster(&point.cluster_id).point(point.number);
        new.restore(restore).await;
        assert_eq!(schema_id(&new.client, "Kept").await, 1);
        let id = schema_id(&new.client, name).await;
        assert!(id > SKIPPED, "{id}");
        let lost = new.client.schemas().schema(SchemaId::Number(2)).await;
        assert_eq!(lost.unwrap_err().reason(), Reason::ResourceNotFound);
        schema_ids.insert(id);
        producer_ids.insert(producer_id(new.address()).await);
        new.stop().await;
    }
    assert_eq!(schema_ids.len(), 3, "{schema_ids:?}");
    assert_eq!(producer_ids.len(), 3, "{producer_ids:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_serializer_waits_for_the_restore_of_a_point_without_schemas_and_gets_a_new_id() {
    let bucket = tempfile::tempdir().unwrap();
    let old = Site::on_request(&bucket).await;
    old.topic("t", &[], 0..1).await;
    let point = take_point(&old.admin).await;
    assert_eq!(schema_id(&old.client, "Lost").await, 1);
    old.stop().await;

    let new = Site::on_request(&bucket).await;
    let restoring = async {
        new.until_refused("Register", "LEADER_NOT_AVAILABLE").await;
        let restore = Restore::cluster(&point.cluster_id).point(point.number);
        new.restore(restore).await;
    };
    let (id, ()) = tokio::join!(schema_id(&new.client, "New"), restoring);
    assert!(id > SKIPPED, "{id}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_points_of_a_restored_cluster_do_not_count_the_skipped_offsets() {
    let bucket = tempfile::tempdir().unwrap();
    let old = Site::on_request(&bucket).await;
    old.topic("t", &[], 0..3).await;
    let point = take_point(&old.admin).await;
    old.stop().await;

    let new = Site::on_request(&bucket).await;
    new.restore(Restore::cluster(&point.cluster_id)).await;
    new.produce("t", 3..5).await;
    let deleted = new.admin.delete_topic_with_report("t", None).await;
    assert_eq!(deleted.unwrap().unwrap().unsaved, []);
    let plan = new.admin.plan_restore(Restore::topic("t")).await.unwrap();
    assert_eq!(plan.topics[0].records, 5);
}
