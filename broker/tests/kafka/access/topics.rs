//! Answers about topics that depend on more than one right. They are those of Kafka 4.3.

use highwater_access::Operation::{Create, Delete, Describe, DescribeConfigs};

use super::*;
use crate::kafka::metadata::about;

const REFUSED: ErrorCode = ErrorCode::TopicAuthorizationFailed;
const ANY_TOPIC: Resource<'_> = Resource::Topic("*");

async fn with_rights(rights: &[(Operation, Resource<'_>)]) -> (Broker, Connection) {
    let creating = builder().configure(|config| config.server.kafka.auto_create_topics = true);
    let broker = start_closed(creating).await;
    let rules = rights
        .iter()
        .map(|(operation, on)| allow("ada", *operation, *on));
    set_rules(&broker, &Vec::from_iter(rules)).await;
    let ada = log_in(&broker, "ada").await;
    (broker, ada)
}

#[tokio::test]
async fn a_new_topics_configs_are_shown_only_with_the_right_to_see_them() {
    let rights = [
        (Create, ANY_TOPIC),
        (DescribeConfigs, Resource::Topic("seen")),
    ];
    let (_broker, mut ada) = with_rights(&rights).await;
    let answer = ada.ask(7, new_topics(["seen", "hidden"], 1)).await;
    let told = answer.topics.into_iter().map(|topic| {
        assert_eq!(topic.error_code, ErrorCode::None);
        let has_configs = !topic.configs.unwrap_or_default().is_empty();
        (topic.topic_config_error_code, has_configs)
    });
    assert_eq!(
        Vec::from_iter(told),
        [(ErrorCode::None, true), (REFUSED, false)]
    );
}

#[tokio::test]
async fn a_topic_that_may_not_be_created_on_the_way_is_refused() {
    let (_broker, mut ada) = with_rights(&[(Describe, ANY_TOPIC)]).await;
    for (name, may_create, code) in [
        ("new", true, REFUSED),
        ("new", false, ErrorCode::UnknownTopicOrPartition),
        ("t", true, ErrorCode::None),
    ] {
        let answer = ada.ask(12, about(name, may_create)).await;
        assert_eq!(answer.topics[0].error_code, code);
    }
}

#[tokio::test]
async fn delete_on_the_cluster_deletes_topics_but_not_records() {
    let (broker, mut ada) = with_rights(&[(Delete, Resource::Cluster)]).await;
    let trimmed = message!(DeleteRecordsTopic {
        name: "t",
        partitions: [Default::default()]
    });
    let answer = ada
        .ask(2, message!(DeleteRecordsRequest { topics: [trimmed] }))
        .await;
    assert_eq!(answer.topics[0].partitions[0].error_code, REFUSED);
    let id = log_in(&broker, "root").await.all_metadata().await.topics[0].topic_id;
    create_topic(&broker, "u").await;
    let topics = [
        message!(DeleteTopicState { topic_id: id }),
        message!(DeleteTopicState {
            name: "u".to_owned()
        }),
    ];
    let answer = ada
        .ask(6, message!(DeleteTopicsRequest { topics: topics }))
        .await;
    let codes = answer.responses.iter().map(|one| one.error_code);
    assert_eq!(Vec::from_iter(codes), [ErrorCode::None; 2]);
}

#[tokio::test]
async fn a_consumer_group_is_not_described_without_its_topics() {
    let (broker, mut ada) = with_rights(&[(Describe, GROUP)]).await;
    let mut root = log_in(&broker, "root").await;
    eventually(async || {
        let assignment = root.ask(1, consumer_join(&["t"], None)).await.assignment?;
        (!assignment.topic_partitions.is_empty()).then_some(())
    })
    .await;
    let describe = message!(ConsumerGroupDescribeRequest {
        group_ids: ["g".to_owned()]
    });
    let group = ada.ask(0, describe).await.groups.remove(0);
    assert_eq!((group.error_code, group.members.len()), (REFUSED, 0));
    assert!(!group.error_message.unwrap().contains("topic t"));
}

#[tokio::test]
async fn an_offset_of_an_unreadable_topic_is_refused_whatever_the_transactions_state() {
    let rights = [
        (Write, Resource::TransactionalId("x")),
        (Read, GROUP),
        (Read, TOPIC),
    ];
    let (broker, mut ada) = with_rights(&rights).await;
    create_topic(&broker, "secret").await;
    let init = message!(InitProducerIdRequest {
        transactional_id: "x".to_owned(),
        transaction_timeout_ms: 60_000
    });
    let producer = eventually(async || {
        Some(ada.ask(4, init.clone()).await).filter(|one| one.error_code == ErrorCode::None)
    })
    .await;
    for (names, expected) in [
        (&["secret"][..], &[REFUSED][..]),
        (&["secret", "t"], &[REFUSED, ErrorCode::InvalidTxnState]),
    ] {
        let topics = names.iter().map(|name| {
            message!(TxnOffsetCommitRequestTopic {
                name: *name,
                partitions: [Default::default()]
            })
        });
        let commit = message!(TxnOffsetCommitRequest {
            transactional_id: "x",
            group_id: "g",
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            topics: Vec::from_iter(topics)
        });
        let codes = eventually(async || {
            let topics = ada.ask(3, commit.clone()).await.topics;
            let codes = Vec::from_iter(topics.iter().map(|topic| topic.partitions[0].error_code));
            (!codes.iter().any(|code| code.is_retriable())).then_some(codes)
        });
        assert_eq!(codes.await, expected);
    }
}

#[tokio::test]
async fn a_deny_rule_wins_over_delete_on_the_cluster_by_name_and_by_id() {
    let (broker, mut ada) = with_rights(&[]).await;
    let id = log_in(&broker, "root").await.all_metadata().await.topics[0].topic_id;
    let denial = Rule {
        effect: highwater_access::Effect::Deny,
        ..allow("ada", Delete, TOPIC)
    };
    let mut rules = vec![allow("ada", Delete, Resource::Cluster), denial];
    let by_id = message!(DeleteTopicState { topic_id: id });
    let by_name = message!(DeleteTopicState {
        name: "t".to_owned()
    });
    let mut delete = async |topic: &DeleteTopicState| {
        let request = message!(DeleteTopicsRequest {
            topics: [topic.clone()]
        });
        ada.ask(6, request).await.responses[0].error_code
    };
    set_rules(&broker, &rules).await;
    assert_eq!(delete(&by_name).await, REFUSED);
    assert_eq!(delete(&by_id).await, ErrorCode::UnknownTopicId);
    rules.push(allow("ada", Describe, TOPIC));
    set_rules(&broker, &rules).await;
    assert_eq!(delete(&by_id).await, REFUSED);
}
