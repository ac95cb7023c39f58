//! What kafka-ui, AKHQ and Redpanda Console ask when they start, apart from groups and offsets.

use highwater_kafka::ApiKey;

use super::*;

#[tokio::test]
async fn consoles_find_the_cluster_its_controller_and_its_version() {
    let (broker, mut kafka) = start().await;
    let served = kafka.ask(0, ApiVersionsRequest::default()).await.api_keys;
    for api in [
        ApiKey::DescribeCluster,
        ApiKey::DescribeConfigs,
        ApiKey::DescribeLogDirs,
        ApiKey::ListOffsets,
    ] {
        assert!(
            served.iter().any(|one| one.api_key == api as i16),
            "{api:?}"
        );
    }
    let metadata = kafka.ask(12, MetadataRequest::default()).await;
    for version in ApiKey::DescribeCluster.advertised() {
        let request = DescribeClusterRequest {
            include_cluster_authorized_operations: true,
            ..Default::default()
        };
        let cluster = kafka.ask(version, request).await;
        assert_eq!(Some(cluster.cluster_id), metadata.cluster_id);
        assert_eq!(
            (cluster.controller_id, cluster.brokers[0].broker_id),
            (1, 1)
        );
        assert_eq!(
            cluster.brokers[0].port,
            i32::from(broker.kafka_address().unwrap().port())
        );
        assert!(cluster.cluster_authorized_operations > 0);
    }
    let configs = describe_configs(&mut kafka, BROKER, "1").await.configs;
    for (name, expected) in [
        ("inter.broker.protocol.version", "4.0"),
        ("delete.topic.enable", "true"),
        ("default.replication.factor", "1"),
        ("log.cleanup.policy", "delete"),
    ] {
        let config = configs.iter().find(|one| one.name == name).unwrap();
        assert_eq!(config.value.as_deref(), Some(expected));
    }
    // An error here makes kafka-ui call the cluster offline.
    assert_eq!(quorum(&mut kafka).await.leader_id, 1);
}
