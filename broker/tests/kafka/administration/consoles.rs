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

#[tokio::test]
async fn there_are_no_acls_quotas_or_credentials_to_show() {
    let (_broker, mut kafka) = start().await;
    let acls = kafka.ask(3, DescribeAclsRequest::default()).await;
    assert_eq!(acls.error_code, ErrorCode::SecurityDisabled);
    let quotas = kafka.ask(1, DescribeClientQuotasRequest::default()).await;
    assert_eq!(
        (quotas.error_code, quotas.entries),
        (ErrorCode::None, Some(Vec::new()))
    );
    let all = kafka
        .ask(0, DescribeUserScramCredentialsRequest { users: None })
        .await;
    assert_eq!((all.error_code, all.results.len()), (ErrorCode::None, 0));
    let users = Some(vec![UserName { name: "ann".into() }]);
    let one = kafka
        .ask(0, DescribeUserScramCredentialsRequest { users })
        .await;
    assert_eq!(one.results[0].error_code, ErrorCode::ResourceNotFound);
}

#[tokio::test]
async fn changes_of_acls_quotas_and_credentials_are_refused() {
    let (_broker, mut kafka) = start().await;
    let creations = vec![AclCreation::default()];
    let created = kafka.ask(3, CreateAclsRequest { creations }).await;
    assert_eq!(created.results[0].error_code, ErrorCode::SecurityDisabled);
    let filters = vec![DeleteAclsFilter::default()];
    let deleted = kafka.ask(3, DeleteAclsRequest { filters }).await;
    assert_eq!(
        deleted.filter_results[0].error_code,
        ErrorCode::SecurityDisabled
    );
    let quota = AlterClientQuotasRequest {
        entries: vec![AlterQuotaEntry::default()],
        validate_only: false,
    };
    assert_eq!(
        kafka.ask(1, quota).await.entries[0].error_code,
        ErrorCode::InvalidRequest
    );
    let password = AlterUserScramCredentialsRequest {
        deletions: Vec::new(),
        upsertions: vec![ScramCredentialUpsertion::default()],
    };
    assert_eq!(
        kafka.ask(0, password).await.results[0].error_code,
        ErrorCode::UnsupportedSaslMechanism
    );
}
