//! A revocation while a broker reaches its clients but not the other brokers.

use highwater_client::access::{
    Mechanism, Operation, Outcome, Principal, Resource, Rule, UserAction, Verifier,
};
use highwater_client::{Admin, Client, NewTopic};
use highwater_kit::cluster::Cluster;
use highwater_kit::eventually;
use highwater_kit::process::Setup;
use highwater_proto::v1::access_service_client::AccessServiceClient;
use highwater_proto::v1::alter_user_request::Action;
use highwater_proto::v1::fetch_service_client::FetchServiceClient;
use highwater_proto::v1::produce_service_client::ProduceServiceClient;
use highwater_proto::{ApiError, Reason, v1};
use tonic::transport::Endpoint;

use crate::security::stage::WithHeader;

const REFUSED: &str = "TOPIC_AUTHORIZATION_FAILED";

/// The connection of `ada` to one broker. Requests fail with the name of a reason.
struct Ada(WithHeader);

impl Ada {
    fn at(cluster: &Cluster, broker: u32) -> Self {
        let address = format!("http://{}", cluster.broker(broker).address());
        let channel = Endpoint::from_shared(address).unwrap().connect_lazy();
        Self(WithHeader(
            channel,
            crate::security::passwords::BASIC.to_owned(),
        ))
    }

    async fn write(&self) -> Result<(), String> {
        let records = vec![v1::Record::default()];
        let mut request = self.0.request::<v1::ProduceRequest>();
        request.get_mut().timeout_ms = 2000;
        request.get_mut().items.push(v1::ProduceItem {
            partition: Some(partition()),
            payload: Some(v1::produce_item::Payload::Records(v1::Records { records })),
        });
        let answer = ProduceServiceClient::new(self.0.0.clone())
            .produce(request)
            .await;
        let mut outcomes = answer
            .map_err(|status| status.to_string())?
            .into_inner()
            .outcomes;
        match outcomes.remove(0).outcome.unwrap() {
            v1::produce_outcome::Outcome::Ack(_) => Ok(()),
            v1::produce_outcome::Outcome::Error(error) => Err(error.reason),
        }
    }

    async fn read(&self) -> Result<(), String> {
        let mut request = self.0.request::<v1::FetchRequest>();
        request.get_mut().allow_follower = true;
        request.get_mut().max_bytes = 1024;
        request.get_mut().partitions.push(v1::FetchPartition {
            partition: Some(partition()),
            ..Default::default()
        });
        let answer = FetchServiceClient::new(self.0.0.clone())
            .fetch(request)
            .await;
        let mut partitions = answer
            .map_err(|status| status.to_string())?
            .into_inner()
            .partitions;
        partitions
            .remove(0)
            .error
            .map_or(Ok(()), |error| Err(error.reason))
    }
}

fn partition() -> v1::TopicPartition {
    v1::TopicPartition {
        topic: "t".to_owned(),
        ..Default::default()
    }
}

async fn admin_at(cluster: &Cluster, broker: u32) -> Admin {
    let broker = cluster.broker(broker);
    let local = Client::builder().local_socket(broker.data_dir());
    local
        .connect(&broker.address().to_string())
        .await
        .unwrap()
        .admin()
}

/// Creates the topic and `ada`.
async fn populate(admin: &Admin) {
    let topic = || NewTopic::new("t").partitions(1).replication_factor(3);
    eventually(async || admin.ensure_topic(topic()).await.ok()).await;
    eventually(async || admin.alter_user("ada", password("old")).await.ok()).await;
}

fn password(text: &str) -> UserAction {
    let verifier = Verifier::from_password(Mechanism::Sha256, &text.into(), b"salt", 4096);
    UserAction::EditVerifiers {
        set: vec![verifier],
        remove: Vec::new(),
    }
}

