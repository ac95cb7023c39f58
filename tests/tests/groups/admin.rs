//! What an admin sees of a cluster, of a topic, and of the group that reads it.

use std::collections::BTreeSet;

use highwater_client::{GROUPS_TOPIC, GroupState, Offset, Reason, TransactionOwner};
use highwater_kit::until;

use crate::groups::stage::{GROUP, Stage, TOPIC, receive};

#[tokio::test]
async fn an_admin_sees_what_a_topic_holds() {
    let stage = Stage::filled(2, &["a", "b"]).await;
    let admin = stage.client.admin();
    let listed = admin.topics().await.unwrap();
    let listed = listed.iter().find(|topic| topic.name == TOPIC).unwrap();
    assert_eq!(listed.partitions, 2);
    let topic = admin.topic(TOPIC).await.unwrap();
    assert_eq!((&*topic.name, topic.id), (TOPIC, listed.id));
    assert_eq!(topic.configs["cleanup.policy"], "delete");
    let bounds = topic.partitions.iter().map(|at| (at.start, at.end));
    assert!(bounds.eq([(Offset(0), Offset(2)); 2]), "{topic:?}");
}

#[tokio::test]
async fn an_admin_sees_the_brokers() {
    let stage = Stage::new(1).await;
    let cluster = stage.client.admin().cluster().await.unwrap();
    assert_eq!(cluster.brokers.len(), 1);
    assert!(cluster.brokers[0].is_up);
    assert_eq!(cluster.controller, Some(cluster.brokers[0].id));
    assert_eq!(cluster.findings, []);
}

#[tokio::test]
async fn no_read_creates_the_coordinators_and_each_answers_as_they_would() {
    let stage = Stage::new(1).await;
    let (admin, owner) = (stage.client.admin(), TransactionOwner::Id("x".to_owned()));
    let read_all = async || {
        assert!(admin.groups().await.unwrap().is_empty());
        assert!(admin.transactions().await.unwrap().is_empty());
        assert!(admin.committed_offsets(GROUP).await.unwrap().is_empty());
        let refusals = [
            admin.group(GROUP).await.unwrap_err(),
            admin.describe_queues(GROUP).await.unwrap_err(),
            admin.transaction(&owner).await.unwrap_err(),
        ];
        refusals.map(|error| (error.reason(), error.to_string()))
    };
    let without = read_all().await;
    let absent = admin.topic(GROUPS_TOPIC).await.unwrap_err();
    assert_eq!(absent.reason(), Reason::UnknownTopicOrPartition);

    let refused = admin.delete_group(GROUP).await.unwrap_err();
    assert_eq!(refused.reason(), Reason::GroupIdNotFound);
    admin.topic(GROUPS_TOPIC).await.unwrap();
    assert_eq!(read_all().await, without);
}

#[tokio::test]
async fn an_admin_sees_who_reads_and_how_far() {
    let stage = Stage::filled(2, &["a", "b"]).await;
    let admin = stage.client.admin();
    let mut member = stage.group().client_id("invoices").build().await.unwrap();
    receive(&mut member, 4).await;
    member.commit().await.unwrap();
    until("the group to be stable", async || {
        admin.group(GROUP).await.unwrap().state == GroupState::Stable
    })
    .await;
    let group = admin.group(GROUP).await.unwrap();
    assert_eq!(group.members.len(), 1);
    assert_eq!(group.members[0].client_id, "invoices");
    assert_eq!(group.members[0].instance_id, None);
    let owned: BTreeSet<_> = group.members[0].partitions.iter().cloned().collect();
    assert_eq!(owned, member.assignment());
    let groups = admin.groups().await.unwrap();
    assert_eq!((&*groups[0].id, groups[0].members), (GROUP, 1));
    let committed = admin.committed_offsets(GROUP).await.unwrap();
    assert!(committed.into_values().eq([Offset(2); 2]));
}
