//! Heartbeats, and how share groups appear beside other groups.

use super::*;

/// A broker without the group.
async fn start_empty() -> (Broker, Connection) {
    let (broker, mut kafka) = records::start(builder(), &[]).await;
    prolong(&mut kafka).await;
    (broker, kafka)
}

async fn describe(kafka: &mut Connection) -> DescribedShareGroup {
    let request = ShareGroupDescribeRequest {
        group_ids: vec!["g".into()],
        ..Default::default()
    };
    kafka.ask(1, request).await.groups.remove(0)
}

fn consumer_join() -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "consumer".into(),
        rebalance_timeout_ms: LONG_MS,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

#[tokio::test]
async fn a_member_joins_stays_and_leaves() {
    let (_broker, mut kafka) = start_empty().await;
    let joined = join(&mut kafka, "m").await;
    assert_eq!(joined.member_id.as_deref(), Some("m"));
    assert_eq!(
        joined.assignment.unwrap().topic_partitions[0].partitions,
        [0]
    );
    let epoch = joined.member_epoch;
    let same = kafka.ask(1, heartbeat("m", epoch)).await;
    let told = (same.member_epoch, same.heartbeat_interval_ms);
    assert_eq!((told, same.assignment), ((epoch, 5_000), None));

    let without_topics = ShareGroupHeartbeatRequest {
        subscribed_topic_names: None,
        ..heartbeat("new", 0)
    };
    for (request, expected) in [
        (heartbeat("m", epoch + 1), ErrorCode::FencedMemberEpoch),
        (heartbeat("stranger", epoch), ErrorCode::UnknownMemberId),
        (heartbeat("m", -2), ErrorCode::InvalidRequest),
        (heartbeat("", 0), ErrorCode::InvalidRequest),
        (without_topics, ErrorCode::InvalidRequest),
    ] {
        assert_eq!(kafka.ask(1, request).await.error_code, expected);
    }

    let described = describe(&mut kafka).await;
    assert_eq!(
        (&*described.group_state, described.group_epoch),
        ("Stable", epoch)
    );
    let member = &described.members[0];
    assert_eq!((&*member.member_id, &*member.client_id), ("m", "test"));
    assert_eq!(member.subscribed_topic_names, ["t"]);
    assert_eq!(member.assignment.topic_partitions[0].topic_name, "t");
    assert_eq!(kafka.ask(1, heartbeat("m", -1)).await.member_epoch, -1);
    assert_eq!(describe(&mut kafka).await.group_state, "Empty");
}

#[tokio::test]
async fn a_queue_begins_with_the_assignment_and_a_member_that_leaves_keeps_its_locks() {
    let (broker, mut kafka) = start_empty().await;
    append(&mut kafka, 2).await;
    join(&mut kafka, "m").await;
    append(&mut kafka, 1).await;
    let mut worker = Worker::at(&broker, "m").await;
    assert_eq!(worker.take(9).await, [(2, 2, 1)]);
    assert_eq!(kafka.ask(1, heartbeat("m", -1)).await.member_epoch, -1);
    assert_eq!(
        worker.settle(&[ack(2, 2, &[ACCEPT])]).await,
        ErrorCode::None
    );
}

#[tokio::test]
async fn only_the_list_of_groups_shows_a_share_group_among_the_others() {
    let (_broker, mut kafka) = start(builder()).await;
    for (group_type, state, expected) in [
        ("Share", "empty", vec!["share share"]),
        ("share", "stable", vec![]),
        ("consumer", "empty", vec![]),
    ] {
        let request = ListGroupsRequest {
            states_filter: vec![state.into()],
            types_filter: vec![group_type.into()],
        };
        let groups = kafka.ask(5, request).await.groups.into_iter();
        let types = groups.map(|it| format!("{} {}", it.group_type, it.protocol_type));
        assert_eq!(Vec::from_iter(types), expected);
    }
    for (version, expected) in [(5, ErrorCode::None), (6, ErrorCode::GroupIdNotFound)] {
        let request = DescribeGroupsRequest {
            groups: vec!["g".into()],
            ..Default::default()
        };
        let group = kafka.ask(version, request).await.groups.remove(0);
        assert_eq!((group.error_code, &*group.group_state), (expected, "Dead"));
    }
    let request = ConsumerGroupDescribeRequest {
        group_ids: vec!["g".into()],
        ..Default::default()
    };
    let codes = [
        kafka.ask(1, request).await.groups[0].error_code,
        kafka.ask(1, consumer_join()).await.error_code,
    ];
    assert_eq!(codes, [ErrorCode::GroupIdNotFound; 2]);
}

#[tokio::test]
async fn a_consumer_group_is_no_share_group() {
    let (_broker, mut kafka) = start_empty().await;
    eventually(async || {
        let joined = kafka.ask(1, consumer_join()).await;
        (joined.error_code == ErrorCode::None).then_some(())
    })
    .await;
    let codes = [
        kafka.ask(1, heartbeat("m", 0)).await.error_code,
        describe(&mut kafka).await.error_code,
        reset(&mut kafka, "t", 0).await,
    ];
    assert_eq!(codes, [ErrorCode::GroupIdNotFound; 3]);
}
