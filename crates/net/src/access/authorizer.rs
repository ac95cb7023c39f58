//! The policy as this broker applies it: with its settings, its audit log and its metrics.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use highwater_access::{
    Decision, Explanation, Login, Policy, Principal, ResourceType, Scope, Verdict,
};
use highwater_config::Config;
use highwater_consensus::Clock;
use highwater_controller::ClusterView;
use highwater_proto::{ApiError, Reason};
use tokio::time::Instant;

use super::quotas::Usage;
use super::{Permission, Resource};
use crate::audit::{Audit, Event};
use crate::metrics::{Metrics, UserCounters};

/// How often old rules are asked whether a login is still an administrator's.
const DEMOTION_INTERVAL: Duration = Duration::from_millis(200);

/// Decides for all callers of a broker.
#[derive(Debug)]
pub struct Authorizer {
    pub(super) cluster: Arc<ClusterView>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) usage: Usage,
    pub(super) started: Instant,
    pub(super) audit: Audit,
    clock: Clock,
    mode: Mode,
    super_users: Vec<Principal>,
    /// Milliseconds from `started` until which the rules count as recent, if their age is limited.
    recent_until_ms: Option<AtomicU64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// Without `auth.methods`, every request is allowed.
    Open,
    /// `auth.enforce = false`: refusals are only reported.
    Reporting,
    Enforcing,
}

impl Authorizer {
    pub fn new(
        config: &Config,
        cluster: Arc<ClusterView>,
        audit: Audit,
        metrics: Arc<Metrics>,
        clock: Clock,
    ) -> Self {
        let auth = &config.auth;
        let mode = match (auth.is_on(), auth.enforce) {
            (false, _) => Mode::Open,
            (true, false) => Mode::Reporting,
            (true, true) => Mode::Enforcing,
        };
        let limits_age = mode == Mode::Enforcing && auth.max_rule_age_ms > 0;
        Self {
            cluster,
            metrics,
            usage: Usage::default(),
            started: Instant::now(),
            audit,
            clock,
            mode,
            super_users: auth.super_users().flat_map(str::parse).collect(),
            recent_until_ms: limits_age.then(AtomicU64::default),
        }
    }

    /// The newest users, rules and quotas that this broker knows.
    pub fn policy(&self) -> Arc<Policy> {
        self.cluster.with_policy(Arc::clone)
    }

    /// The time by which passwords end, in milliseconds since the Unix epoch.
    pub fn now_ms(&self) -> i64 {
        self.clock.now_ms()
    }

    /// Whether any quota is set.
    pub fn has_quotas(&self) -> bool {
        self.cluster
            .with_policy(|policy| !policy.quotas().is_empty())
    }

    /// Whether a login is exempt from all rules.
    pub fn is_admin(&self, login: &Login) -> bool {
        self.policy().standing(&self.super_users, login) == Some(Verdict::Administrator)
    }

    /// Whether what the rules do not allow is refused.
    pub fn is_enforcing(&self) -> bool {
        self.mode == Mode::Enforcing
    }

    /// What the rules say, whether or not they are enforced.
    pub fn explain(
        &self,
        login: &Login,
        permission: Permission,
        resource: Resource<'_>,
    ) -> Explanation {
        Explanation {
            is_enforced: self.is_enforcing(),
            ..self
                .policy()
                .explain(&self.super_users, login, permission, resource)
        }
    }

    /// Lets the rules count as recent until `end`, because the controller has confirmed them.
    pub fn trust_rules_until(&self, end: Instant) {
        if let Some(until_ms) = &self.recent_until_ms {
            let end_ms = (end - self.started).as_millis().try_into();
            until_ms.store(end_ms.unwrap_or(u64::MAX), Ordering::Relaxed);
        }
    }

    /// Fails while the rules are older than `auth.max_rule_age_ms`.
    pub fn check_rule_age(&self) -> Result<(), ApiError> {
        let until_ms = self
            .recent_until_ms
            .as_ref()
            .map(|ms| ms.load(Ordering::Relaxed));
        if until_ms.is_none_or(|ms| self.started.elapsed() < Duration::from_millis(ms)) {
            return Ok(());
        }
        Err(ApiError::new(
            Reason::BrokerNotAvailable,
            "this broker serves only administrators, because the controller has not confirmed its \
             ACLs within auth.max_rule_age_ms: try again when it reaches the controller",
        ))
    }

