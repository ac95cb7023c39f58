//! Access rules and quotas, on Kafka's protocol and beside it on gRPC.

/// A message with defaults in the fields that are not given. `[a, b]` stands for a list.
macro_rules! message {
    ($($kind:ident)::+ { $($field:ident: $value:expr),* $(,)? }) => {{
        #[allow(clippy::needless_update, clippy::useless_conversion)]
        let message = $($kind)::+ { $($field: $value.into(),)* ..Default::default() };
        message
    }};
}

mod administration;
mod audit;
mod groups;
mod matrix;
mod modes;
mod quotas;
mod revocation;
mod share_groups;
mod topics;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use highwater_access::Operation::{Read, Write};
use highwater_access::{Operation, Principal, Resource, Rule, RuleFilter, RulesChange, UserAction};
use highwater_auth::scram::{Hash, Verifier};
use highwater_broker::{Broker, BrokerBuilder};
use highwater_kafka::ErrorCode;
use highwater_kafka::messages::*;
use highwater_kit::eventually;
use highwater_proto::batch::Compression;
use highwater_proto::wire::Wire as _;
use highwater_proto::{ApiError, Reason, v1};
use tonic::transport::{Channel, Endpoint};
use v1::access_service_client::AccessServiceClient;

use crate::kafka::connection::Connection;
use crate::kafka::records::*;

const TOPIC: Resource<'_> = Resource::Topic("t");
const GROUP: Resource<'_> = Resource::Group("g");
const PASSWORD: &str = "secret";

fn closed(builder: BrokerBuilder) -> BrokerBuilder {
    builder.configure(|config| {
        config.auth.methods = "plain".to_owned();
        config.auth.super_users = "User:root".to_owned();
        config.auth.login_timeout_ms = 600_000;
        config.groups.initial_rebalance_delay_ms = 0;
        config.shards.threads = 1;
    })
}

/// A broker that asks for passwords, with the users `root`, `ada` and `bob` and the topic `t`.
async fn start_closed(builder: BrokerBuilder) -> Broker {
    let broker = closed(builder).start().await.unwrap();
    populate(&broker).await;
    broker
}

async fn populate(broker: &Broker) {
    let verifier = Verifier::from_password(Hash::Sha256, &PASSWORD.into(), b"salt", 4096);
    for name in ["root", "ada", "bob"] {
        let (set, remove) = (vec![verifier.clone()], Vec::new());
        alter_user(broker, name, UserAction::EditVerifiers { set, remove }).await;
    }
    create_topic(broker, "t").await;
}

/// A connection inside the process, which is an administrator's.
fn local(broker: &Broker) -> Channel {
    Endpoint::from_static("http://localhost").connect_with_connector_lazy(broker.connector())
}

async fn create_topic(broker: &Broker, name: &str) {
    let mut admin = v1::admin_service_client::AdminServiceClient::new(local(broker));
    admin
        .create_topic(message!(v1::CreateTopicRequest { name: name }))
        .await
        .unwrap();
}

async fn alter_user(broker: &Broker, name: &str, action: UserAction) -> v1::AlterAccessResponse {
    let request = message!(v1::AlterUserRequest {
        name: name,
        action: action.encode()
    });
    let mut access = AccessServiceClient::new(local(broker));
    eventually(async || access.alter_user(request.clone()).await.ok())
        .await
        .into_inner()
}

/// Replaces all rules.
async fn set_rules(broker: &Broker, rules: &[Rule]) -> v1::AlterAccessResponse {
    let (remove, add) = (vec![RuleFilter::default()], rules.to_vec());
    let request = RulesChange { remove, add }.encode();
    let mut access = AccessServiceClient::new(local(broker));
    eventually(async || access.alter_rules(request.clone()).await.ok())
        .await
        .into_inner()
}

fn allow(user: &str, operation: Operation, resource: Resource<'_>) -> Rule {
    Rule::allow(Principal::user(user).unwrap(), operation, resource)
}

async fn log_in(broker: &Broker, user: &str) -> Connection {
    let mut kafka = Connection::to(broker).await;
    kafka
        .ask(1, message!(SaslHandshakeRequest { mechanism: "PLAIN" }))
        .await;
    let auth_bytes = format!("\0{user}\0{PASSWORD}").into();
    let answer = kafka.ask(2, SaslAuthenticateRequest { auth_bytes }).await;
    assert_eq!(answer.error_code, ErrorCode::None);
    kafka
}

