//! What the audit log says of changes, and of a flood of refusals.

use serde_json::{Value, json};
use tempfile::NamedTempFile;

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