/// Cuts off the leader of the partition, and revokes the rights of `ada` at another broker.
async fn revoke_without_the_leader(cluster: &Cluster, limits_age: bool) {
    let rules = || {
        [Operation::Read, Operation::Write].map(|operation| {
            Rule::allow(
                Principal::user("ada").unwrap(),
                operation,
                Resource::Topic("t"),
            )
        })
    };
    let admin = admin_at(cluster, 1).await;
    populate(&admin).await;
    eventually(async || (admin.grant(rules()).await.ok()?.in_force_on.len() == 3).then_some(()))
        .await;
    let mut brokers = (1..=3).cycle();
    let (leader, ada) = eventually(async || {
        let broker = brokers.next()?;
        let ada = Ada::at(cluster, broker);
        ada.write().await.and(ada.read().await).ok()?;
        Some((broker, ada))
    })
    .await;

    cluster.network().isolate(leader);
    let admin = admin_at(cluster, leader % 3 + 1).await;
    let revoked = eventually(async || {
        admin
            .revoke(rules())
            .await
            .ok()
            .filter(|outcome| outcome.in_force_on.len() == 2)
    })
    .await;
    assert_eq!(revoked.pending_on, [leader]);
    for broker in revoked.in_force_on {
        assert_never_served(&Ada::at(cluster, broker)).await;
    }
    // The old rules allow it, but nothing is acknowledged without a majority.
    assert_ne!(ada.write().await.unwrap_err(), REFUSED);

    if limits_age {
        eventually(async || {
            ada.read()
                .await
                .err()
                .filter(|reason| reason == "BROKER_NOT_AVAILABLE")
        })
        .await;
        cluster.network().heal();
    } else {
        cluster.network().heal();
        eventually(async || ada.read().await.err().filter(|reason| reason == REFUSED)).await;
    }
    assert_never_served(&ada).await;
}

/// Asks until both requests are refused by the rules. None may pass until then.
async fn assert_never_served(ada: &Ada) {
    eventually(async || {
        let reasons = [ada.read().await, ada.write().await].map(Result::unwrap_err);
        (reasons == [REFUSED; 2]).then_some(())
    })
    .await;
}

/// Makes `ada` an administrator, and has her ask broker 3 for the same when it has missed `taking`.
async fn promote_after_missing(cluster: &Cluster, taking: UserAction) -> Reason {
    let (admin, ada) = (admin_at(cluster, 1).await, Ada::at(cluster, 3));
    let alter = async |action: &UserAction, brokers: usize| {
        let is_done = |outcome: &Outcome| outcome.in_force_on.len() == brokers;
        let altering = async || admin.alter_user("ada", action.clone()).await.ok();
        eventually(async || altering().await.filter(is_done)).await;
    };
    alter(&password("old"), 3).await;
    alter(&UserAction::SetAdmin(true), 3).await;
    ada.0.principal().await.unwrap();
    cluster.network().isolate(3);
    alter(&taking, 2).await;

    let promoting = async || {
        let mut request = ada.0.request::<v1::AlterUserRequest>();
        request.get_mut().name = "ada".to_owned();
        request.get_mut().action = Some(Action::SetAdmin(true));
        let mut service = AccessServiceClient::new(ada.0.0.clone());
        ApiError::from(service.alter_user(request).await.unwrap_err())
    };
    let healing = async {
        // The answer to a later call on its connection shows that the change has arrived.
        ada.0.principal().await.unwrap();
        cluster.network().heal();
    };
    let refused = eventually(async || Some(promoting().await).filter(|it| !it.is_retriable()));
    tokio::join!(biased; refused, healing).0.reason
}

fn start(max_rule_age_ms: u32) -> Cluster {
    let setup = Setup::new(env!("CARGO_BIN_EXE_broker-under-test"))
        .set("storage.journal_file_bytes", 1 << 20)
        .set("auth.methods", "\"plain\"")
        .set("auth.max_rule_age_ms", max_rule_age_ms);
    Cluster::started(&setup, 3).unwrap()
}

fn run(max_rule_age_ms: u32) {
    let cluster = start(max_rule_age_ms);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(revoke_without_the_leader(&cluster, max_rule_age_ms > 0));
}

#[test]
fn a_broker_that_is_cut_off_is_named_acknowledges_nothing_and_catches_up() {
    run(0);
}

#[test]
fn with_a_limit_on_the_age_of_rules_it_serves_no_reads_until_it_has_caught_up() {
    run(4000);
}

#[test]
fn a_broker_that_has_missed_a_revocation_lets_nobody_undo_it() {
    let (cluster, runtime) = (start(0), tokio::runtime::Runtime::new().unwrap());
    for (taking, reason) in [
        (
            UserAction::SetAdmin(false),
            Reason::ClusterAuthorizationFailed,
        ),
        (password("new"), Reason::AuthenticationFailed),
    ] {
        let refusal = runtime.block_on(promote_after_missing(&cluster, taking));
        assert_eq!(refusal, reason);
    }
}
