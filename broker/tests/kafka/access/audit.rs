//! What the audit log says of changes, and of a flood of refusals.

use serde_json::{Value, json};
use tempfile::NamedTempFile;
use v1::transactions_service_client::TransactionsServiceClient;

use super::*;

async fn start_audited() -> (Broker, NamedTempFile) {
    let file = NamedTempFile::new().unwrap();
    let builder = builder().configure(|config| config.audit.file = file.path().to_owned());
    (start_closed(builder).await, file)
}

/// The lines about `ada` except her logins, without the fields that all have.
async fn lines_of_ada(broker: Broker, file: &NamedTempFile) -> Vec<Value> {
    broker.shutdown().await;
    let text = std::fs::read_to_string(file).unwrap();
    let lines = text.lines().map(|line| line.parse::<Value>().unwrap());
    let lines = lines.filter(|line| line["principal"] == "User:ada" && line["event"] != "login");
    let shorten = |mut line: Value| {
        assert_eq!(line["from"], "127.0.0.1");
        let common = [
            "time",
            "principal",
            "from",
            "listener",
            "client_id",
            "method",
        ];
        let fields = line.as_object_mut().unwrap();
        fields.retain(|key, value| !(common.contains(&&**key) || key == "count" && *value == 1));
        line
    };
    lines.map(shorten).collect()
}

#[tokio::test]
async fn changes_of_topics_name_their_user() {
    let (broker, file) = start_audited().await;
    set_rules(
        &broker,
        &[allow("ada", Operation::All, Resource::Topic("*"))],
    )
    .await;
    let mut admin = v1::admin_service_client::AdminServiceClient::new(grpc(&broker));
    // Neither a dry run nor a refused change is one.
    for (name, validate_only, succeeds) in
        [("u", true, true), ("t", false, false), ("u", false, true)]
    {
        let create = message!(v1::CreateTopicRequest {
            name: name,
            validate_only: validate_only
        });
        assert_eq!(admin.create_topic(of_ada(create)).await.is_ok(), succeeds);
    }
    let mut ada = log_in(&broker, "ada").await;
    let config = message!(AlterableConfig {
        name: "retention.ms",
        value: "1000".to_owned()
    });
    let resource = message!(AlterConfigsResource {
        resource_type: 2_i8,
        resource_name: "u",
        configs: [config]
    });
    ada.ask(
        2,
        message!(AlterConfigsRequest {
            resources: [resource]
        }),
    )
    .await;
    let grown = message!(CreatePartitionsTopic {
        name: "u",
        count: 2
    });
    ada.ask(3, message!(CreatePartitionsRequest { topics: [grown] }))
        .await;
    ada.append(batch(&[1])).await.unwrap();
    let trimmed = message!(DeleteRecordsPartition { offset: 1 });
    let trimmed = message!(DeleteRecordsTopic {
        name: "t",
        partitions: [trimmed]
    });
    ada.ask(2, message!(DeleteRecordsRequest { topics: [trimmed] }))
        .await;
    let delete = message!(v1::DeleteTopicRequest { name: "t" });
    admin.delete_topic(of_ada(delete)).await.unwrap();
    drop(admin);
    assert_eq!(
        lines_of_ada(broker, &file).await,
        [
            json!({"event": "topic_created", "topic": "u"}),
            json!({"event": "topic_altered", "topic": "u", "retention.ms": "1000"}),
            json!({"event": "partitions_added", "topic": "u", "partitions": "2"}),
            json!({"event": "records_deleted", "topic": "t", "partition": "0", "before": "1"}),
            json!({"event": "topic_deleted", "topic": "t"}),
        ]
    );
}

