//! Data directories of feature level 5, opened by today's broker.
//!
//! `topics.default_partitions` is set for the cluster, two other keys were set and unset, and the
//! broker is in maintenance. One directory was left by `kill -9`; the other is the same after a
//! start and an orderly stop.

use super::data::{records, started, unpacked};

#[tokio::test]
async fn a_directory_of_feature_level_5_keeps_its_configuration_and_maintenance() {
    for name in ["feature-level-5-killed", "feature-level-5-stopped"] {
        let data = unpacked(name);
        let (broker, client) = started(&data).await;
        let admin = client.admin();
        assert_eq!(admin.cluster().await.unwrap().feature_level, 9);
        assert!(admin.topology(&[]).await.unwrap().brokers[0].is_in_maintenance);
        let values = admin.broker_config(1).await.unwrap();
        let of_cluster = values.iter().filter(|one| one.source == "cluster");
        let set = Vec::from_iter(of_cluster.map(|one| (&*one.key, &*one.value)));
        assert_eq!(set, [("topics.default_partitions", "3")]);
        assert_eq!(records(&client, "t", 0).await.len(), 2);
        drop((admin, client));
        broker.shutdown().await;
    }
}