    /// The same unless the login is an administrator's.
    pub fn check_rule_age_for(&self, login: &Login) -> Result<(), ApiError> {
        match self.check_rule_age() {
            Err(error) if !self.is_admin(login) => Err(error),
            _ => Ok(()),
        }
    }

    /// Waits until [`check_rule_age_for`](Self::check_rule_age_for) fails, and returns its error.
    pub async fn rules_too_old_for(&self, login: &Login) -> ApiError {
        let Some(until_ms) = &self.recent_until_ms else {
            return std::future::pending().await;
        };
        loop {
            if let Err(error) = self.check_rule_age_for(login) {
                return error;
            }
            let until = Duration::from_millis(until_ms.load(Ordering::Relaxed));
            let left = until.checked_sub(self.started.elapsed());
            tokio::time::sleep(left.unwrap_or(DEMOTION_INTERVAL)).await;
        }
    }

    /// Whether the rules allow the operation. Does not count or audit.
    pub(super) fn allows(
        &self,
        login: &Login,
        permission: Permission,
        resource: Resource<'_>,
    ) -> bool {
        self.cluster.with_policy(|policy| {
            let decision = policy.decide(&self.super_users, login, permission, resource);
            decision.verdict.allows()
        })
    }

    /// Whether a right on the cluster allows creating or deleting this topic.
    pub(super) fn allows_through_cluster(
        &self,
        login: &Login,
        permission: Permission,
        topic: &str,
    ) -> bool {
        self.cluster.with_policy(|policy| {
            let topic = Resource::Topic(topic);
            let wide = policy.allowed_through_cluster(&self.super_users, login, permission, topic);
            wide.is_some()
        })
    }

    /// The topics for which the rules give a login a permission; `None` for an administrator.
    pub(super) fn topics(&self, login: &Login, permission: Permission) -> Option<Scope> {
        let policy = self.policy();
        match policy.standing(&self.super_users, login) {
            Some(verdict) => (!verdict.allows()).then(Scope::default),
            None => Some(policy.rules().scope(login, permission, ResourceType::Topic)),
        }
    }

    /// Counts something for a login's user, if this broker has logins.
    pub(super) fn count(&self, login: &Login, count: impl FnOnce(&UserCounters)) {
        if self.mode != Mode::Open {
            self.metrics.users.count(&login.principal, count);
        }
    }

    /// Decides, counts and audits. `event` begins an audit event about the caller.
    pub(super) fn check(
        &self,
        login: &Login,
        permission: Permission,
        resource: Resource<'_>,
        event: impl Fn(&'static str) -> Event,
    ) -> Result<(), ApiError> {
        if self.mode == Mode::Open {
            return Ok(());
        }
        self.cluster.with_policy(|policy| {
            let Decision { verdict, rule } =
                policy.decide(&self.super_users, login, permission, resource);
            if verdict != Verdict::Administrator {
                self.check_rule_age()?;
            }
            let record = |name| {
                let event = event(name)
                    .with("operation", permission)
                    .with("resource", resource);
                self.audit
                    .record_repeated(event.with("verdict", verdict).with_some("rule", rule));
            };
            if verdict.allows() {
                if self.audit.records_allowed() {
                    record("allowed");
                }
                return Ok(());
            }
            self.count(login, |user| user.refused.inc());
            if self.is_enforcing() || verdict == Verdict::Blocked {
                self.metrics.access.refused(resource.kind(), permission);
                record("refused");
                return Err(refusal(&login.principal, permission, resource));
            }
            self.metrics.access.would_refuse.inc();
            record("would_refuse");
            Ok(())
        })
    }
}

fn refusal(principal: &Principal, permission: Permission, resource: Resource<'_>) -> ApiError {
    let reason = match resource {
        Resource::Cluster => Reason::ClusterAuthorizationFailed,
        Resource::Topic(_) => Reason::TopicAuthorizationFailed,
        Resource::Group(_) => Reason::GroupAuthorizationFailed,
        Resource::TransactionalId(_) => Reason::TransactionalIdAuthorizationFailed,
    };
    let message = format!(
        "{principal} has no {permission} permission on {resource}: `highwater explain` shows why, \
         and an administrator can grant it"
    );
    ApiError::new(reason, message)
        .with("principal", principal)
        .with("operation", permission)
}
