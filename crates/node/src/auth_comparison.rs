//! Reports brokers that authenticate clients differently from this one: a cluster is only as closed
//! as its most open broker.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::peer::{Peers, describe};
use highwater_config::{AuthConfig, AuthMethod};
use highwater_net::health::{Health, HealthState, finding};
use highwater_proto::task::join_all;
use highwater_proto::{CollectTree as _, FindingReason};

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

/// The settings by which the same client could be another user at another broker.
pub(super) fn identity_settings(auth: &AuthConfig) -> Vec<String> {
    let super_users: BTreeSet<_> = auth.super_users().collect_tree();
    let (super_users, token) = (Vec::from_iter(super_users).join(";"), &auth.token);
    let mut settings = vec![("super_users", &super_users)];
    if auth.has(AuthMethod::Certificate) {
        settings.push(("certificate_name", &auth.certificate_name));
    }
    if auth.has(AuthMethod::Token) {
        settings.extend([
            ("token.issuer", &token.issuer),
            ("token.audience", &token.audience),
            ("token.required_type", &token.required_type),
            ("token.required_scopes", &token.required_scopes),
            ("token.user_claim", &token.user_claim),
            ("token.groups_claim", &token.groups_claim),
        ]);
    }
    Vec::from_iter(
        settings
            .iter()
            .map(|(key, it)| format!("auth.{key} = {it}")),
    )
}

/// The key of a setting that both brokers tell, with different values. The values stay out of the
/// finding, which `/readyz` shows without a login.
fn different_key<'a>(own: &'a [String], theirs: &[String]) -> Option<&'a str> {
    let theirs = Vec::from_iter(theirs.iter().filter_map(|it| it.split_once(" = ")));
    let mut own = own.iter().filter_map(|it| it.split_once(" = "));
    let different = own.find(|own| theirs.iter().any(|it| it.0 == own.0 && it.1 != own.1));
    different.map(|(key, _)| key)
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
        let settings = &peers.me().identity_settings;
        let mut others = answers.iter().flatten().flatten();
        let different = others.find_map(|other| {
            let both = match other.client_auth.as_str() {
                "" => (own.clone(), "no auth.methods"),
                theirs if theirs != own => (own.clone(), theirs),
                _ => {
                    let key = different_key(settings, &other.identity_settings)?;
                    (format!("one value of {key}"), "another")
                }
            };
            Some((other, both))
        });
        health.set_auth_differs(different.map(|(other, (own, theirs))| {
            let message = format!(
                "this broker has {own}, and broker {} has {theirs}: give all brokers the same \
                 settings",
                other.broker_id
            );
            finding(HealthState::Warning, FindingReason::AuthDiffers, message)
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_differs_only_from_a_broker_that_tells_its_own() {
        let mut auth = AuthConfig::default();
        auth.methods.push_str("token");
        let without = identity_settings(&auth);
        auth.token.groups_claim = "groups".to_owned();
        let own = identity_settings(&auth);
        let found = [&without[..], &own, &[]].map(|theirs| different_key(&own, theirs));
        assert_eq!(found, [Some("auth.token.groups_claim"), None, None]);
    }
}
