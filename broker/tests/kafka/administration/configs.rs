//! The configs of topics and brokers.

use super::*;

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The public keys of Kafka 4.4.0's `LogConfig`, each as name, type, default and broker synonym.
const KAFKA_TOPIC_CONFIGS: &str = include_str!("kafka_topic_configs.txt");

async fn edit(
    kafka: &mut Connection,
    (resource_type, name): (i8, &str),
    edits: &[(&str, i8, &str)],
    validate_only: bool,
) -> ErrorCode {
    let configs =
        edits.iter().map(
            |&(name, config_operation, value)| IncrementallyAlterableConfig {
                name: name.into(),
                config_operation,
                value: Some(value.into()),
            },
        );
    let resources = vec![IncrementalAlterConfigsResource {
        resource_type,
        resource_name: name.into(),
        configs: configs.collect(),
    }];
    let request = IncrementalAlterConfigsRequest {
        resources,
        validate_only,
    };
    kafka.ask(1, request).await.responses[0].error_code
}

/// What topic `a` sets itself, as `name=value`.
async fn overrides(kafka: &mut Connection) -> Vec<String> {
    let configs = describe_configs(kafka, TOPIC, "a").await.configs;
    let own = configs.into_iter().filter(|one| one.config_source == 1);
    own.map(|one| format!("{}={}", one.name, one.value.unwrap()))
        .collect()
}

#[tokio::test]
async fn every_topic_config_of_kafka_is_described_as_there_and_can_be_set() {
    const TYPES: [&str; 8] = [
        "", "BOOLEAN", "STRING", "INT", "SHORT", "LONG", "DOUBLE", "LIST",
    ];
    let (_broker, mut kafka) = start().await;
    create(&mut kafka, topic("a", &[])).await;
    let mut configs = describe_configs(&mut kafka, TOPIC, "a").await.configs;
    configs.retain(|one| one.name != "write.caching");
    let (mut lines, mut edits) = (Vec::new(), Vec::new());
    for one in &configs {
        let (name, value) = (one.name.as_str(), one.value.as_deref().unwrap());
        let kind = TYPES[usize::try_from(one.config_type).unwrap()];
        let synonym = one.synonyms.first().map_or("null", |synonym| &synonym.name);
        assert_eq!((one.config_source, one.read_only), (5, false));
        lines.push(format!("{name} {kind} {value} {synonym}"));
        edits.push((name, SET, value));
    }
    assert_eq!(lines, KAFKA_TOPIC_CONFIGS.lines().collect::<Vec<_>>());
    assert_eq!(
        edit(&mut kafka, (TOPIC, "a"), &edits, false).await,
        ErrorCode::None
    );
    assert_eq!(overrides(&mut kafka).await.len(), edits.len());
}

#[tokio::test]
async fn lists_are_edited_by_item_and_keep_their_order() {
    let (_broker, mut kafka) = start().await;
    create(&mut kafka, topic("a", &[])).await;
    for (operation, value, expected) in [
        (APPEND, "compact", "cleanup.policy=delete,compact"),
        (APPEND, "compact", "cleanup.policy=delete,compact"),
        (SUBTRACT, "delete", "cleanup.policy=compact"),
        (SET, "compact,delete", "cleanup.policy=compact,delete"),
        (DELETE, "", ""),
    ] {
        let edits = [("cleanup.policy", operation, value)];
        assert_eq!(
            edit(&mut kafka, (TOPIC, "a"), &edits, false).await,
            ErrorCode::None
        );
        assert_eq!(overrides(&mut kafka).await.concat(), expected);
    }
}

#[tokio::test]
async fn refused_and_validated_edits_change_nothing() {
    let (_broker, mut kafka) = start().await;
    create(&mut kafka, topic("a", &[])).await;
    let good = ("cleanup.policy", SET, "compact");
    for (bad, expected) in [
        (("retention.ms", SET, "-2"), ErrorCode::InvalidConfig),
        (("retention.ms", APPEND, "1"), ErrorCode::InvalidConfig),
        (("no.such", SET, "1"), ErrorCode::InvalidConfig),
        (("retention.ms", 9, "1"), ErrorCode::InvalidRequest),
        (good, ErrorCode::InvalidRequest),
    ] {
        assert_eq!(
            edit(&mut kafka, (TOPIC, "a"), &[good, bad], false).await,
            expected
        );
    }
    assert_eq!(
        edit(&mut kafka, (TOPIC, "a"), &[good], true).await,
        ErrorCode::None
    );
    let unknown = edit(&mut kafka, (TOPIC, "b"), &[good], false).await;
    assert_eq!(unknown, ErrorCode::UnknownTopicOrPartition);
    assert!(overrides(&mut kafka).await.is_empty());
}

#[tokio::test]
async fn alter_configs_resets_what_it_leaves_out() {
    let (_broker, mut kafka) = start().await;
    create(&mut kafka, topic("a", &[("retention.ms", "5")])).await;
    let configs = vec![AlterableConfig {
        name: "segment.bytes".into(),
        value: Some("2000000".into()),
    }];
    let resources = vec![AlterConfigsResource {
        resource_type: TOPIC,
        resource_name: "a".into(),
        configs,
    }];
    kafka
        .ask(
            0,
            AlterConfigsRequest {
                resources,
                validate_only: false,
            },
        )
        .await;
    assert_eq!(overrides(&mut kafka).await, ["segment.bytes=2000000"]);
}

#[tokio::test]
async fn a_broker_describes_its_own_configs_and_changes_none_for_itself_alone() {
    let (_broker, mut kafka) = start().await;
    let configs = describe_configs(&mut kafka, BROKER, "1").await.configs;
    let alterable = configs.iter().filter(|one| !one.read_only);
    assert_eq!(
        Vec::from_iter(alterable.map(|one| &*one.name)).join(" "),
        "auto.create.topics.enable default.replication.factor num.partitions \
         offsets.retention.minutes"
    );
    let partitions = configs
        .iter()
        .find(|one| one.name == "num.partitions")
        .unwrap();
    let synonyms = partitions
        .synonyms
        .iter()
        .map(|one| (one.value.as_deref(), one.source));
    assert_eq!(
        synonyms.collect::<Vec<_>>(),
        [(Some("2"), 4), (Some("1"), 5)]
    );
    for (kind, name, expected) in [
        (BROKER, "", ErrorCode::None),
        (BROKER, "2", ErrorCode::InvalidRequest),
        (3, "1", ErrorCode::InvalidRequest),
    ] {
        let result = describe_configs(&mut kafka, kind, name).await;
        assert_eq!((result.error_code, result.configs.len()), (expected, 0));
    }
    for (operation, expected) in [(SET, ErrorCode::InvalidRequest), (DELETE, ErrorCode::None)] {
        let edits = [("leader.replication.throttled.rate", operation, "1")];
        assert_eq!(
            edit(&mut kafka, (BROKER, "1"), &edits, false).await,
            expected
        );
    }
}

#[tokio::test]
async fn resources_are_listed_by_type() {
    let (_broker, mut kafka) = start().await;
    create(&mut kafka, topic("a", &[])).await;
    for (version, resource_types, expected) in
        [(0, vec![], ""), (1, vec![], "a 1"), (1, vec![TOPIC], "a")]
    {
        let listed = kafka
            .ask(version, ListConfigResourcesRequest { resource_types })
            .await;
        let names = listed
            .config_resources
            .into_iter()
            .map(|one| one.resource_name);
        assert_eq!(names.collect::<Vec<_>>().join(" "), expected);
    }
}
