//! Each method of the API, called without rights, with exactly those of its row, and with all
//! rights but one of those.

#[cfg(target_os = "linux")]
mod ports;

use std::sync::Arc;

use bytes::Bytes;
use highwater_access::{
    Effect, Login, Principal, ResourceType, Rule, RuleFilter, RulesChange, UserAction,
};
use highwater_config::Config;
use highwater_net::access::{Access, Authorizer, Caller, METHODS, Permission, Resource};
use highwater_net::audit::Audit;
use highwater_net::metrics::{Catalog, Metrics};
use highwater_net::raw_codec::Raw;
use highwater_proto::v1;
use highwater_proto::wire::Wire as _;
use http::uri::PathAndQuery;
use prost::Message;
use tokio_stream::StreamExt as _;
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Status};

use crate::Broker;
use crate::Clock;

const TOPIC: &str = "salaries";
const GROUP: &str = "payroll";

fn partition() -> Option<v1::TopicPartition> {
    Some(v1::TopicPartition {
        topic: TOPIC.to_owned(),
        ..Default::default()
    })
}

/// A request that names the topic and the group, where its method takes one.
#[allow(
    clippy::needless_update,
    reason = "some messages have fields that do not matter, others have none"
)]
#[expect(clippy::too_many_lines, reason = "one arm for each kind")]
fn request(method: &str) -> Vec<u8> {
    let (topic, group) = (TOPIC.to_owned(), GROUP.to_owned());
    let fetch = || v1::FetchPartition {
        partition: partition(),
        ..Default::default()
    };
    let item = || v1::ProduceItem {
        partition: partition(),
        ..Default::default()
    };
    macro_rules! message {
        ($kind:ident { $($field:ident: $value:expr),* }) => {
            v1::$kind { $($field: $value,)* ..Default::default() }.encode_to_vec()
        };
    }
    match method {
        "AddPartitions" => message!(AddPartitionsRequest { name: topic }),
        "AlterTopic" => message!(AlterTopicRequest { name: topic }),
        "CreateTopic" => message!(CreateTopicRequest { name: topic }),
        // With another id, so that the topic stays.
        "DeleteTopic" => message!(DeleteTopicRequest {
            name: topic,
            topic_id: vec![1; 16].into()
        }),
        "DescribeTopic" => message!(DescribeTopicRequest { name: topic }),
        "DescribeTopics" => message!(DescribeTopicsRequest { names: vec![topic] }),
        "TrimPartitions" => {
            let item = v1::TrimItem {
                partition: partition(),
                ..Default::default()
            };
            message!(TrimPartitionsRequest { items: vec![item] })
        }
        "Fetch" => message!(FetchRequest {
            partitions: vec![fetch()],
            max_bytes: 1
        }),
        "Erase" => {
            let topic = v1::TopicToErase {
                name: topic,
                ..Default::default()
            };
            message!(EraseRequest {
                topics: vec![topic],
                validate_only: true
            })
        }
        "ListCompanionTopics" => message!(ListCompanionTopicsRequest {
            topics: vec![topic]
        }),
        "Search" => message!(SearchRequest {
            partition: partition()
        }),
        "Subscribe" => {
            let assign = v1::SubscribeAssign {
                partitions: vec![fetch()],
                ..Default::default()
            };
            let assign = v1::subscribe_request::Request::Assign(assign);
            message!(SubscribeRequest {
                request: Some(assign)
            })
        }
        "ListOffsets" => {
            let earliest = v1::offset_spec::Spec::AtOffset(0);
            let item = v1::ListOffsetsItem {
                partition: partition(),
                spec: Some(v1::OffsetSpec {
                    spec: Some(earliest),
                }),
            };
            message!(ListOffsetsRequest { items: vec![item] })
        }
        "CommitOffsets" => message!(CommitOffsetsRequest {
            group_id: group,
            offsets: vec![v1::OffsetToCommit {
                partition: partition(),
                ..Default::default()
            }]
        }),
        "DeleteGroup" => message!(DeleteGroupRequest { group_id: group }),
        "DeleteOffsets" => message!(DeleteOffsetsRequest {
            group_id: group,
            partitions: Vec::from_iter(partition())
        }),
        "DescribeGroups" => message!(DescribeGroupsRequest {
            group_ids: vec![group]
        }),
        "FetchOffsets" => message!(FetchOffsetsRequest {
            group_id: group,
            partitions: Vec::from_iter(partition())
        }),
        "Heartbeat" => message!(HeartbeatRequest {
            group_id: group,
            member_id: "member".to_owned(),
            subscription: Some(v1::Subscription {
                topics: vec![topic],
                ..Default::default()
            })
        }),
        // Their requests begin with the group.
        "QueueAlterConfigs" | "QueueDescribe" | "QueueDescribeConfigs" => {
            message!(DescribeQueuesRequest { group_id: group })
        }
        "QueueDelete" => message!(DeleteQueuesRequest {
            group_id: group,
            topics: vec![topic]
        }),
        "QueueHeartbeat" => message!(QueueHeartbeatRequest {
            group_id: group,
            member_id: "member".to_owned(),
            topics: vec![topic]
        }),
        // Their requests begin with the same fields.
        "QueueListDeadLetters" | "QueueResolveDeadLetters" => message!(ResolveDeadLettersRequest {
            group_id: group,
            partition: partition(),
            action: v1::DeadLetterAction::Replay.into()
        }),
        "QueueReset" => message!(ResetQueuesRequest {
            group_id: group,
            queues: vec![v1::QueueReset {
                partition: partition(),
                offset: 0
            }]
        }),
        // Their requests begin with the same fields.
        "QueueSettle" | "QueueTake" => message!(TakeRequest {
            group_id: group,
            member_id: "member".to_owned(),
            partitions: vec![v1::QueuePartitionRequest {
                partition: partition(),
                acknowledgements: vec![v1::Acknowledgement {
                    verdict: v1::Verdict::Accept.into(),
                    ..Default::default()
                }]
            }],
            max_records: 1
        }),
        "TransferLeader" => message!(TransferLeaderRequest {
            partition: partition()
        }),
        "RecoverPartition" => message!(RecoverPartitionRequest {
            partition: partition()
        }),
        "SkipOffsets" => message!(SkipOffsetsRequest {
            partition: partition()
        }),
        "Produce" => message!(ProduceRequest {
            items: vec![item()]
        }),
        "ProduceStream" => {
            let item = v1::ProduceStreamItem {
                item: Some(item()),
                ..Default::default()
            };
            message!(ProduceStreamRequest { items: vec![item] })
        }
        "AlterUser" => message!(AlterUserRequest {
            name: "eve".to_owned(),
            action: UserAction::SetBlocked(true).encode()
        }),
        "ExplainAccess" => message!(ExplainAccessRequest {
            principal: "User:eve".to_owned(),
            operation: Permission::Alter.encode(),
            resource_type: ResourceType::Cluster.encode()
        }),
        // Their requests begin with the same fields.
        "AbortTransaction" | "CommitAndProduce" | "DescribeTransaction" | "EndTransaction" => {
            let owner = Some(v1::transaction_owner::Owner::TransactionalId(group));
            message!(AbortTransactionRequest {
                owner: Some(v1::TransactionOwner { owner }),
                producer: Some(v1::ProducerIdentity::default())
            })
        }
        "RegisterSchema" => {
            let definition = v1::SchemaDefinition {
                text: "\"int\"".to_owned(),
                ..Default::default()
            };
            message!(RegisterSchemaRequest {
                subject: format!("{TOPIC}-value"),
                definition: Some(definition)
            })
        }
        "GetSchema" => message!(GetSchemaRequest { id: 1 }),
        // Their requests begin with the subject.
        _ if method.contains("Schema") => message!(GetSchemaSettingsRequest {
            subject: format!("{TOPIC}-key")
        }),
        // Nothing that could be named.
        _ => Vec::new(),
    }
}

