//! The steps of docs/run/security.md that close an open cluster while it serves.

use std::time::Duration;

use futures::future::join_all;
use highwater_broker::Broker;
use highwater_client::{
    Client, Credentials, Error, NewTopic, Producer, Reason, Record, StartOffset, TlsProblem,
};
use highwater_kit::ReservedPort;
use highwater_kit::embedded::seed_list;
use rcgen::SanType;
use tempfile::TempDir;

use crate::security::stage::{create_ada, get, refusal, wait_for_text, with_methods};
use crate::security::tls::{Authority, problem, showing, write};

#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Phase {
    Open,
    Trying,
    Closed,
    ClosedToPlaintextPeers,
}

/// What a broker keeps over its restarts.
struct Host {
    id: u32,
    files: TempDir,
    client: ReservedPort,
    peer: ReservedPort,
}

impl Host {
    fn new(id: u32) -> Self {
        Self {
            id,
            files: tempfile::tempdir().unwrap(),
            client: ReservedPort::new(),
            peer: ReservedPort::new(),
        }
    }

    async fn start(&self, phase: Phase, seeds: &str, authority: &Authority) -> Broker {
        let name = SanType::DnsName(format!("broker-{}", self.id).try_into().unwrap());
        let identity = authority.issue("127.0.0.1", |params| params.subject_alt_names.push(name));
        let builder = showing(self.files.path(), identity)
            .data_dir(self.files.path().join("data"))
            .broker_id(self.id)
            .address(self.client.address())
            .peer_address(self.peer.address())
            .seeds(seeds)
            .configure(|config| {
                config.cluster.missed_heartbeats = 20;
                config.server.client.tls = phase != Phase::Open;
                config.server.tls.optional = phase == Phase::Trying;
                config.server.tls.peer_ca = write(self.files.path(), "ca.pem", &authority.0.pem());
                config.server.peer.tls = phase != Phase::Open;
                config.server.peer.connect_plaintext = phase == Phase::Trying;
                config.server.peer.accept_plaintext = phase < Phase::ClosedToPlaintextPeers;
                config.auth.enforce = phase != Phase::Trying;
            });
        with_methods(builder, if phase == Phase::Open { "" } else { "scram" })
            .start()
            .await
            .unwrap()
    }
}

async fn send(producer: &Producer, value: &str) {
    producer
        .send(Record::to("t").value(value))
        .await
        .unwrap()
        .await
        .unwrap();
}

async fn assert_closed(broker: &Broker, authority: &Authority) {
    assert_eq!(problem(broker, None).await, TlsProblem::Needed);
    let anonymous = Client::builder().tls(authority.trusted());
    refusal(anonymous.connect(broker.address()).await);
    let peer = Client::connect(&broker.addresses().peer.unwrap().to_string()).await;
    assert!(matches!(peer, Err(Error::Tls { .. })), "{peer:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_closed_broker_by_broker_while_records_are_written() {
    let (hosts, authority) = ([1, 2, 3].map(Host::new), Authority::new("company"));
    let seeds = seed_list(hosts.iter().map(|host| host.peer.address()));
    let mut brokers = join_all(
        hosts
            .iter()
            .map(|host| host.start(Phase::Open, &seeds, &authority)),
    )
    .await;
    let restart_each = async |brokers: &mut Vec<Broker>, phase, client: &Client| {
        let producer = client.producer().build().unwrap();
        for host in &hosts {
            brokers.remove(0).shutdown().await;
            send(&producer, "down").await;
            brokers.push(host.start(phase, &seeds, &authority).await);
            send(&producer, "up").await;
            if host.id == 1 && phase <= Phase::Closed {
                wait_for_text(&brokers[2], "/readyz", "AUTH_DIFFERS").await;
            }
        }
    };
    let (address, patient) = (
        brokers[0].address().to_owned(),
        Client::builder().request_timeout(Duration::from_secs(120)),
    );
    let old = patient.clone().connect(&address).await.unwrap();
    old.admin()
        .create_topic(NewTopic::new("t").partitions(1).replication_factor(3))
        .await
        .unwrap();
    create_ada(&brokers[0], "right").await;

    restart_each(&mut brokers, Phase::Trying, &old).await;
    Client::connect(&address).await.unwrap();
    assert!(
        !get(&brokers[0], "/metrics", "")
            .await
            .contains("anonymous_requests_total 0\n")
    );
    let with_tls = patient.tls(authority.trusted());
    let log_in = |password| {
        with_tls
            .clone()
            .credentials(Credentials::scram("ada", password))
    };
    refusal(log_in("wrong").connect(&address).await);
    let new = log_in("right").connect(&address).await.unwrap();
    let mut consumer = new
        .consumer()
        .assign("t", 0, StartOffset::Earliest)
        .build()
        .await
        .unwrap();

    restart_each(&mut brokers, Phase::Closed, &new).await;
    restart_each(&mut brokers, Phase::ClosedToPlaintextPeers, &new).await;
    for value in ["down", "up"].repeat(9) {
        assert_eq!(
            consumer.recv().await.unwrap().value.as_deref(),
            Some(value.as_bytes())
        );
    }
    for broker in &brokers {
        assert_closed(broker, &authority).await;
    }
    let local = Client::builder().local_socket(hosts[0].files.path().join("data"));
    let misdirected = local.connect(brokers[1].address()).await.unwrap_err();
    assert_eq!(misdirected.reason(), Reason::BrokerNotAvailable);
}
