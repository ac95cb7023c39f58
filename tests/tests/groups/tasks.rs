//! What stream processing builds on: the assignor `task`, lanes, and topics with an owner.

use highwater_client::{
    ConfigChanges, Error, GroupMember, MemberEvent, Offset, OffsetCommit, Reason, Record,
    TopicPartition,
};
use highwater_kit::wait_on;

use crate::groups::stage::{GROUP, Stage, TOPIC};
use crate::groups::transactions::open;

fn stage_named(name: &str) -> highwater_client::Stage {
    highwater_client::Stage {
        name: name.into(),
        topics: vec![TOPIC.into()],
        format: 1,
        keeps_state: true,
    }
}

async fn next(member: &mut GroupMember) -> MemberEvent {
    wait_on("an event", member.next()).await.unwrap()
}

/// A new member and its first event.
async fn join(stage: &Stage) -> (GroupMember, MemberEvent) {
    let mut member = stage.group().stages([stage_named("count")]).join().unwrap();
    let event = next(&mut member).await;
    (member, event)
}

#[tokio::test]
async fn a_task_moves_after_its_standby_has_caught_up_and_its_owner_has_committed() {
    let stage = Stage::filled(2, &["a"]).await;
    let (mut first, _) = join(&stage).await;
    let (mut second, MemberEvent::Standbys(tasks)) = join(&stage).await else {
        panic!("a member without state starts as a standby");
    };
    let moving = vec![TopicPartition {
        topic: TOPIC.into(),
        partition: tasks[0].partition,
    }];
    second.handle().report([(tasks[0].clone(), 0)]);
    assert_eq!(next(&mut first).await, MemberEvent::Revoked(moving.clone()));
    let offset = OffsetCommit {
        partition: moving[0].clone(),
        offset: Offset(1),
        metadata: "watermark".into(),
    };
    let lane = first
        .handle()
        .lane(0, stage.client.producer())
        .await
        .unwrap();
    let mut transaction = lane.transaction().await.unwrap();
    transaction.commit_offsets(GROUP, [offset.clone()]);
    transaction.commit().await.unwrap();
    first.handle().release(&moving);
    while next(&mut second).await != MemberEvent::Assigned(moving.clone()) {}
    assert_eq!(second.handle().committed(&moving).await.unwrap(), [offset]);
}

#[tokio::test]
async fn a_topic_in_two_stages_is_refused() {
    let stage = Stage::new(1).await;
    let mut member = stage
        .group()
        .stages(["a", "b"].map(stage_named))
        .join()
        .unwrap();
    assert_eq!(next(&mut member).await, MemberEvent::Lost(Vec::new()));
    assert_eq!(
        member.next().await.unwrap_err().reason(),
        Reason::InvalidRequest
    );
}

#[tokio::test]
async fn a_member_that_leaves_aborts_its_open_transactions() {
    let stage = Stage::new(1).await;
    let (member, _) = join(&stage).await;
    let lane = async |number| {
        member
            .handle()
            .lane(number, stage.client.producer())
            .await
            .unwrap()
    };
    let first = lane(0).await;
    let unfinished = open(&first, "unfinished").await;
    open(&lane(1).await, "finished")
        .await
        .commit()
        .await
        .unwrap();
    member.close().await;
    assert_eq!(stage.settled(TOPIC).await, "finished");
    assert!(matches!(unfinished.commit().await, Err(Error::Aborted(_))));
    let late = first.transaction().await.unwrap();
    drop(late.send(Record::to(TOPIC)).await);
    let error = late.commit().await.unwrap_err();
    assert!(matches!(error, Error::Fenced(_)), "{error}");
    assert_eq!(error.reason(), Reason::UnknownMemberId);
}

#[tokio::test]
async fn a_topic_with_an_owner_is_changed_only_by_its_group_or_on_purpose() {
    let stage = Stage::new(1).await;
    let (admin, producer) = (stage.client.admin(), stage.client.producer());
    admin
        .alter_topic(TOPIC, ConfigChanges::new().set("owner", GROUP))
        .await
        .unwrap();
    let (member, _) = join(&stage).await;
    let lane = member.handle().lane(0, producer.clone()).await.unwrap();
    open(&lane, "own").await.commit().await.unwrap();
    for (admin, producer, refusal) in [
        (
            admin.clone(),
            producer.clone(),
            Some(Reason::PolicyViolation),
        ),
        (admin.override_owner(), producer.override_owner(), None),
    ] {
        let producer = producer.build().unwrap();
        let results = [
            producer
                .send(Record::to(TOPIC))
                .await
                .unwrap()
                .await
                .map(drop),
            admin.trim_partition(TOPIC, 0, None).await.map(drop),
            admin.add_partitions(TOPIC, 2).await,
            admin
                .alter_topic(TOPIC, ConfigChanges::new().set("retention.ms", 1))
                .await,
            admin.delete_topic(TOPIC, None).await,
        ];
        assert_eq!(
            results.map(|result| result.err().map(|error| error.reason())),
            [refusal; 5]
        );
    }
}