/// The name of the method at a path. Those of queues get a prefix: alone they are ambiguous.
fn name_of(path: &str) -> String {
    match path.rsplit_once('/').unwrap() {
        ("/highwater.v1.QueuesService", method) => format!("Queue{method}"),
        (_, method) => method.to_owned(),
    }
}

/// The rules that a row asks for.
fn needs(method: &str, access: Access) -> Vec<Rule> {
    let (topic, group) = (Resource::Topic(TOPIC), Resource::Group(GROUP));
    let own = match access {
        Access::Open | Access::Filtered => None,
        Access::Cluster(permission) => Some(allow(permission, Resource::Cluster)),
        Access::Topic(permission) => Some(allow(permission, topic)),
        Access::Transaction(permission) => {
            Some(allow(permission, Resource::TransactionalId(GROUP)))
        }
        Access::Group(permission) => Some(allow(permission, group)),
    };
    let of_topic = match method {
        "CommitOffsets" | "DeleteOffsets" | "Heartbeat" | "QueueDelete" | "QueueHeartbeat"
        | "QueueReset" | "QueueSettle" | "QueueTake" => Some(allow(Permission::Read, topic)),
        "QueueListDeadLetters" | "QueueResolveDeadLetters" => Some(allow(Permission::Read, topic)),
        "FetchOffsets" => Some(allow(Permission::Describe, topic)),
        _ => None,
    };
    own.into_iter().chain(of_topic).collect()
}

