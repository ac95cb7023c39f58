//! The protocol of KIP-848.

use highwater_kafka::consumer_protocol::ConsumerProtocolAssignment;
use highwater_proto::v1;

use super::*;

/// A heartbeat that leaves out all that it can.
fn beat(member: &str, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch,
        ..Default::default()
    }
}

fn join(member: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        rebalance_timeout_ms: i32::MAX,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..beat(member, 0)
    }
}

/// How many topics a successful response assigns, if it has an assignment.
#[track_caller]
fn topics(response: &ConsumerGroupHeartbeatResponse) -> Option<usize> {
    assert_eq!(response.error_code, ErrorCode::None, "{response:?}");
    Some(response.assignment.as_ref()?.topic_partitions.len())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_moves_only_after_its_owner_has_acknowledged() {
    let (_broker, mut client) = start().await;
    let a = client.ask(1, join("a")).await.member_epoch;
    assert_eq!(topics(&client.ask(1, beat("a", a)).await), None);
    let mut unsubscribe = beat("a", a);
    unsubscribe.subscribed_topic_names = Some(Vec::new());
    assert_eq!(topics(&client.ask(1, unsubscribe).await), Some(0));

    let b = client.ask(1, join("b")).await.member_epoch;
    assert_eq!(topics(&client.ask(1, beat("a", a)).await), None);
    let waiting = client.ask(1, beat("b", b)).await;
    assert_eq!(topics(&waiting), None);
    assert_eq!(
        commit_codes(client.ask(9, commit("a", a, 1)).await),
        [ErrorCode::None]
    );

    let mut acknowledge = beat("a", a);
    acknowledge.topic_partitions = Some(Vec::new());
    assert!(client.ask(1, acknowledge).await.member_epoch > a);
    assert_eq!(
        commit_codes(client.ask(9, commit("a", a, 2)).await),
        [ErrorCode::StaleMemberEpoch]
    );
    let given = client.ask(1, beat("b", b)).await;
    assert_eq!(topics(&given), Some(1));
    assert!(waiting.heartbeat_interval_ms < given.heartbeat_interval_ms);
    assert_eq!(
        commit_codes(client.ask(9, commit("b", b, 2)).await),
        [ErrorCode::StaleMemberEpoch]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_heartbeat_gets_the_assignment_again() {
    let (_broker, mut client) = start().await;
    // Version 0 lets the broker choose the id.
    let joined = client.ask(0, join("")).await;
    let mut full = join(&joined.member_id.unwrap());
    full.member_epoch = joined.member_epoch;
    assert_eq!(topics(&client.ask(0, full).await), Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn names_and_expression_change_independently() {
    let (_broker, mut client) = start().await;
    let mut request = join("a");
    request.subscribed_topic_names = None;
    request.subscribed_topic_regex = Some("[s-u]".into());
    let joined = client.ask(1, request).await;
    assert_eq!(topics(&joined), Some(1));

    let mut request = beat("a", joined.member_epoch);
    request.subscribed_topic_names = Some(vec!["later".into()]);
    assert_eq!(topics(&client.ask(1, request).await), None);
    let mut request = beat("a", joined.member_epoch);
    request.subscribed_topic_regex = Some(String::new());
    assert_eq!(topics(&client.ask(1, request).await), Some(0));
    let group = describe_consumers(&mut client).await;
    assert_eq!(group.members[0].subscribed_topic_names, ["later"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_static_member_is_replaced_only_after_it_has_left() {
    let (_broker, mut client) = start().await;
    let of_instance = |request| ConsumerGroupHeartbeatRequest {
        instance_id: Some("i".into()),
        ..request
    };
    let epoch = client.ask(1, of_instance(join("a"))).await.member_epoch;
    assert_eq!(topics(&client.ask(1, beat("a", epoch)).await), None);
    let early = client.ask(1, of_instance(join("b"))).await;
    assert_eq!(early.error_code, ErrorCode::UnreleasedInstanceId);
    assert_eq!(
        client.ask(1, of_instance(beat("a", -2))).await.member_epoch,
        -2
    );
    assert_eq!(
        topics(&client.ask(1, of_instance(join("b"))).await),
        Some(1)
    );
    let zombie = client.ask(1, of_instance(beat("a", epoch))).await;
    assert_eq!(zombie.error_code, ErrorCode::FencedInstanceId);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_heartbeats_get_the_codes_of_kafka() {
    let (_broker, mut client) = start().await;
    client.ask(1, join("a")).await;
    let mut refusal = async |spoil: fn(&mut ConsumerGroupHeartbeatRequest)| {
        let mut request = join("a");
        spoil(&mut request);
        client.ask(1, request).await.error_code.name()
    };
    assert_eq!(refusal(|r| r.member_id.clear()).await, "INVALID_REQUEST");
    assert_eq!(refusal(|r| r.member_epoch = -3).await, "INVALID_REQUEST");
    assert_eq!(
        refusal(|r| r.topic_partitions = None).await,
        "INVALID_REQUEST"
    );
    assert_eq!(
        refusal(|r| r.subscribed_topic_names = None).await,
        "INVALID_REQUEST"
    );
    assert_eq!(
        refusal(|r| r.server_assignor = Some("x".into())).await,
        "UNSUPPORTED_ASSIGNOR"
    );
    assert_eq!(
        refusal(|r| r.subscribed_topic_regex = Some("(".into())).await,
        "INVALID_REGULAR_EXPRESSION"
    );
    assert_eq!(
        refusal(|r| r.member_epoch = 99).await,
        "FENCED_MEMBER_EPOCH"
    );
    assert_eq!(refusal(|r| *r = beat("b", 1)).await, "UNKNOWN_MEMBER_ID");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_of_grpc_members_is_shown_and_can_be_joined() {
    let (broker, mut client) = start().await;
    let request = v1::HeartbeatRequest {
        group_id: "g".into(),
        member_id: "native".into(),
        subscription: Some(v1::Subscription {
            topics: vec!["t".into()],
            ..Default::default()
        }),
        ..Default::default()
    };
    native(&broker).heartbeat(request).await.unwrap();
    assert_eq!(
        listed(&mut client, "consumer", "Stable").await,
        ["consumer"]
    );
    let bytes = describe(&mut client, 0)
        .await
        .members
        .remove(0)
        .member_assignment;
    assert!(bytes.ends_with(&[0; 4]), "the user data is empty");
    let decoded = ConsumerProtocolAssignment::decode_prefix(bytes, 1 << 10).unwrap();
    assert_eq!(decoded.assigned_partitions[0].topic, "t");

    assert_eq!(topics(&client.ask(1, join("other")).await), Some(0));
    let members = describe_consumers(&mut client).await.members;
    assert_eq!(members[0].assignment.topic_partitions[0].topic_name, "t");
    assert_eq!(members[0].client_host, "/127.0.0.1");
}
