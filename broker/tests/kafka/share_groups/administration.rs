//! The offsets and the configs of share groups.

use super::*;

/// The name, start offset and lag of each partition: the first of `topic`, or all with a queue.
async fn offsets(kafka: &mut Connection, version: i16, topic: Option<&str>) -> Vec<String> {
    let topics = topic.map(|name| {
        vec![DescribeShareGroupOffsetsRequestTopic {
            topic_name: name.into(),
            partitions: vec![0],
        }]
    });
    let groups = vec![DescribeShareGroupOffsetsRequestGroup {
        group_id: "g".into(),
        topics,
    }];
    let request = DescribeShareGroupOffsetsRequest { groups };
    let group = kafka.ask(version, request).await.groups.remove(0);
    assert_eq!(group.error_code, ErrorCode::None);
    Vec::from_iter(group.topics.into_iter().map(|topic| {
        let one = &topic.partitions[0];
        assert_eq!(one.error_code, ErrorCode::None);
        format!("{} {} {}", topic.topic_name, one.start_offset, one.lag)
    }))
}

/// The error of the request, or else that of the topic.
async fn delete_offsets(kafka: &mut Connection, topic: &str) -> ErrorCode {
    let request = DeleteShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: vec![DeleteShareGroupOffsetsRequestTopic {
            topic_name: topic.into(),
        }],
    };
    let response = kafka.ask(0, request).await;
    let of_topic = response.responses.first();
    of_topic.map_or(response.error_code, |it| it.error_code)
}

async fn delete_group(kafka: &mut Connection) -> ErrorCode {
    let groups_names = vec!["g".into()];
    let response = kafka.ask(2, DeleteGroupsRequest { groups_names }).await;
    response.results[0].error_code
}

/// The value and the source of a config.
async fn config(kafka: &mut Connection, name: &str) -> (String, i8) {
    let resource = DescribeConfigsResource {
        resource_type: GROUP,
        resource_name: "g".into(),
        configuration_keys: Some(vec![name.into()]),
    };
    let request = DescribeConfigsRequest {
        resources: vec![resource],
        ..Default::default()
    };
    let found = kafka.ask(4, request).await.results[0].configs.remove(0);
    (found.value.unwrap(), found.config_source)
}

async fn configured(kafka: &mut Connection) -> Vec<String> {
    let resource_types = vec![GROUP];
    let request = ListConfigResourcesRequest { resource_types };
    let listed = kafka.ask(1, request).await.config_resources;
    listed.into_iter().map(|it| it.resource_name).collect()
}

#[tokio::test]
async fn the_lag_counts_the_records_that_are_not_done() {
    let (broker, mut kafka) = start(builder()).await;
    append(&mut kafka, 10).await;
    let mut worker = Worker::at(&broker, "m").await;
    assert_eq!(worker.take(5).await, [(0, 4, 1)]);
    let done = [ack(0, 1, &[ACCEPT]), ack(3, 4, &[RELEASE, REJECT])];
    assert_eq!(worker.settle(&done).await, ErrorCode::None);
    assert_eq!(offsets(&mut kafka, 1, None).await, ["t 2 7"]);
    assert_eq!(offsets(&mut kafka, 0, Some("t")).await, ["t 2 -1"]);
    assert_eq!(offsets(&mut kafka, 1, Some("u")).await, ["u -1 -1"]);
}

#[tokio::test]
async fn only_a_group_without_members_is_reset_or_deleted() {
    let (_broker, mut kafka) = start(builder()).await;
    append(&mut kafka, 10).await;
    join(&mut kafka, "m").await;
    let codes = [
        reset(&mut kafka, "t", 3).await,
        delete_offsets(&mut kafka, "t").await,
        delete_group(&mut kafka).await,
    ];
    assert_eq!(codes, [ErrorCode::NonEmptyGroup; 3]);
    kafka.ask(1, heartbeat("m", -1)).await;

    for (topic, offset, expected) in [
        ("t", 3, ErrorCode::None),
        ("t", -1, ErrorCode::InvalidRequest),
        ("u", 0, ErrorCode::UnknownTopicOrPartition),
    ] {
        assert_eq!(reset(&mut kafka, topic, offset).await, expected);
        assert_eq!(offsets(&mut kafka, 1, None).await, ["t 3 7"]);
    }
    for expected in [ErrorCode::None, ErrorCode::UnknownTopicOrPartition] {
        assert_eq!(delete_offsets(&mut kafka, "t").await, expected);
        assert_eq!(offsets(&mut kafka, 1, Some("t")).await, ["t -1 -1"]);
    }
    assert_eq!(delete_group(&mut kafka).await, ErrorCode::None);
    let unknown = delete_offsets(&mut kafka, "t").await;
    assert_eq!(unknown, ErrorCode::GroupIdNotFound);
    assert_eq!(offsets(&mut kafka, 1, Some("t")).await, ["t -1 -1"]);
    assert!(offsets(&mut kafka, 1, None).await.is_empty());
}

#[tokio::test]
async fn a_group_has_configs_before_it_exists() {
    const RESET: &str = "share.auto.offset.reset";
    let (broker, mut kafka) = records::start(builder(), &[]).await;
    assert_eq!(config(&mut kafka, RESET).await, ("latest".to_owned(), 5));
    for (name, value) in [(RESET, "soon"), (LOCK_DURATION, "1"), ("no.such", "1")] {
        let refused = try_configure(&mut kafka, name, value).await;
        assert_eq!(refused, ErrorCode::InvalidConfig, "{name}");
    }
    assert!(configured(&mut kafka).await.is_empty());
    configure(&mut kafka, RESET, "earliest").await;
    assert_eq!(config(&mut kafka, RESET).await, ("earliest".to_owned(), 8));
    assert_eq!(configured(&mut kafka).await, ["g"]);

    append(&mut kafka, 1).await;
    join(&mut kafka, "m").await;
    assert_eq!(Worker::at(&broker, "m").await.take(1).await, [(0, 0, 1)]);

    let nothing = AlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: GROUP,
            resource_name: "g".into(),
            configs: Vec::new(),
        }],
        validate_only: false,
    };
    let replaced = kafka.ask(2, nothing).await;
    assert_eq!(replaced.responses[0].error_code, ErrorCode::None);
    assert!(configured(&mut kafka).await.is_empty());
}