/// A gRPC request of `ada`.
fn of_ada<T>(message: T) -> tonic::Request<T> {
    of_user("ada", message)
}

fn of_user<T>(user: &str, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    let basic = format!(
        "Basic {}",
        BASE64_STANDARD.encode(format!("{user}:{PASSWORD}"))
    );
    request
        .metadata_mut()
        .insert("authorization", basic.parse().unwrap());
    request
}

fn partition() -> v1::TopicPartition {
    message!(v1::TopicPartition { topic: "t" })
}

fn item(batch: bytes::Bytes) -> v1::ProduceItem {
    let payload = v1::produce_item::Payload::RecordBatch(batch);
    message!(v1::ProduceItem {
        partition: partition(),
        payload: payload
    })
}

/// A subscription of `ada` to the topic, with plenty of credit.
async fn subscribe(broker: &Broker) -> tonic::Streaming<v1::SubscribeResponse> {
    use v1::subscribe_request::Request::{Assign, Credit};
    let wanted = message!(v1::FetchPartition {
        partition: partition()
    });
    let requests = [
        Assign(message!(v1::SubscribeAssign {
            partitions: [wanted],
            allow_follower: true,
            format: v1::RecordFormat::Records
        })),
        Credit(v1::SubscribeCredit { bytes: 16 << 20 }),
    ];
    let requests = requests.map(|request| message!(v1::SubscribeRequest { request: request }));
    let mut fetching = v1::fetch_service_client::FetchServiceClient::new(grpc(broker));
    fetching
        .subscribe(of_ada(tokio_stream::iter(requests)))
        .await
        .unwrap()
        .into_inner()
}

/// A produce stream of `ada`.
struct ProduceStream {
    requests: tokio::sync::mpsc::Sender<v1::ProduceStreamRequest>,
    answers: tonic::Streaming<v1::ProduceStreamResponse>,
}

impl ProduceStream {
    async fn to(broker: &Broker) -> Self {
        let (requests, sent) = tokio::sync::mpsc::channel(1);
        let sent = of_ada(tokio_stream::wrappers::ReceiverStream::new(sent));
        let mut producing = v1::produce_service_client::ProduceServiceClient::new(grpc(broker));
        let answers = producing.produce_stream(sent).await.unwrap().into_inner();
        Self { requests, answers }
    }

    /// Whether the batch is acknowledged.
    async fn append(&mut self, batch: bytes::Bytes) -> bool {
        let item = message!(v1::ProduceStreamItem { item: item(batch) });
        drop(
            self.requests
                .send(message!(v1::ProduceStreamRequest { items: [item] }))
                .await,
        );
        let answer = self.answers.message().await.ok().flatten();
        let outcome = answer.and_then(|mut answer| answer.outcomes.pop()?.outcome?.outcome);
        matches!(outcome, Some(v1::produce_outcome::Outcome::Ack(_)))
    }
}

fn commit(member: &str, epoch: i32) -> OffsetCommitRequest {
    let partitions = [OffsetCommitRequestPartition::default()];
    let topic = message!(OffsetCommitRequestTopic {
        name: "t",
        partitions: partitions
    });
    message!(OffsetCommitRequest {
        group_id: "g",
        member_id: member,
        generation_id_or_member_epoch: epoch,
        topics: [topic]
    })
}

fn new_topics(
    names: impl IntoIterator<Item: Into<String>>,
    partitions: i32,
) -> CreateTopicsRequest {
    let topics = names.into_iter().map(|name| {
        message!(CreatableTopic {
            name: name,
            num_partitions: partitions,
            replication_factor: 1_i16
        })
    });
    message!(CreateTopicsRequest {
        topics: Vec::from_iter(topics)
    })
}

fn classic_join() -> JoinGroupRequest {
    let protocol = message!(JoinGroupRequestProtocol { name: "range" });
    message!(JoinGroupRequest {
        group_id: "g",
        session_timeout_ms: 600_000,
        rebalance_timeout_ms: 600_000,
        protocol_type: "test",
        protocols: [protocol]
    })
}

/// The first heartbeat of the member `m`.
fn consumer_join(names: &[&str], regex: Option<&str>) -> ConsumerGroupHeartbeatRequest {
    message!(ConsumerGroupHeartbeatRequest {
        group_id: "g",
        member_id: "m",
        rebalance_timeout_ms: 600_000,
        topic_partitions: Vec::new(),
        subscribed_topic_names: Vec::from_iter(names.iter().map(ToString::to_string)),
        subscribed_topic_regex: regex.map(str::to_owned),
    })
}
