//! Descriptions whose messages have another shape.

use bytes::Bytes;

use super::{MemberDescription, PartitionSet, TransactionDescription};
use crate::wire::Wire;
use crate::{TopicPartition, v1};

fn partitions(topic: &str, id: u8, partitions: &[u32]) -> v1::TopicPartitions {
    v1::TopicPartitions {
        topic: topic.to_owned(),
        topic_id: Bytes::from(vec![id; 16]),
        partitions: partitions.to_vec(),
    }
}

#[test]
fn a_partition_set_keeps_deleted_topics_apart() {
    let messages = vec![
        partitions("", 1, &[0, 1]),
        partitions("", 2, &[0, 1]),
        partitions("orders", 3, &[1, 4]),
    ];
    let set = PartitionSet::decode(messages.clone()).unwrap();
    assert_eq!(set.len(), 6);
    assert_eq!(set.encode(), messages);
    let of_orders = |partition| TopicPartition {
        topic: "orders".into(),
        partition,
    };
    assert!(set.contains(&of_orders(4)));
    assert!(!set.contains(&of_orders(0)));
}

#[test]
fn a_member_keeps_every_field_of_its_message() {
    let paused = v1::TopicPartition {
        topic: "orders".to_owned(),
        topic_id: Bytes::from(vec![3; 16]),
        partition: 1,
    };
    let message = v1::GroupMember {
        member_id: "member".to_owned(),
        instance_id: "instance".to_owned(),
        client_id: "client".to_owned(),
        client_host: "::1".to_owned(),
        rack: "rack".to_owned(),
        assignor: "range".to_owned(),
        member_epoch: 7,
        state: v1::MemberState::Revoking.into(),
        subscription: Some(v1::Subscription {
            topics: vec!["orders".to_owned()],
            topic_regex: "o.*".to_owned(),
            ..Default::default()
        }),
        assigned: vec![partitions("orders", 3, &[0, 1])],
        revoking: vec![partitions("orders", 3, &[2])],
        target: vec![partitions("orders", 3, &[1])],
        session_timeout_ms: 30,
        rebalance_timeout_ms: 60,
        clock: Some(v1::MemberClock {
            heard_ms_ago: 10,
            session_ends_in_ms: 20,
            revoke_ends_in_ms: Some(40),
        }),
        paused: vec![partitions("orders", 3, &[1])],
        paused_for: vec![v1::PausedPartition {
            partition: Some(paused),
            told_ms_ago: 5,
        }],
        id_is_shared: true,
    };
    let member = MemberDescription::decode(message.clone()).unwrap();
    assert_eq!(member.encode(), message);
}

#[test]
fn a_parallel_commit_that_waits_for_its_batches_is_not_open() {
    let states = [false, true].map(|is_staging| {
        let described = v1::DescribedTransaction {
            state: v1::TransactionState::Ongoing.into(),
            is_staging,
            ..Default::default()
        };
        TransactionDescription::decode(described)
            .unwrap()
            .state
            .to_string()
    });
    assert_eq!(states, ["open", "staging"]);
}

#[test]
fn a_transaction_that_has_used_up_its_epochs_keeps_the_id_of_its_batches() {
    let writers = [None, Some(7)].map(|former_producer_id| {
        let described = v1::DescribedTransaction {
            producer: Some(v1::ProducerIdentity {
                producer_id: 8,
                producer_epoch: 0,
            }),
            former_producer_id,
            ..Default::default()
        };
        TransactionDescription::decode(described).unwrap().writer_id
    });
    assert_eq!(writers, [8, 7]);
}