/// Rules that allow everything except what `needed` and its alternative allow.
fn all_but(needed: &Rule) -> Vec<Rule> {
    let alternative = match needed.operation {
        Permission::Create => Some(allow(Permission::Create, Resource::Cluster)),
        Permission::Delete => Some(allow(Permission::Delete, Resource::Topic(TOPIC))),
        Permission::IdempotentWrite => Some(allow(Permission::Write, Resource::Topic("*"))),
        _ => None,
    };
    let denied = alternative
        .into_iter()
        .chain([needed.clone()])
        .map(|rule| Rule {
            effect: Effect::Deny,
            ..rule
        });
    let all = ResourceType::ALL
        .iter()
        .map(|kind| allow(Permission::All, kind.named("*")));
    all.chain(denied).collect()
}

fn allow(permission: Permission, resource: Resource<'_>) -> Rule {
    Rule::allow(Principal::user("ada").unwrap(), permission, resource)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_method_needs_exactly_the_rights_of_its_row() {
    const REFUSED: &str = "_AUTHORIZATION_FAILED";
    let broker = Broker::builder().in_memory().start().await.unwrap();
    let path = "/highwater.v1.AdminService/CreateTopic";
    call(as_user(&broker, "root"), path, request("CreateTopic"))
        .await
        .unwrap();
    let path = "/highwater.v1.SchemaService/RegisterSchema";
    call(as_user(&broker, "root"), path, request("RegisterSchema"))
        .await
        .unwrap();
    for (path, access) in METHODS.iter().filter(|(_, access)| *access != Access::Open) {
        let method = &name_of(path);
        let answer_with = async |add: Vec<Rule>| {
            let remove = vec![RuleFilter::default()];
            let change = RulesChange { remove, add }.encode().encode_to_vec();
            let alter = "/highwater.v1.AccessService/AlterRules";
            call(as_user(&broker, "root"), alter, change).await.unwrap();
            let path_of_commit = "/highwater.v1.GroupsService/CommitOffsets";
            // The group must exist. This is refused once it has a member.
            drop(
                call(
                    as_user(&broker, "root"),
                    path_of_commit,
                    request("CommitOffsets"),
                )
                .await,
            );
            match call(as_user(&broker, "ada"), path, request(method)).await {
                Ok(answer) => String::from_utf8_lossy(&answer).into_owned(),
                Err(status) => String::from_utf8_lossy(status.details()).into_owned(),
            }
        };
        let (needs, said) = (needs(method, *access), answer_with(Vec::new()).await);
        match needs.is_empty() {
            true => assert!(
                !said.contains(TOPIC) && !said.contains(GROUP),
                "{path}: {said}"
            ),
            false => assert!(said.contains(REFUSED), "{path}: {said}"),
        }
        for needed in &needs {
            let said = answer_with(all_but(needed)).await;
            assert!(said.contains(REFUSED), "{path} without {needed}: {said}");
        }
        let said = answer_with(needs).await;
        assert!(!said.contains(REFUSED), "{path}: {said}");
    }
    broker.shutdown().await;
}

type Client = tonic::client::Grpc<
    InterceptedService<
        highwater_net::Methods,
        Box<dyn FnMut(Request<()>) -> Result<Request<()>, Status> + Send>,
    >,
>;

/// The services behind the gate, as a user whom the gate let pass. `root` is a super user.
fn as_user(broker: &Broker, name: &str) -> Client {
    let mut config = Config::default();
    config.auth.methods = "scram".to_owned();
    config.auth.super_users = "User:root".to_owned();
    let metrics = Arc::new(Metrics::new(&mut Catalog::default(), &[]));
    let dropped = metrics.logins.audit_dropped.clone();
    let audit = Audit::open("".as_ref(), false, Clock::default(), dropped).unwrap();
    let cluster = Arc::clone(broker.cluster());
    let authorizer = Authorizer::new(&config, cluster, audit, metrics, Clock::default());
    let login = Login::of(Principal::user(name).unwrap());
    let caller = Caller::new(authorizer.into(), login.into(), "client".into(), None);
    let pass = move |mut request: Request<()>| {
        request.extensions_mut().insert(caller.clone());
        Ok(request)
    };
    let services = InterceptedService::new(broker.routes().clone(), Box::new(pass) as Box<_>);
    tonic::client::Grpc::new(services)
}

/// The first message of the answer.
async fn call(mut client: Client, path: &str, message: Vec<u8>) -> Result<Bytes, Status> {
    client.ready().await.expect("the services are there");
    let path = PathAndQuery::try_from(path).unwrap();
    let messages = tokio_stream::once(Bytes::from(message));
    let answering = client.streaming(Request::new(messages), path, Raw);
    let mut answers = answering.await?.into_inner();
    answers.next().await.unwrap_or_else(|| Ok(Bytes::new()))
}