#[tokio::test]
async fn changes_of_groups_and_of_the_cluster_name_their_user() {
    let (broker, file) = start_audited().await;
    alter_user(&broker, "ada", UserAction::SetAdmin(true)).await;
    let (mut ada, mut root) = (log_in(&broker, "ada").await, log_in(&broker, "root").await);
    eventually(async || {
        let answer = root.ask(8, commit("", -1)).await;
        (answer.topics[0].partitions[0].error_code == ErrorCode::None).then_some(())
    })
    .await;
    ada.ask(8, commit("", -1)).await;
    let member = root.ask(3, classic_join()).await.member_id;
    ada.ask(
        2,
        message!(LeaveGroupRequest {
            group_id: "g",
            member_id: member.clone()
        }),
    )
    .await;
    let deleted = message!(OffsetDeleteRequestTopic {
        name: "t",
        partitions: [Default::default()]
    });
    ada.ask(
        0,
        message!(OffsetDeleteRequest {
            group_id: "g",
            topics: [deleted]
        }),
    )
    .await;
    root.ask(8, commit("", -1)).await;
    let groups = ["g", "unknown"].map(str::to_owned);
    ada.ask(
        2,
        message!(DeleteGroupsRequest {
            groups_names: groups
        }),
    )
    .await;
    let mut placement = v1::placement_service_client::PlacementServiceClient::new(grpc(&broker));
    let transfer = message!(v1::TransferLeaderRequest {
        partition: partition(),
        to_broker_id: 1_u32
    });
    placement.transfer_leader(of_ada(transfer)).await.unwrap();
    let cancelled = placement.cancel_moves(of_ada(Default::default())).await;
    let refusal = ApiError::from(cancelled.unwrap_err());
    assert_eq!(refusal.reason, Reason::NoReassignmentInProgress);
    drop(placement);
    assert_eq!(
        lines_of_ada(broker, &file).await,
        [
            json!({"event": "offsets_set", "group": "g"}),
            json!({"event": "member_left", "group": "g", "member": member}),
            json!({"event": "offset_deleted", "group": "g", "topic": "t", "partition": "0"}),
            json!({"event": "group_deleted", "group": "g"}),
            json!({"event": "leader_transferred", "topic": "t", "partition": "0", "broker": "1"}),
        ]
    );
}

#[tokio::test]
async fn a_request_for_many_names_writes_few_lines() {
    let (broker, file) = start_audited().await;
    let named = (0..20_000).map(|n| {
        message!(MetadataRequestTopic {
            name: format!("t{n}")
        })
    });
    let request = message!(MetadataRequest {
        topics: Vec::from_iter(named)
    });
    log_in(&broker, "ada").await.ask(12, request).await;
    let lines = lines_of_ada(broker, &file).await;
    assert_eq!(lines.len(), 101);
    assert_eq!(
        lines[100],
        json!({"event": "omitted", "of": "refused", "count": 19_900})
    );
}

/// As `start_audited`, with `ada` as an administrator and an offset of the group `g`.
async fn start_with_group() -> (Broker, NamedTempFile, Connection) {
    let (broker, file) = start_audited().await;
    alter_user(&broker, "ada", UserAction::SetAdmin(true)).await;
    let mut root = log_in(&broker, "root").await;
    eventually(async || {
        let answer = root.ask(8, commit("", -1)).await;
        (answer.topics[0].partitions[0].error_code == ErrorCode::None).then_some(())
    })
    .await;
    let ada = log_in(&broker, "ada").await;
    (broker, file, ada)
}

#[tokio::test]
async fn deleted_offsets_get_a_line_for_each_topic_and_repetitions_are_counted() {
    let (broker, file, mut ada) = start_with_group().await;
    let mut root = log_in(&broker, "root").await;
    root.ask(7, new_topics(["u"], 2)).await;
    let partitions = (0..1_000).map(|n: i32| OffsetDeleteRequestPartition {
        partition_index: n % 2,
    });
    let deleted = message!(OffsetDeleteRequestTopic {
        name: "u",
        partitions: Vec::from_iter(partitions)
    });
    let request = message!(OffsetDeleteRequest {
        group_id: "g",
        topics: [deleted]
    });
    for _ in 0..4 {
        let answer = ada.ask(0, request.clone()).await;
        assert_eq!(answer.error_code, ErrorCode::None);
    }
    let first = json!({"event": "offset_deleted", "group": "g", "topic": "u", "partition": "0,1"});
    let mut others = first.clone();
    others["count"] = 3.into();
    assert_eq!(lines_of_ada(broker, &file).await, [first, others]);
}

