//! Reports brokers that authenticate clients differently from this one: a cluster is only as closed
//! as its most open broker.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use highwater_cluster::peer::{Peers, describe};
use highwater_config::AuthConfig;
use highwater_net::health::{Health, HealthState, finding};
use highwater_proto::FindingReason;

use super::tasks;

const INTERVAL: Duration = Duration::from_secs(5);

/// The settings that brokers compare; empty without logins. Other brokers read from its end
/// whether this one enforces rules.
pub(super) fn summary(auth: &AuthConfig) -> String {
    if !auth.is_on() {
        return String::new();
    }
    let methods = Vec::from_iter(auth.methods().iter().map(|method| method.name())).join(",");
    format!(
        "auth.methods = \"{methods}\" with auth.enforce = {}",
        auth.enforce
    )
}

/// Keeps the finding up to date, until it is dropped. Only brokers with logins compare.
pub(super) async fn run(peers: Peers, health: Arc<Health>) {
    let own = &peers.me().client_auth;
    if own.is_empty() {
        return;
    }
    let mut moments = tasks::every(INTERVAL);
    loop {
        moments.tick().await;
        let live = Arc::clone(&peers.liveness().borrow());
        let others = Vec::from_iter(live.iter().filter(|broker| **broker != peers.me().broker));
        let answers = join_all(others.into_iter().map(|id| describe(&peers, *id, INTERVAL))).await;
        let different = answers
            .into_iter()
            .flatten()
            .flatten()
            .find(|other| other.client_auth != *own);
        health.set_auth_differs(different.map(|other| {
            let theirs = if other.client_auth.is_empty() {
                "no auth.methods"
            } else {
                &other.client_auth
            };
            let message = format!(
                "this broker has {own}, and broker {} has {theirs}: give all brokers the same \
                 settings",
                other.broker_id
            );
            finding(HealthState::Warning, FindingReason::AuthDiffers, message)
        }));
    }
}
