//! Tokens, and keeping the issuer's keys up to date.

use std::sync::Arc;
use std::time::Duration;

use highwater_access::Principal;
use highwater_auth::Secret;
use highwater_auth::jwt::Error::{Expired, Signature, UnknownKey};
use highwater_auth::jwt::{self, Claims, KeySet, Refusal};
use highwater_config::TokenConfig;
use highwater_consensus::Clock;
use highwater_proto::{FindingReason, Reason, SortIndirect as _};
use prometheus::IntGauge;
use tokio::sync::{Notify, watch};
use tracing::warn;

use super::failures::Failure;
use super::key_source;
use super::origin::Origin;
use super::sessions::Identity;
use crate::health::{Health, HealthFinding, HealthState, finding};
use crate::tls::Age;

const REFRESH_MS: u64 = 5 * 60_000;
/// The minimum time between two fetches, whatever their result. Otherwise any client could flood
/// the issuer by sending tokens with unknown keys.
const PAUSE_MS: u64 = 10_000;
/// Keys that cannot be fetched again are used for this long.
const MAX_AGE_MS: u64 = 24 * 3_600_000;
const TICK: Duration = Duration::from_secs(1);

/// Checks tokens.
pub(super) struct Tokens {
    config: TokenConfig,
    policy: jwt::Policy,
    clock: Clock,
    keys: watch::Sender<Keys>,
    /// A login waits for a fetch.
    wanted: Notify,
}

/// The outcome of the fetches so far. Times are monotonic.
#[derive(Clone, Default)]
struct Keys {
    set: Option<Arc<KeySet>>,
    fetched_ms: u64,
    tried_ms: Option<u64>,
    /// Why the last fetch failed.
    problem: Option<String>,
}

impl Tokens {
    pub(super) fn new(config: &TokenConfig, clock: Clock) -> Self {
        Self {
            policy: config.policy(),
            config: config.clone(),
            clock,
            keys: watch::Sender::default(),
            wanted: Notify::new(),
        }
    }

    pub(super) async fn check(&self, origin: &Origin, token: &Secret) -> Result<Identity, Failure> {
        let mut fetches = self.keys.subscribe();
        let may_fetch = fetches
            .borrow_and_update()
            .has_waited(PAUSE_MS, self.now_ms());
        let (mut outcome, mut has_fresh_keys) = (self.verify(origin, token), false);
        let error = outcome
            .as_ref()
            .map(|outcome| outcome.as_ref().map_err(|refusal| &refusal.error));
        if may_fetch && matches!(error, None | Some(Err(UnknownKey | Signature))) {
            self.wanted.notify_one();
            has_fresh_keys = fetches.changed().await.is_ok() && fetches.borrow().problem.is_none();
            outcome = self.verify(origin, token);
        }
        let outcome = outcome.ok_or_else(|| {
            let message = "the broker cannot read the keys of the token's issuer, and its log says \
                why: try again later";
            Failure::temporary("no_keys", Reason::BrokerNotAvailable, message)
        })?;
        let mut claims = outcome.map_err(|Refusal { error, user }| {
            let check = Some(error.check().to_owned());
            let failure = match error {
                // The issuer may have rotated its keys, and clients give up after a refusal.
                UnknownKey if !has_fresh_keys => {
                    let message = "the broker does not know the token's key yet: try again in 10 s";
                    Failure::temporary("no_keys", Reason::BrokerNotAvailable, message)
                }
                Expired(_) => Failure::new("expired", error),
                _ => Failure::new("invalid_token", error),
            };
            Failure {
                check,
                user,
                ..failure
            }
        })?;
        claims.groups.sort_indirect();
        // No rule can name a group with an invalid name, so leaving it out changes nothing.
        let groups = claims
            .groups
            .iter()
            .filter_map(|name| Principal::group(name).ok());
        Ok(Identity {
            groups: groups.collect(),
            expiry_ms: claims.valid_until_ms,
            needs_certificate: claims.is_bound,
            ..Identity::user(&claims.user)?
        })
    }

    /// `None` without usable keys.
    fn verify(&self, origin: &Origin, token: &Secret) -> Option<Result<Claims, Refusal>> {
        let keys = self.keys.borrow().usable(self.now_ms())?;
        let certificate = origin.certificate.as_deref();
        Some(
            self.policy
                .verify(token, certificate, &keys, self.clock.now_ms()),
        )
    }

    /// Fetches the keys whenever that is due, until it is dropped.
    pub(super) async fn refresh(&self, health: &Health, age_seconds: &IntGauge) {
        let mut is_wanted = false;
        loop {
            let mut keys = self.keys.borrow().clone();
            let wait_ms = if is_wanted || keys.problem.is_some() {
                PAUSE_MS
            } else {
                REFRESH_MS
            };
            if keys.has_waited(wait_ms, self.now_ms()) {
                let fetched = key_source::fetch(&self.config).await;
                keys.update(fetched, self.now_ms());
                self.keys.send_replace(keys.clone());
            }
            health.set_token_keys(keys.finding(self.now_ms()));
            age_seconds.set((keys.age_ms(self.now_ms()) / 1000).cast_signed());
            is_wanted = tokio::time::timeout(TICK, self.wanted.notified())
                .await
                .is_ok();
        }
    }

    fn now_ms(&self) -> u64 {
        self.clock.read().steady_ms
    }
}

impl Keys {
    fn has_waited(&self, wait_ms: u64, now_ms: u64) -> bool {
        self.tried_ms
            .is_none_or(|tried_ms| now_ms >= tried_ms + wait_ms)
    }

    fn age_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.fetched_ms)
    }

    fn usable(&self, now_ms: u64) -> Option<Arc<KeySet>> {
        self.set
            .clone()
            .filter(|_| self.age_ms(now_ms) < MAX_AGE_MS)
    }

    fn update(&mut self, fetched: anyhow::Result<KeySet>, now_ms: u64) {
        let problem = fetched.as_ref().err().map(|error| format!("{error:#}"));
        if problem.is_some() && problem != self.problem {
            warn!(
                problem,
                "cannot read auth.token.keys; trying again every 10 s"
            );
        }
        (self.problem, self.tried_ms) = (problem, Some(now_ms));
        if let Ok(set) = fetched {
            (self.set, self.fetched_ms) = (Some(Arc::new(set)), now_ms);
        }
    }

    fn finding(&self, now_ms: u64) -> Option<HealthFinding> {
        let Some(problem) = &self.problem else {
            let problem = self.set.as_ref()?.check_usable().err()?;
            let message =
                format!("auth.token.keys was read, and {problem}. All tokens are refused");
            return Some(finding(
                HealthState::Critical,
                FindingReason::TokenKeysOld,
                message,
            ));
        };
        let (state, effect) = if self
            .usable(now_ms)
            .is_some_and(|set| set.check_usable().is_ok())
        {
            let left = Age(Duration::from_millis(MAX_AGE_MS - self.age_ms(now_ms)));
            (
                HealthState::Warning,
                format!("The known keys are used for another {left}"),
            )
        } else {
            (HealthState::Critical, "All tokens are refused".to_owned())
        };
        let message = format!("cannot read auth.token.keys: {problem}. {effect}");
        Some(finding(state, FindingReason::TokenKeysOld, message))
    }
}
