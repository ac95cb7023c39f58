//! Changes of the policy in a cluster whose clients are busy.

use std::cell::Cell;

use futures::future::join_all;

use super::*;
use crate::kafka::replicas::start_brokers;

/// Clients of each kind on each broker; `HIGHWATER_REVOCATION_CLIENTS` sets another number.
const CLIENTS: usize = 2;

/// What the clients of `ada` have achieved, and whether they have lost their rights.
#[derive(Default)]
struct Load {
    acknowledged: Cell<usize>,
    pushed: Cell<usize>,
    fetched: Cell<usize>,
    is_revoked: Cell<bool>,
    /// The value of the record that is written after the revocation.
    secret: String,
}

impl Load {
    /// Repeats a request until one has begun after the revocation, which must fail.
    async fn repeat(&self, successes: &Cell<usize>, mut request: impl AsyncFnMut() -> bool) {
        eventually(async || {
            let (was_revoked, has_passed) = (self.is_revoked.get(), request().await);
            assert!(
                !(was_revoked && has_passed),
                "a request passed after the revocation"
            );
            successes.update(|count| count + usize::from(has_passed));
            was_revoked.then_some(())
        })
        .await;
    }

    /// Connects one client of each kind, and returns their work.
    async fn clients(&self, broker: &Broker) -> impl Future<Output = ()> {
        let mut stream = ProduceStream::to(broker).await;
        let mut pushes = subscribe(broker).await;
        let mut kafka = log_in(broker, "ada").await;
        let producing = self.repeat(&self.acknowledged, async move || {
            stream.append(batch(&[1])).await
        });
        let mut is_open = true;
        let fetching = self.repeat(&self.fetched, async move || {
            if !is_open {
                return false;
            }
            let header = kafka.send(12, fetch(0)).await;
            let frame = kafka.frame().await;
            is_open = frame.is_some();
            frame.is_some_and(|frame| {
                !fetched(header.decode_response(frame).unwrap().1)
                    .records
                    .0
                    .concat()
                    .is_empty()
            })
        });
        let subscribing = async move {
            while let Ok(Some(push)) = pushes.message().await {
                assert!(!format!("{push:?}").contains(&self.secret));
                self.pushed
                    .update(|count| count + usize::from(push.credit_used_bytes > 0));
            }
        };
        async {
            tokio::join!(producing, fetching, subscribing);
        }
    }
}

/// Runs `revoke` under load. Subscriptions must end without the record that is written after it.
async fn revoke_under_load(brokers: &[Broker], revoke: impl AsyncFn() -> v1::AlterAccessResponse) {
    let everywhere = |answer: v1::AlterAccessResponse| {
        (answer.in_force_on.len() == brokers.len()).then_some(answer.pending_on)
    };
    let rules = [Read, Write].map(|operation| allow("ada", operation, TOPIC));
    eventually(async || everywhere(set_rules(&brokers[0], &rules).await)).await;
    append_as_root(brokers, b"first").await;
    let count =
        std::env::var("HIGHWATER_REVOCATION_CLIENTS").map_or(CLIENTS, |n| n.parse().unwrap());
    let load = Load {
        secret: uuid::Uuid::new_v4().to_string(),
        ..Load::default()
    };
    let mut clients = Vec::new();
    for broker in brokers.iter().cycle().take(count * brokers.len()) {
        clients.push(load.clients(broker).await);
    }
    let revoking = async {
        let counts = [&load.acknowledged, &load.pushed, &load.fetched];
        eventually(async || counts.iter().all(|count| count.get() >= 10).then_some(())).await;
        let pending = eventually(async || everywhere(revoke().await)).await;
        load.is_revoked.set(true);
        assert_eq!(pending.len(), 3 - brokers.len());
        append_as_root(brokers, load.secret.as_bytes()).await;
    };
    tokio::join!(join_all(clients), revoking);
}

async fn append_as_root(brokers: &[Broker], value: &[u8]) {
    let batch = batch_of(value, &[1], Compression::None, None);
    let mut brokers = brokers.iter().cycle();
    eventually(async || {
        log_in(brokers.next()?, "root")
            .await
            .append(batch.clone())
            .await
            .ok()
    })
    .await;
}

async fn cluster(max_rule_age_ms: u32) -> Vec<Broker> {
    let brokers = start_brokers(3, |builder| {
        closed(builder).configure(|config| config.auth.max_rule_age_ms = max_rule_age_ms)
    })
    .await;
    populate(&brokers[0]).await;
    brokers
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_passes_once_a_revocation_has_returned() {
    let mut brokers = cluster(0).await;
    revoke_under_load(&brokers, async || set_rules(&brokers[1], &[]).await).await;
    // The founder leads the controller, so the others elect a new one.
    brokers.remove(0).shutdown().await;
    revoke_under_load(&brokers, async || set_rules(&brokers[1], &[]).await).await;
    let block = async || alter_user(&brokers[0], "ada", UserAction::SetBlocked(true)).await;
    revoke_under_load(&brokers, block).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_whose_rules_are_too_old_serves_only_administrators() {
    let mut brokers = cluster(1500).await;
    set_rules(&brokers[0], &[allow("ada", Read, TOPIC)]).await;
    let (mut ada, mut root) = (
        log_in(&brokers[0], "ada").await,
        log_in(&brokers[0], "root").await,
    );
    let code = async |kafka: &mut Connection| {
        let named = message!(MetadataRequestTopic {
            name: "t".to_owned()
        });
        kafka
            .ask(
                12,
                message!(MetadataRequest {
                    topics: vec![named]
                }),
            )
            .await
            .topics[0]
            .error_code
    };
    eventually(async || (code(&mut ada).await == ErrorCode::None).then_some(())).await;
    brokers.truncate(1);
    eventually(async || (code(&mut ada).await == ErrorCode::LeaderNotAvailable).then_some(()))
        .await;
    assert_eq!(code(&mut root).await, ErrorCode::None);
    let mut cluster = v1::cluster_service_client::ClusterServiceClient::new(local(&brokers[0]));
    let described = cluster
        .describe_cluster(v1::DescribeClusterRequest {})
        .await;
    assert!(format!("{described:?}").contains("RULES_OLD"));
}
