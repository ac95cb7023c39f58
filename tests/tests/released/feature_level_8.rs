//! Data directories of feature level 8, and their bucket with points of form 1.
//!
//! The topic `t` has the values 0 to 39 in a chunk each, a committed transaction, and one that is
//! open. `k` is compacted, and the group `readers` has read seven records. One directory was left
//! by `kill -9`; the other is the same after a start and an orderly stop.

use highwater_client::{Client, Restore};
use highwater_tests::backup::until_restored;

use super::data::unpacked;
use super::with_bucket::{start, values};

const NAMES: [&str; 2] = ["feature-level-8-killed", "feature-level-8-stopped"];

async fn check(client: &Client, compacted: &[&str]) {
    let expected = (0..40).map(|it| it.to_string()).chain(["committed".into()]);
    assert_eq!(values(client, "t").await, Vec::from_iter(expected));
    assert_eq!(values(client, "k").await, compacted);
    let admin = client.admin();
    let offsets = admin.committed_offsets("readers").await.unwrap();
    assert_eq!(Vec::from_iter(offsets.values().map(|it| it.0)), [7]);
    assert_eq!(admin.users(None).await.unwrap()[0].name, "billing");
}

#[tokio::test]
async fn a_directory_of_feature_level_8_has_its_records_and_its_points() {
    for name in NAMES {
        let golden = unpacked(name);
        let (broker, client) = start(&golden, &golden).await;
        check(&client, &["only", "second"]).await;
        let admin = client.admin();
        assert_eq!(admin.cluster().await.unwrap().feature_level, 9);
        let status = admin.backup_status().await.unwrap();
        assert!(status.hold.is_none() && status.points.len() > 1);
        drop((admin, client));
        broker.shutdown().await;
    }
}

#[tokio::test]
async fn a_bucket_with_points_of_form_1_restores_its_cluster() {
    let (golden, data) = (unpacked(NAMES[0]), tempfile::tempdir().unwrap());
    let (broker, client) = start(&data, &golden).await;
    let admin = client.admin();
    let cluster = admin
        .backed_up_clusters()
        .await
        .unwrap()
        .remove(0)
        .cluster_id;
    let verified = admin.verify_point(Some(&cluster), None, true, |_| ());
    assert_eq!(verified.await.unwrap().lost, []);
    admin.restore(Restore::cluster(cluster)).await.unwrap();
    until_restored(&admin).await;
    // The point names a piece of an earlier one, which is less compacted than the log.
    check(&client, &["first", "only", "second"]).await;
    assert_eq!(admin.open_transactions().await.unwrap().len(), 0);
    drop((admin, client));
    broker.shutdown().await;
}
