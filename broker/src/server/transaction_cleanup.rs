//! Tests the cleanup of transactions that nobody ends, in a running broker.

use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::ask_about_transaction;
use highwater_consensus::{Leadership, ReplicaId, ShardOperation};
use highwater_controller::{CONTROLLER_GROUP, FOUNDING_REPLICA};
use highwater_coordinator::transaction::{
    Action, Answer, Command, End, OffsetsToStage, Owner, Participants, Protocol,
};
use highwater_coordinator::{Commit, CommitItem};
use highwater_kit::eventually;
use highwater_machines::HostedPartition;
use highwater_partition as partition;
use highwater_proto::ProducerId;
use highwater_proto::batch::{
    BatchBuilder, BatchHeader, Compression, Compressor, NewRecord, ProducerStamp,
};
use highwater_proto::transaction::{Outcome, Producer};
use highwater_proto::{Reason, Sequence, v1};
use highwater_storage::{Offset, Term};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::Broker;

/// Appends a batch as a parallel commit does: without the coordinator's knowledge.
async fn append(partition: &HostedPartition, Producer { id, epoch }: Producer) {
    let mut builder = BatchBuilder::new();
    builder.append(&NewRecord::default()).unwrap();
    let stamp = ProducerStamp {
        id,
        epoch,
        sequence: Sequence(0),
    };
    let batch = builder
        .finish_transactional(&mut Compressor::new(Compression::None), stamp)
        .unwrap();
    let produce = partition::Command::Produce {
        header: BatchHeader::parse(&batch).unwrap(),
        batch,
        first_sequence: partition::FirstSequence::Zero,
        transaction: Some(partition::Verification {
            number: 0,
            shares_epoch: false,
        }),
    };
    partition
        .execute(produce, 0, Instant::now() + Duration::from_secs(60))
        .await
        .unwrap();
}

