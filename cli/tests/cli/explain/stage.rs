//! Brokers in this process, members that do what the test wants, and the command line asked about
//! them.

use std::net::SocketAddr;
use std::process::{Command, Output};

use highwater_broker::{Broker, BrokerBuilder};
use highwater_client::{Admin, Client, NewTopic, Record};
pub(crate) use highwater_kit::embedded::Cluster;
pub(crate) use highwater_kit::eventually as seek;
use highwater_kit::http_get;
use highwater_proto::v1;
use serde_json::Value;
use tonic::transport::{Channel, Endpoint};
use v1::groups_service_client::GroupsServiceClient;

/// What the command prints as JSON.
pub(crate) async fn run(address: &str, arguments: &[&str]) -> Value {
    let output = attempt(address, arguments).await;
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// What the command prints, whether it succeeds or not.
pub(crate) async fn attempt(address: &str, arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_highwater"));
    command.args(["--brokers", address, "--format", "json"]);
    command.args(arguments).env_remove("HIGHWATER_LOG");
    let output = tokio::task::spawn_blocking(move || command.output().unwrap());
    output.await.unwrap()
}

/// The line that `arguments` print of a topic's partition, or of no topic, or of a member.
fn find<'a>(lines: &'a Value, topic: Option<&str>, partition: Option<u64>) -> Option<&'a Value> {
    lines
        .as_array()
        .unwrap()
        .iter()
        .find(|line| line["topic"].as_str() == topic && line["partition"].as_u64() == partition)
}

/// Asks again and again until the line has this cause; its explanation.
pub(crate) async fn until(
    address: &str,
    arguments: &[&str],
    place: (Option<&str>, Option<u64>),
    cause: &str,
) -> String {
    until_says(address, arguments, place, cause, &[]).await
}

/// The same, until the explanation holds these words, too.
pub(crate) async fn until_says(
    address: &str,
    arguments: &[&str],
    (topic, partition): (Option<&str>, Option<u64>),
    cause: &str,
    words: &[&str],
) -> String {
    let mut last = Value::Null;
    seek(async || {
        let lines = run(address, arguments).await;
        let line = find(&lines, topic, partition).filter(|line| line["cause"] == cause);
        let said = line.map(|line| line["explanation"].as_str().unwrap().to_owned());
        if lines != last {
            println!("waiting for {cause} {words:?} in {lines}");
            last = lines;
        }
        said.filter(|said| words.iter().all(|words| said.contains(words)))
    })
    .await
}

/// What is said of the partitions of a group's topic once this is the cause.
pub(crate) async fn of_group(address: &str, group: &str, partition: u64, cause: &str) -> String {
    let place = (Some("t"), Some(partition));
    until(address, &["group", "explain", group], place, cause).await
}

/// The same of a topic.
pub(crate) async fn of_topic(address: &str, partition: u64, cause: &str) -> String {
    let place = (Some("t"), Some(partition));
    until(address, &["topic", "explain", "t"], place, cause).await
}

/// The value of a series on a broker's main page of metrics.
pub(crate) async fn metric(address: SocketAddr, series: &str) -> u32 {
    let (_, page) = http_get(address, "/metrics").await;
    let mut lines = page.lines();
    let value = lines.find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.unwrap().parse().unwrap()
}

/// One broker in memory.
pub(crate) struct Stage {
    pub(crate) broker: Broker,
    pub(crate) admin: Admin,
    pub(crate) client: Client,
}

impl Stage {
    pub(crate) async fn start(builder: BrokerBuilder) -> Self {
        let builder = builder.configure(|config| {
            config.shards.threads = 1;
            config.groups.coordinators = 1;
            config.groups.heartbeat_interval_ms = 200;
        });
        let broker = builder.start().await.unwrap();
        let client = Client::connect(broker.address()).await.unwrap();
        Self {
            admin: client.admin(),
            broker,
            client,
        }
    }

    /// With the topic `t` of so many partitions and these records in the first.
    pub(crate) async fn with_topic(partitions: u32, values: &[&str]) -> Self {
        let stage = Self::start(Broker::builder().in_memory()).await;
        stage.create(partitions).await;
        stage.produce(values).await;
        stage
    }

    pub(crate) async fn create(&self, partitions: u32) {
        let topic = NewTopic::new("t").partitions(partitions);
        self.admin.create_topic(topic).await.unwrap();
    }

    pub(crate) fn address(&self) -> String {
        self.broker.address().to_owned()
    }

    /// Appends to the first partition of `t`.
    pub(crate) async fn produce(&self, values: &[&str]) {
        let producer = self.client.producer().build().unwrap();
        for value in values {
            let record = Record::to("t").partition(0).value(*value);
            drop(producer.send(record).await.unwrap());
        }
        producer.close().await.unwrap();
    }

    pub(crate) async fn channel(&self) -> Channel {
        let address = format!("http://{}", self.address());
        Endpoint::from_shared(address).unwrap().connect_lazy()
    }
}

/// A member that sends the heartbeats it is told to, and no others.
pub(crate) struct Member {
    channel: Channel,
    request: v1::HeartbeatRequest,
}

impl Member {
    /// Joins, and takes what it is given.
    pub(crate) async fn join(stage: &Stage, id: &str, wanted: v1::Subscription) -> Self {
        Self::join_as(stage, id, wanted, |_| ()).await
    }

    pub(crate) async fn join_as(
        stage: &Stage,
        id: &str,
        wanted: v1::Subscription,
        change: impl FnOnce(&mut v1::HeartbeatRequest),
    ) -> Self {
        let mut member = Self {
            channel: stage.channel().await,
            request: v1::HeartbeatRequest {
                group_id: "g".to_owned(),
                member_id: id.to_owned(),
                client_id: "program".to_owned(),
                subscription: Some(wanted),
                ..Default::default()
            },
        };
        change(&mut member.request);
        member.follow().await;
        member.request.subscription = None;
        member
    }

    /// Sends a heartbeat, and owns what is answered.
    pub(crate) async fn follow(&mut self) {
        if let Some(assignment) = self.beat().await {
            self.request.owned = assignment.partitions;
        }
    }

    /// Sends a heartbeat, and keeps what it owns.
    pub(crate) async fn beat(&mut self) -> Option<v1::Assignment> {
        let answer = seek(async || {
            let mut groups = GroupsServiceClient::new(self.channel.clone());
            let answer = groups.heartbeat(self.request.clone()).await;
            answer.inspect_err(|refused| println!("{refused}")).ok()
        });
        let answer = answer.await.into_inner();
        self.request.member_epoch = answer.member_epoch;
        answer.assignment
    }

    /// Lets everything go but this partition.
    pub(crate) fn keep_only(&mut self, partition: u32) {
        for of_topic in &mut self.request.owned {
            of_topic.partitions.retain(|owned| *owned == partition);
        }
    }

    /// Leaves for a while.
    pub(crate) async fn leave_for_a_while(mut self) {
        self.request.member_epoch = -2;
        self.request.owned.clear();
        self.beat().await;
    }
}

pub(crate) fn topics(names: &[&str]) -> v1::Subscription {
    v1::Subscription {
        topics: names.iter().map(|name| (*name).to_owned()).collect(),
        ..Default::default()
    }
}
