//! The classic protocol.

use bytes::Bytes;
use highwater_kafka::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolTopicPartitions,
};
use highwater_proto::v1;

use super::*;

fn join(member: &str) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: "g".into(),
        member_id: member.into(),
        session_timeout_ms: TIMEOUT_MS,
        protocol_type: "connect".into(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "p".into(),
            metadata: "opaque".into(),
        }],
        ..Default::default()
    }
}

/// A sync that assigns each member its own id.
fn sync(joined: &JoinGroupResponse) -> SyncGroupRequest {
    let assignments = joined
        .members
        .iter()
        .map(|member| SyncGroupRequestAssignment {
            member_id: member.member_id.clone(),
            assignment: member.member_id.clone().into(),
        });
    SyncGroupRequest {
        group_id: "g".into(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: assignments.collect(),
        ..Default::default()
    }
}

fn heartbeat(joined: &JoinGroupResponse) -> HeartbeatRequest {
    HeartbeatRequest {
        group_id: "g".into(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        group_instance_id: None,
    }
}

async fn await_heartbeat(client: &mut Connection, joined: &JoinGroupResponse, code: ErrorCode) {
    eventually(async || (client.ask(4, heartbeat(joined)).await.error_code == code).then_some(()))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_joins_syncs_and_leaves_in_every_version() {
    let (_broker, mut client) = start().await;
    for version in 0..=9 {
        let mut joined = client.ask(version, join("")).await;
        if version >= 4 {
            assert_eq!(joined.error_code, ErrorCode::MemberIdRequired);
            joined = client.ask(version, join(&joined.member_id)).await;
        }
        assert!(joined.leader.starts_with("test-"), "{joined:?}");
        assert_eq!(joined.members[0].metadata, "opaque");
        let synced = client.ask(version.min(5), sync(&joined)).await;
        assert_eq!(synced.assignment, joined.member_id);
        let alive = client.ask(version.min(4), heartbeat(&joined)).await;
        assert_eq!(alive.error_code, ErrorCode::None);

        let group = describe(&mut client, version.min(6)).await;
        assert_eq!([group.group_state, group.protocol_data], ["Stable", "p"]);
        assert_eq!(group.members[0].member_assignment, joined.member_id);
        assert_eq!(group.members[0].client_host, "/127.0.0.1");

        let mut leave = LeaveGroupRequest {
            group_id: "g".into(),
            ..Default::default()
        };
        match version {
            ..3 => leave.member_id = joined.member_id,
            _ => leave.members.push(LeavingMember {
                member_id: joined.member_id,
                ..Default::default()
            }),
        }
        for expected in [ErrorCode::None, ErrorCode::UnknownMemberId] {
            let left = client.ask(version.min(5), leave.clone()).await;
            let of_member = left.members.first().map(|member| member.error_code);
            assert_eq!(of_member.unwrap_or(left.error_code), expected);
        }
    }
    assert_eq!(listed(&mut client, "Classic", "empty").await, ["connect"]);
    assert!(listed(&mut client, "classic", "Stable").await.is_empty());
    let other_kind = describe_consumers(&mut client).await;
    assert_eq!(other_kind.error_code, ErrorCode::GroupIdNotFound);
}

#[tokio::test(flavor = "multi_thread")]
async fn joins_and_syncs_wait_for_the_other_members() {
    let (broker, mut leader) = start().await;
    let mut follower = Connection::to(&broker).await;
    let first = leader.ask(3, join("")).await;
    let parked = follower.send(3, join("")).await;
    await_heartbeat(&mut leader, &first, ErrorCode::RebalanceInProgress).await;
    assert_eq!(
        describe(&mut leader, 5).await.group_state,
        "PreparingRebalance"
    );

    let leading = leader.ask(3, join(&first.member_id)).await;
    let following: JoinGroupResponse = follower.receive(&parked).await;
    assert_eq!((leading.generation_id, leading.members.len()), (2, 2));
    assert_eq!((following.generation_id, following.members.len()), (2, 0));
    assert_eq!(
        describe(&mut leader, 5).await.group_state,
        "CompletingRebalance"
    );
    let early = leader.ask(8, commit(&first.member_id, 2, 1)).await;
    assert_eq!(commit_codes(early), [ErrorCode::RebalanceInProgress]);

    let parked = follower.send(5, sync(&following)).await;
    leader.ask(5, sync(&leading)).await;
    let synced: SyncGroupResponse = follower.receive(&parked).await;
    assert_eq!(synced.assignment, following.member_id);
    let late = leader.ask(8, commit(&first.member_id, 1, 1)).await;
    assert_eq!(commit_codes(late), [ErrorCode::IllegalGeneration]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offered_id_that_is_never_used_expires() {
    let (_broker, mut client) = start().await;
    let brief = JoinGroupRequest {
        session_timeout_ms: 100,
        ..join("")
    };
    let offered = client.ask(9, brief).await.member_id;
    assert_eq!(client.ask(3, join("")).await.members.len(), 1);
    let late = client.ask(9, join(&offered)).await;
    assert_eq!(late.error_code, ErrorCode::UnknownMemberId);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_static_leader_is_kept_from_assigning_again() {
    let (_broker, mut client) = start().await;
    let request = JoinGroupRequest {
        group_instance_id: Some("i".into()),
        ..join("")
    };
    let first = client.ask(5, request.clone()).await;
    client.ask(5, sync(&first)).await;

    let old = client.ask(8, request.clone()).await;
    assert_eq!((&old.leader, old.members.len()), (&first.member_id, 0));
    let new = client.ask(9, request).await;
    assert_eq!((&new.leader, new.skip_assignment), (&new.member_id, true));
    assert_eq!(new.generation_id, first.generation_id);
    assert_eq!(client.ask(5, sync(&new)).await.assignment, first.member_id);

    let zombie = HeartbeatRequest {
        group_instance_id: Some("i".into()),
        ..heartbeat(&first)
    };
    assert_eq!(
        client.ask(4, zombie).await.error_code,
        ErrorCode::FencedInstanceId
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_join_is_refused_and_creates_no_group() {
    let (_broker, mut client) = start().await;
    let mut refusal = async |spoil: fn(&mut JoinGroupRequest)| {
        let mut request = join("");
        spoil(&mut request);
        client.ask(5, request).await.error_code.name()
    };
    assert_eq!(refusal(|r| r.group_id.clear()).await, "INVALID_GROUP_ID");
    assert_eq!(
        refusal(|r| r.session_timeout_ms = -1).await,
        "INVALID_SESSION_TIMEOUT"
    );
    assert_eq!(
        refusal(|r| r.protocols.clear()).await,
        "INCONSISTENT_GROUP_PROTOCOL"
    );
    assert_eq!(
        refusal(|r| r.protocols.resize_with(33, Default::default)).await,
        "INVALID_REQUEST"
    );
    assert_eq!(
        refusal(|r| r.protocols[0].metadata = Bytes::from(vec![0; 101])).await,
        "INVALID_REQUEST"
    );
    assert_eq!(
        refusal(|r| r.group_instance_id = Some("i".repeat(250))).await,
        "INVALID_REQUEST"
    );
    for (version, code) in [(5, ErrorCode::None), (6, ErrorCode::GroupIdNotFound)] {
        let group = describe(&mut client, version).await;
        assert_eq!((&*group.group_state, group.error_code), ("Dead", code));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn grpc_shows_the_existing_partitions_of_classic_consumers() {
    let (broker, mut client) = start().await;
    let consumer = JoinGroupRequest {
        protocol_type: "consumer".into(),
        ..join("")
    };
    let mut request = sync(&client.ask(3, consumer).await);
    let topics = ["t", "gone"].map(|topic| ConsumerProtocolTopicPartitions {
        topic: topic.into(),
        partitions: vec![-1, 0, 999],
    });
    request.assignments[0].assignment =
        ConsumerProtocolAssignment::bytes_of(topics.into()).unwrap();
    client.ask(5, request).await;

    let request = v1::DescribeGroupsRequest {
        group_ids: vec!["g".into()],
    };
    let described = native(&broker).describe_groups(request).await.unwrap();
    let group = &described.get_ref().groups[0];
    assert_eq!(group.classic_protocol_type(), "consumer");
    let [assigned] = &group.members[0].assigned[..] else {
        panic!("{group:?}")
    };
    assert_eq!((&*assigned.topic, &assigned.partitions), ("t", &vec![0]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_answers_parked_joins_and_keeps_the_rebalance() {
    let directory = tempfile::tempdir().unwrap();
    let start = async || {
        let broker = tuned(Broker::builder().data_dir(directory.path()));
        let broker = broker
            .address("127.0.0.1:0")
            .kafka_address("127.0.0.1:0")
            .http_address("127.0.0.1:0");
        let broker = broker.start().await.unwrap();
        let mut client = Connection::to(&broker).await;
        coordinator(&mut client).await;
        (broker, client)
    };
    let (broker, mut leader) = start().await;
    let mut follower = Connection::to(&broker).await;
    let first = leader.ask(3, join("")).await;
    let parked = follower.send(3, join("")).await;
    await_heartbeat(&mut leader, &first, ErrorCode::RebalanceInProgress).await;
    broker.shutdown().await;
    let refused: JoinGroupResponse = follower.receive(&parked).await;
    assert!(refused.error_code.is_retriable(), "{refused:?}");

    let (_broker, mut leader) = start().await;
    let second = leader.ask(3, join(&first.member_id)).await;
    assert_eq!((second.generation_id, second.members.len()), (2, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_keeps_its_generation_when_its_coordinator_stops() {
    let mut brokers = crate::kafka::replicas::cluster().await;
    let find = async |brokers: &[Broker]| {
        let port = coordinator(&mut Connection::to(&brokers[0]).await)
            .await
            .port;
        let mut addresses = brokers.iter().flat_map(Broker::kafka_address);
        let at = addresses.position(|address| i32::from(address.port()) == port)?;
        Some((at, Connection::to(&brokers[at]).await))
    };
    // A static member can start over if an election interrupts it.
    let request = JoinGroupRequest {
        group_instance_id: Some("i".into()),
        ..join("")
    };
    let (at, joined, before) = eventually(async || {
        let (at, mut client) = find(&brokers).await?;
        let joined = client.ask(9, request.clone()).await;
        let synced = client.ask(5, sync(&joined)).await;
        (synced.error_code == ErrorCode::None).then_some((at, joined, synced))
    })
    .await;
    brokers.remove(at).shutdown().await;
    let after = eventually(async || {
        let (_, mut client) = find(&brokers).await?;
        let again = SyncGroupRequest {
            assignments: Vec::new(),
            ..sync(&joined)
        };
        Some(client.ask(5, again).await).filter(|synced| !synced.error_code.is_retriable())
    })
    .await;
    assert_eq!(after, before);
}