/// A broker with one coordinator and one partition.
async fn start() -> (Broker, tonic::transport::Channel) {
    let builder = Broker::builder()
        .in_memory()
        .configure(|config| config.groups.coordinators = 1);
    let broker = builder.start().await.unwrap();
    let address = tonic::transport::Endpoint::from_shared(format!("http://{}", broker.address()));
    let channel = address
        .unwrap()
        .connect_with_connector_lazy(broker.connector());
    let topic = v1::CreateTopicRequest {
        name: "t".into(),
        partitions: 1,
        ..Default::default()
    };
    v1::admin_service_client::AdminServiceClient::new(channel.clone())
        .create_topic(topic)
        .await
        .unwrap();
    (broker, channel)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_remains_of_interrupted_parallel_commits_are_settled() {
    let (broker, channel) = start().await;
    let mut service = v1::produce_service_client::ProduceServiceClient::new(channel);
    let partition = Arc::clone(broker.hosted().load().iter().next().unwrap());

    // The first is whole, the second lacks a batch, and the third the coordinator's entry.
    for (name, awaited) in [("a", Some(1)), ("b", Some(2)), ("c", None)] {
        let request = v1::InitProducerIdRequest {
            transactional_id: name.into(),
            ..Default::default()
        };
        let producer = Producer::new(
            service
                .init_producer_id(request)
                .await
                .unwrap()
                .get_ref()
                .producer_id,
            0,
        );
        append(&partition, producer).await;
        if let Some(next) = awaited {
            let mut end = End::new(producer, Outcome::Commit, Protocol::V2);
            end.awaited.insert(partition.id(), Sequence(next));
            let (hosted, command) = (
                broker.hosted().load(),
                Command::Act(Owner::Id(name.into()), Action::End(end)),
            );
            ask_about_transaction(hosted.coordinators().next().unwrap(), command, 0, None)
                .await
                .unwrap();
        }
    }
    // No coordinator knows this producer.
    append(&partition, Producer::new(1 << 40, 0)).await;

    let changed = Arc::new(Notify::new());
    let _watch = partition.shared.watch(Arc::clone(&changed));
    // Four records, and three control batches.
    while partition.shared.last_stable_offset() < Offset(7) {
        tokio::time::timeout(Duration::from_secs(120), changed.notified())
            .await
            .unwrap();
    }
    let aborted = partition
        .shared
        .transactions()
        .aborted
        .overlapping(Offset(0)..Offset(7));
    assert_eq!(
        aborted
            .iter()
            .filter(|one| one.first_offset > Offset(0))
            .count(),
        3
    );
    broker.shutdown().await;
}

/// Begins a transaction of `open` that has the group `waits`.
async fn begin(broker: &Broker, channel: tonic::transport::Channel) -> Producer {
    let request = v1::InitProducerIdRequest {
        transactional_id: "open".into(),
        transaction_timeout_ms: 600_000,
        ..Default::default()
    };
    let mut service = v1::produce_service_client::ProduceServiceClient::new(channel);
    let answer = service.init_producer_id(request).await.unwrap();
    let open = Producer::new(answer.get_ref().producer_id, 0);
    let hosted = broker.hosted().load();
    let coordinator = hosted.coordinators().next().unwrap();
    let enlist = Action::Enlist(open, Participants::group("waits".into()), Arc::default());
    let enlist = Command::Act(Owner::Id("open".into()), enlist);
    ask_about_transaction(coordinator, enlist, 0, None)
        .await
        .unwrap();
    open
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_without_metadata_commits_until_it_may_have_missed_a_recovery() {
    let (broker, channel) = start().await;
    begin(&broker, channel).await;
    let (steps, hosted) = (broker.transaction_steps(), broker.hosted().load());
    let (coordinator, owner) = (
        hosted.coordinators().next().unwrap(),
        Owner::Id("open".into()),
    );
    let since_ms = coordinator.view.transactions.of(&owner).unwrap().since_ms;
    let failing = ShardOperation::Fail {
        replica: FOUNDING_REPLICA,
        reason: "for a test".to_owned(),
    };
    let shards = &coordinator.partition.shards;
    shards.operate(CONTROLLER_GROUP, failing).unwrap();
    eventually(async || steps.controller.read_barrier().await.err()).await;
    eventually(async || {
        steps
            .peers
            .clock()
            .now()
            .filter(|now| now.0 > since_ms + 2_000)
    })
    .await;
    steps.review_for_commit(coordinator, &owner).await.unwrap();

    steps.partitions.leaders.table.learn(&[Leadership {
        group: broker.cluster().image().next_group(),
        term: Term(1),
        replica: ReplicaId(9),
        in_sync: Vec::new(),
    }]);
    let refused = steps.review_for_commit(coordinator, &owner).await;
    assert_eq!(refused.unwrap_err().reason, Reason::ConcurrentTransactions);
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_that_a_lost_transaction_has_staged_are_dropped_and_no_others() {
    let (broker, channel) = start().await;
    let open = begin(&broker, channel).await;
    let hosted = broker.hosted().load();
    let coordinator = hosted.coordinators().next().unwrap();
    let ask = async |command| ask_about_transaction(coordinator, command, 0, None).await;
    // No coordinator knows the second producer, or the third transaction's number.
    let staged = [
        ("waits", open.id, 0),
        ("a", ProducerId(1 << 40), 0),
        ("b", open.id, 7),
    ];
    for (group, producer_id, number) in staged {
        let item = CommitItem {
            partition: hosted.iter().next().unwrap().id(),
            offset: 0,
            leader_epoch: None,
            metadata: String::new(),
        };
        let offsets = OffsetsToStage::Native(Commit {
            group: group.into(),
            member: None,
            items: vec![item],
        });
        let stage = Command::StageOffsets {
            producer_id,
            number,
            offsets,
        };
        assert_eq!(ask(stage).await.unwrap(), Answer::Done);
    }
    let (view, by) = (
        &coordinator.view.transactions,
        Instant::now() + Duration::from_secs(120),
    );
    let mut looks = tokio::time::interval(Duration::from_millis(50));
    while !(view.staged("a").is_empty() && view.staged("b").is_empty()) {
        assert!(looks.tick().await < by, "the offsets stay staged");
    }
    assert_eq!(view.stagers(), [("waits".into(), open.id, 0)].into());
    broker.shutdown().await;
}
