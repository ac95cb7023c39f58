//! Data directories with a topic that has an owner, and a group with the assignor `task`.
//!
//! The member `first` runs both tasks of the stage `count`, and `second` is their standby. One
//! directory was left by `kill -9`; the other is the same after a start and an orderly stop.

use highwater_client::Reason;
use highwater_proto::v1;
use tonic::transport::Endpoint;
use v1::groups_service_client::GroupsServiceClient;

use super::data::{started, unpacked};

#[tokio::test]
async fn a_directory_with_tasks_and_an_owner_opens_whole() {
    for name in ["tasks-killed", "tasks-stopped"] {
        let data = unpacked(name);
        let (broker, client) = started(&data).await;
        let refused = client
            .admin()
            .delete_topic("words", None)
            .await
            .unwrap_err();
        assert_eq!(refused.reason(), Reason::PolicyViolation);
        let group = client.admin().group("app").await.unwrap();
        assert_eq!(group.assignor, "task");
        let member = |name| {
            group
                .members
                .iter()
                .find(|member| member.client_id == name)
                .unwrap()
        };
        let assigned = member("first").partitions.iter();
        let assigned: Vec<_> = assigned.map(|assigned| assigned.partition).collect();
        assert_eq!(assigned, [0, 1]);
        let heartbeat = v1::HeartbeatRequest {
            group_id: "app".to_owned(),
            member_id: member("second").id.clone(),
            member_epoch: member("second").epoch,
            ..Default::default()
        };
        let endpoint = Endpoint::from_shared(format!("http://{}", broker.address())).unwrap();
        let channel = endpoint
            .connect_with_connector(broker.connector())
            .await
            .unwrap();
        let answer = GroupsServiceClient::new(channel)
            .heartbeat(heartbeat)
            .await
            .unwrap();
        let tasks = [0, 1].map(|partition| v1::Task {
            stage: "count".to_owned(),
            partition,
        });
        assert_eq!(answer.into_inner().standbys, tasks);
        drop(client);
        broker.shutdown().await;
    }
}
