//! What access rules do to the members of groups.

use highwater_proto::batch::{ProducerStamp, set_transactional};
use highwater_proto::{ProducerEpoch, ProducerId, Sequence};
use v1::transactions_service_client::TransactionsServiceClient;

use super::*;

fn heartbeat(epoch: i32) -> ConsumerGroupHeartbeatRequest {
    message!(ConsumerGroupHeartbeatRequest {
        group_id: "g",
        member_id: "m",
        member_epoch: epoch
    })
}

async fn two_readers() -> (Broker, Connection, Connection) {
    let broker = start_closed(builder()).await;
    let rules = ["ada", "bob"].map(|user| [GROUP, TOPIC].map(|on| allow(user, Read, on)));
    set_rules(&broker, &rules.concat()).await;
    let (mut ada, bob) = (log_in(&broker, "ada").await, log_in(&broker, "bob").await);
    eventually(async || {
        let answer = ada.ask(8, commit("", -1)).await;
        (answer.topics[0].partitions[0].error_code == ErrorCode::None).then_some(())
    })
    .await;
    (broker, ada, bob)
}

#[tokio::test]
async fn nobody_commits_or_leaves_for_another_users_member() {
    let (_broker, mut ada, mut bob) = two_readers().await;
    let epoch = ada.ask(1, consumer_join(&["t"], None)).await.member_epoch;
    for (client, expected) in [
        (&mut bob, ErrorCode::UnknownMemberId),
        (&mut ada, ErrorCode::None),
    ] {
        let committed = client.ask(9, commit("m", epoch)).await;
        assert_eq!(committed.topics[0].partitions[0].error_code, expected);
        assert_eq!(client.ask(1, heartbeat(-1)).await.error_code, expected);
    }
}

#[tokio::test]
async fn nobody_assigns_for_another_users_classic_member() {
    let (_broker, mut ada, mut bob) = two_readers().await;
    let joined = ada.ask(3, classic_join()).await;
    let sync = message!(SyncGroupRequest {
        group_id: "g",
        member_id: joined.member_id,
        generation_id: joined.generation_id
    });
    assert_eq!(
        bob.ask(2, sync.clone()).await.error_code,
        ErrorCode::UnknownMemberId
    );
    assert_eq!(ada.ask(2, sync).await.error_code, ErrorCode::None);
}

#[tokio::test]
async fn an_expression_finds_the_readable_topics_and_follows_the_rules() {
    let (broker, mut ada, _) = two_readers().await;
    create_topic(&broker, "t2").await;
    let mut request = consumer_join(&[], Some("t.*"));
    for (readable, count) in [("t", 1), ("t*", 2), ("other", 0)] {
        set_rules(
            &broker,
            &[GROUP, Resource::Topic(readable)].map(|on| allow("ada", Read, on)),
        )
        .await;
        let assignment = eventually(async || {
            let answer = ada.ask(1, request.clone()).await;
            assert_eq!(answer.error_code, ErrorCode::None);
            request = heartbeat(answer.member_epoch);
            answer.assignment
        })
        .await;
        assert_eq!(assignment.topic_partitions.len(), count, "{readable}");
    }
}

#[tokio::test]
async fn nobody_runs_transactions_for_another_users_member() {
    let (broker, _, mut bob) = two_readers().await;
    assert_eq!(
        bob.ask(1, consumer_join(&["t"], None)).await.error_code,
        ErrorCode::None
    );
    let lane = message!(v1::MemberLane {
        group_id: "g",
        member_id: "m"
    });
    let init = message!(v1::InitProducerIdRequest {
        member: lane.clone()
    });
    let mut producing = v1::produce_service_client::ProduceServiceClient::new(grpc(&broker));
    let refused = producing.init_producer_id(of_ada(init.clone())).await;
    assert_eq!(
        ApiError::from(refused.unwrap_err()).reason,
        Reason::UnknownMemberId
    );
    let producer = producing.init_producer_id(of_user("bob", init)).await;
    let producer = producer.unwrap().into_inner();

    let mut rules = ["ada", "bob"]
        .map(|user| [allow(user, Read, GROUP), allow(user, Write, TOPIC)])
        .concat();
    set_rules(&broker, &rules).await;
    let owner = message!(v1::TransactionOwner {
        owner: v1::transaction_owner::Owner::Member(lane)
    });
    // Before the partition is in the transaction, and after.
    for (user, sequence) in [("ada", 0), ("bob", 0), ("ada", 1), ("bob", 1)] {
        let mut bytes = batch(&[1]).to_vec();
        let stamp = ProducerStamp {
            id: ProducerId(producer.producer_id),
            epoch: ProducerEpoch(producer.producer_epoch.try_into().unwrap()),
            sequence: Sequence(sequence),
        };
        set_transactional(&mut bytes, stamp).unwrap();
        let request = message!(v1::ProduceRequest {
            items: [item(bytes.into())],
            transaction: owner.clone()
        });
        let answer = format!("{:?}", producing.produce(of_user(user, request)).await);
        let expected = if user == "bob" {
            "ProduceAck"
        } else {
            "UNKNOWN_MEMBER_ID"
        };
        assert!(answer.contains(expected), "{answer}");
    }

    let abort = message!(v1::AbortTransactionRequest { owner: owner });
    let mut transactions = TransactionsServiceClient::new(grpc(&broker));
    let refused = transactions.abort_transaction(of_ada(abort.clone())).await;
    assert_eq!(
        ApiError::from(refused.unwrap_err()).reason,
        Reason::GroupAuthorizationFailed
    );
    rules.push(allow("ada", Operation::Delete, GROUP));
    set_rules(&broker, &rules).await;
    let answer = transactions.abort_transaction(of_ada(abort)).await;
    assert!(answer.unwrap().into_inner().aborted);
}