#[tokio::test]
async fn a_trim_that_removes_nothing_has_no_line() {
    let (broker, file, mut ada) = start_with_group().await;
    ada.append(batch(&[1])).await.unwrap();
    for offset in [0_i64, 0, 1] {
        let trimmed = message!(DeleteRecordsPartition { offset: offset });
        let trimmed = message!(DeleteRecordsTopic {
            name: "t",
            partitions: [trimmed]
        });
        let request = message!(DeleteRecordsRequest { topics: [trimmed] });
        let answer = ada.ask(2, request).await;
        assert_eq!(answer.topics[0].partitions[0].error_code, ErrorCode::None);
    }
    assert_eq!(
        lines_of_ada(broker, &file).await,
        [json!({"event": "records_deleted", "topic": "t", "partition": "0", "before": "1"})]
    );
}

/// The id and epoch of a new producer with the transactional id `x`.
async fn init_producer(kafka: &mut Connection) -> (i64, i16) {
    let init = message!(InitProducerIdRequest {
        transactional_id: "x".to_owned(),
        transaction_timeout_ms: 60_000
    });
    let producer = eventually(async || {
        Some(kafka.ask(4, init.clone()).await).filter(|one| one.error_code == ErrorCode::None)
    })
    .await;
    (producer.producer_id, producer.producer_epoch)
}

fn owner_x() -> v1::TransactionOwner {
    let owner = v1::transaction_owner::Owner::TransactionalId("x".to_owned());
    message!(v1::TransactionOwner { owner: owner })
}

#[tokio::test]
async fn offsets_in_a_kafka_transaction_and_its_abort_name_their_user() {
    let (broker, file, mut ada) = start_with_group().await;
    let (id, epoch) = init_producer(&mut ada).await;
    let add_group = message!(AddOffsetsToTxnRequest {
        transactional_id: "x",
        group_id: "g",
        producer_id: id,
        producer_epoch: epoch
    });
    assert_eq!(ada.ask(3, add_group).await.error_code, ErrorCode::None);
    let offsets = message!(TxnOffsetCommitRequestTopic {
        name: "t",
        partitions: [Default::default()]
    });
    let commit = message!(TxnOffsetCommitRequest {
        transactional_id: "x",
        group_id: "g",
        producer_id: id,
        producer_epoch: epoch,
        topics: [offsets]
    });
    for _ in 0..4 {
        let answer = ada.ask(3, commit.clone()).await;
        assert_eq!(answer.topics[0].partitions[0].error_code, ErrorCode::None);
    }
    let mut transactions = TransactionsServiceClient::new(grpc(&broker));
    let abort = message!(v1::AbortTransactionRequest { owner: owner_x() });
    let answer = transactions.abort_transaction(of_ada(abort)).await;
    assert!(answer.unwrap().into_inner().aborted);
    drop(transactions);
    assert_eq!(
        lines_of_ada(broker, &file).await,
        [
            json!({"event": "offsets_set", "group": "g"}),
            json!({"event": "transaction_aborted", "transactional_id": "x"}),
            json!({"event": "offsets_set", "group": "g", "count": 3}),
        ]
    );
}

#[tokio::test]
async fn offsets_in_a_native_transaction_name_their_user() {
    let (broker, file, _ada) = start_with_group().await;
    let mut producing = v1::produce_service_client::ProduceServiceClient::new(grpc(&broker));
    let init = message!(v1::InitProducerIdRequest {
        transactional_id: "x"
    });
    let started = eventually(async || producing.init_producer_id(of_ada(init.clone())).await.ok())
        .await
        .into_inner();
    let producer = v1::ProducerIdentity {
        producer_id: started.producer_id,
        producer_epoch: started.producer_epoch,
    };
    let offset = message!(v1::OffsetToCommit {
        partition: partition()
    });
    let offsets = message!(v1::CommitOffsetsRequest {
        group_id: "g",
        offsets: [offset]
    });
    let end = message!(v1::EndTransactionRequest {
        owner: owner_x(),
        producer: producer,
        commit: true,
        offsets: offsets
    });
    let mut transactions = TransactionsServiceClient::new(grpc(&broker));
    transactions.end_transaction(of_ada(end)).await.unwrap();
    drop((producing, transactions));
    assert_eq!(
        lines_of_ada(broker, &file).await,
        [json!({"event": "offsets_set", "group": "g"})]
    );
}
