//! Describing and changing users, access rules and quotas.

mod audit;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_access::{
    Actor, Change, Delta, Effect, Explanation, Login, Outcome, Policy, Quota, QuotaEntity, Rule,
    RuleFilter, User, UserAction, Verifier,
};
use highwater_cluster::api_error;
use highwater_cluster::peer::{Peers, describe};
use highwater_cluster::{ControllerClient, unexpected};
use highwater_config::{AuthMethod, Config};
use highwater_consensus::Clock;
use highwater_controller::{Command, Response};
use highwater_net::access::{Authorizer, Caller, Permission, Resource};
use highwater_net::audit::{Audit, Event};
use highwater_proto::task::join_all;
use highwater_proto::{ApiError, BrokerId, Reason, boxed};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::confirmation::{await_newest, stored_password};

/// The longest wait before a failed confirmation of the rules is tried again.
const RETRY_CONFIRMATION: Duration = Duration::from_millis(500);
/// How long a broker that has just applied a change may take to say whether it enforces rules.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
const NO_GROUPS: &str = "nobody is in a group on this broker, because that takes `token` in \
     auth.methods and a claim in auth.token.groups_claim";
const NO_ADMINISTRATOR: &str = "this leaves the cluster without an administrator: to get one, run \
     `highwater user create NAME --admin --local DATA_DIR` on a broker's machine";

/// The user with this name, or without one all users.
fn named<'a>(policy: &'a Policy, name: Option<&'a str>) -> impl Iterator<Item = &'a User> {
    let is_named = move |user: &&User| name.is_none_or(|name| user.name == name);
    policy.users().filter(is_named)
}

/// The administration of users, access rules and quotas.
#[derive(Clone)]
pub struct AccessControl {
    pub config: Arc<Config>,
    pub controller: ControllerClient,
    pub peers: Peers,
    pub authorizer: Arc<Authorizer>,
    pub audit: Audit,
    pub clock: Clock,
}

impl AccessControl {
    /// One user or all, without their keys and without expired passwords.
    #[boxed]
    pub async fn users(&self, caller: &Caller, name: Option<&str>) -> Result<Vec<User>, ApiError> {
        let policy = self.read(caller, Permission::Describe, name).await?;
        let now_ms = self.clock.now_ms();
        Ok(named(&policy, name)
            .map(|user| user.redacted(now_ms))
            .collect())
    }

    /// The same with all verifiers and keys, for a copy in another cluster. Passwords can be
    /// guessed from them, so only administrators get them, whatever rules and modes allow.
    #[boxed]
    pub async fn users_with_keys(
        &self,
        caller: &Caller,
        name: Option<&str>,
    ) -> Result<Vec<User>, ApiError> {
        let policy = self.read(caller, Permission::Alter, None).await?;
        if !self.authorizer.is_admin(caller.login()) {
            return Err(ApiError::new(
                Reason::ClusterAuthorizationFailed,
                "only an administrator may read the keys of passwords: log in as one",
            ));
        }
        let audit = caller.change("keys_read", |event| event.with_some("user", name));
        audit.routine().end(None);
        Ok(named(&policy, name).cloned().collect())
    }

    /// The rules that a filter selects.
    #[boxed]
    pub async fn rules(&self, caller: &Caller, filter: &RuleFilter) -> Result<Vec<Rule>, ApiError> {
        let about = filter
            .principal
            .as_ref()
            .and_then(|principal| principal.user_name());
        let policy = self.read(caller, Permission::Describe, about).await?;
        Ok(policy.rules().select(filter).cloned().collect())
    }

    /// All quotas, or those that name `user` or the default user.
    #[boxed]
    pub async fn quotas(
        &self,
        caller: &Caller,
        user: Option<&str>,
    ) -> Result<Vec<Quota>, ApiError> {
        let policy = self.read(caller, Permission::DescribeConfigs, user).await?;
        let is_wanted = |quota: &Quota| {
            user.is_none()
                || [user, Some(QuotaEntity::DEFAULT)].contains(&quota.entity.user.as_deref())
        };
        Ok(policy.quotas().iter().filter(is_wanted).collect())
    }

    /// Whether `subject` may do something, and why. A caller that asks about itself is judged by
    /// its own login.
    #[boxed]
    pub async fn explain<'a>(
        &'a self,
        caller: &Caller,
        mut subject: Login,
        permission: Permission,
        resource: Resource<'a>,
    ) -> Result<Explanation, ApiError> {
        let own = caller.login();
        let is_own = subject.principal == own.principal && subject.groups.is_empty();
        if is_own {
            subject = Login {
                address: subject.address.or(own.address),
                ..own.clone()
            };
        }
        self.read(
            caller,
            Permission::Describe,
            is_own.then(|| own.principal.name()),
        )
        .await?;
        Ok(self.authorizer.explain(&subject, permission, resource))
    }

    /// Makes a change, and waits until the brokers that are up apply it. The cluster's newest
    /// policy decides, or a broker that is behind would let a user undo its own revocation.
    ///
    /// # Errors
    /// The caller lacks permission, the change is invalid, or the controller fails.
    #[boxed]
    pub async fn alter(
        &self,
        caller: &Caller,
        change: Change,
        validate_only: bool,
    ) -> Result<Outcome, ApiError> {
        // A refusal needs no controller.
        let needed = self.needed(caller, &change);
        if let Some(lacking) = needed.filter(|it| !caller.can(*it, Resource::Cluster)) {
            caller.may(lacking, Resource::Cluster)?;
        }
        let newest = self.confirm_login(caller).await?;
        self.alter_confirmed(caller, &newest, change, validate_only)
            .await
    }

    /// Waits until this broker has the cluster's newest policy, and returns that.
    ///
    /// # Errors
    /// `SESSION_EXPIRED` if that ends the caller's password, and those of the controller.
    #[boxed]
    pub async fn confirm_login(&self, caller: &Caller) -> Result<Arc<Policy>, ApiError> {
        await_newest(&self.controller, caller).await
    }

    /// As [`alter`](Self::alter), for each change of a request, with the policy from
    /// [`confirm_login`](Self::confirm_login). One of them may replace the caller's own password.
    #[boxed]
    pub async fn alter_confirmed(
        &self,
        caller: &Caller,
        newest: &Policy,
        change: Change,
        validate_only: bool,
    ) -> Result<Outcome, ApiError> {
        // The caller is judged after the wait. Asking for a right that it has then changes nothing,
        // and so cannot undo a revocation that is under way.
        if let Some(permission) = self.needed(caller, &change) {
            caller.may(permission, Resource::Cluster)?;
        }
        let login = caller.login();
        let by = Actor {
            principal: login.principal.to_string(),
            address: login.address.map(|ip| ip.to_string()).unwrap_or_default(),
            at_ms: self.clock.now_ms(),
        };
        let planned = self.plan(newest, &change)?;
        // Nor may a change of itself overwrite one that comes first, such as a password's reset.
        let expected_user = match &change {
            Change::User(name, _) if name == login.principal.name() => newest.fingerprint_of(name),
            _ => Vec::new(),
        };
        self.check_deletion(&planned)?;
        let mut warnings = self.warnings(&change);
        if self.removes_last_administrator(&planned) {
            warnings.push(NO_ADMINISTRATOR.to_owned());
        }
        let mut outcome = Outcome {
            warnings,
            ..Outcome::default()
        };
        if self.names_memberless_group(&change) {
            outcome.add_caveat(NO_GROUPS);
        }
        let needs_enforcement = !matches!(change, Change::Quota(_));
        if validate_only {
            (outcome.removed_rules, outcome.added_rules) =
                (planned.removed_rules, planned.added_rules);
            return Ok(outcome);
        }
        if !planned.is_empty() {
            // In a task, so that a client cannot avoid the audit by hanging up.
            let (this, caller) = (self.clone(), caller.clone());
            let storing = tokio::spawn(async move {
                let stored = this.store(&change, by, expected_user).await;
                audit::record(&this.audit, &caller, &change, &stored);
                stored
            });
            (outcome.removed_rules, outcome.added_rules) =
                storing.await.map_err(|_| api_error::shutting_down())??;
        }
        for (broker, has_applied) in self.controller.propagate(caller.deadline()).await {
            match has_applied {
                true => outcome.in_force_on.push(broker.0),
                false => outcome.pending_on.push(broker.0),
            }
        }
        // A broker that enforces nothing has warned of itself.
        if needs_enforcement && self.config.auth.requires_login() {
            let asking = outcome.in_force_on.iter();
            let asking = asking.map(|id| self.caveat_about(BrokerId(*id), caller.deadline()));
            let caveats = join_all(asking).await;
            for why in caveats.into_iter().flatten() {
                outcome.add_caveat(&why);
            }
        }
        Ok(outcome)
    }

    /// Why another broker may serve what users and rules forbid. Waits for at most half the time to
    /// `deadline`.
    async fn caveat_about(&self, broker: BrokerId, deadline: Option<Instant>) -> Option<String> {
        if broker == self.peers.me().broker {
            return None;
        }
        let timeout = deadline.map_or(ANSWER_TIMEOUT, |end| {
            ANSWER_TIMEOUT.min((end - Instant::now()) / 2)
        });
        let why = match describe(&self.peers, broker, timeout).await {
            Ok(Some(other)) if other.client_auth.is_empty() => {
                "enforces nothing, because its auth.methods is empty"
            }
            Ok(Some(other)) if other.client_auth.ends_with("auth.enforce = false") => {
                "enforces nothing, because its auth.enforce is false"
            }
            Ok(Some(_)) => return None,
            Ok(None) | Err(_) => "did not say whether it enforces ACLs; try again",
        };
        Some(format!("broker {} {why}", broker.0))
    }

    /// Creates an administrator, unless the cluster has ever had a user.
    #[boxed]
    pub async fn create_first_admin(
        &self,
        name: &str,
        verifiers: Vec<Verifier>,
    ) -> Result<(), ApiError> {
        let create = UserAction::Create {
            is_admin: true,
            verifiers,
            only_if_first: true,
        };
        let change = Change::User(name.to_owned(), create);
        let newest = self.controller.newest_image(None).await?;
        if !self.plan(newest.policy(), &change)?.is_empty() {
            let by = Actor {
                at_ms: self.clock.now_ms(),
                ..Actor::default()
            };
            self.store(&change, by, Vec::new()).await?;
            self.audit
                .record(Event::new("first_admin").with("user", name));
        }
        Ok(())
    }

    /// Confirms this broker's rules with the controller as often as `auth.max_rule_age_ms` needs.
    pub async fn confirm_rules(self, stop: CancellationToken) {
        let max_age = Duration::from_millis(self.config.auth.max_rule_age_ms.into());
        if max_age.is_zero() || !self.authorizer.is_enforcing() {
            return;
        }
        let controller = self
            .controller
            .with_timeout(max_age.min(self.config.requests.timeout()));
        let confirming = async {
            loop {
                let (asked_at, mut pause) = (Instant::now(), max_age / 3);
                match controller.read_barrier().await {
                    Ok(_) => self.authorizer.trust_rules_until(asked_at + max_age),
                    Err(_) => pause = pause.min(RETRY_CONFIRMATION),
                }
                tokio::time::sleep_until(asked_at + pause).await;
            }
        };
        stop.run_until_cancelled(confirming).await;
    }

    /// The policy, for a caller that has `permission` on the cluster or is the user it asks about.
    async fn read(
        &self,
        caller: &Caller,
        permission: Permission,
        about: Option<&str>,
    ) -> Result<Arc<Policy>, ApiError> {
        if about != Some(caller.login().principal.name()) {
            caller.may(permission, Resource::Cluster)?;
        }
        self.controller.catch_up().await;
        Ok(self.authorizer.policy())
    }

    /// The permission on the cluster that a change takes.
    fn needed(&self, caller: &Caller, change: &Change) -> Option<Permission> {
        match change {
            Change::User(name, UserAction::SetPassword { .. })
                if self.knows_password(caller, name) =>
            {
                None
            }
            Change::User(..) | Change::Rules(_) => Some(Permission::Alter),
            Change::Quota(_) => Some(Permission::AlterConfigs),
        }
    }

    /// Whether a caller has surely shown the current password of this user. A token, a certificate
    /// or a password that is being rotated out must not be traded for one that lasts.
    fn knows_password(&self, caller: &Caller, name: &str) -> bool {
        let (policy, now_ms) = (self.authorizer.policy(), self.clock.now_ms());
        let is_rotating = |one: &Verifier| one.valid_until_ms.is_some_and(|end| now_ms < end);
        let is_settled =
            |user: &Arc<User>| !user.is_blocked && !user.verifiers.iter().any(is_rotating);
        name == caller.login().principal.name()
            && stored_password(caller, &policy).is_some_and(|one| one.valid_until_ms.is_none())
            && policy.user(name).is_some_and(is_settled)
    }

    /// Plans a change.
    fn plan(&self, newest: &Policy, change: &Change) -> Result<Delta, ApiError> {
        Ok(newest.plan(change, self.clock.now_ms(), &[])?)
    }

    async fn store(
        &self,
        change: &Change,
        by: Actor,
        expected_user: Vec<u8>,
    ) -> Result<ChangedRules, ApiError> {
        let command = Command::AlterPolicy {
            change: Box::new(change.clone()),
            by,
            mask_key: Bytes::copy_from_slice(&rand::random::<[u8; 32]>()),
            expected_user: expected_user.into(),
        };
        match self.controller.ask(command).await? {
            Response::PolicyAltered {
                removed_rules,
                added_rules,
            } => Ok((removed_rules, added_rules)),
            _ => Err(unexpected()),
        }
    }

    /// Refuses to delete a user who could still log in, and would then have more rights.
    fn check_deletion(&self, planned: &Delta) -> Result<(), ApiError> {
        let policy = self.authorizer.policy();
        let lifts_denials = planned
            .removed_rules
            .iter()
            .any(|rule| rule.effect == Effect::Deny);
        let mut deleted = planned
            .removed_users
            .iter()
            .filter_map(|name| policy.user(name));
        if self.admits_unstored_users() && deleted.any(|user| user.is_blocked || lifts_denials) {
            return Err(ApiError::new(
                Reason::PolicyViolation,
                "deleting the user would lift its block or its deny ACLs for certificates and \
                 tokens with its name: keep it, or unblock it and revoke those ACLs first",
            ));
        }
        Ok(())
    }

    fn removes_last_administrator(&self, planned: &Delta) -> bool {
        let (policy, auth) = (self.authorizer.policy(), &self.config.auth);
        let administers = |user: &User| user.is_admin && !user.is_blocked;
        let is_changed = |user: &User| {
            planned.removed_users.contains(&user.name)
                || planned.users.iter().any(|new| new.name == user.name)
        };
        let mut before = policy.users().filter(|user| administers(user)).peekable();
        auth.is_on()
            && auth.super_users().next().is_none()
            && before.peek().is_some()
            && before.all(is_changed)
            && !planned.users.iter().any(administers)
    }

    fn admits_unstored_users(&self) -> bool {
        self.config.auth.has(AuthMethod::Certificate) || self.config.auth.has(AuthMethod::Token)
    }

    /// Whether a change adds a rule for a group, while no login here can have groups.
    fn names_memberless_group(&self, change: &Change) -> bool {
        let (auth, Change::Rules(rules)) = (&self.config.auth, change) else {
            return false;
        };
        let has_groups = auth.has(AuthMethod::Token) && !auth.token.groups_claim.is_empty();
        let is_for_group = |rule: &Rule| rule.principal.user_name().is_none();
        auth.is_on() && !has_groups && rules.add.iter().any(is_for_group)
    }

    fn warnings(&self, change: &Change) -> Vec<String> {
        let auth = &self.config.auth;
        let warning = match change {
            Change::Quota(_) => None,
            _ if !auth.is_on() => {
                Some("auth.methods is empty on this broker, so users and ACLs have no effect yet")
            }
            Change::Rules(_) | Change::User(_, UserAction::SetBlocked(true)) if !auth.enforce => {
                Some("auth.enforce is false on this broker, so refusals are only reported")
            }
            Change::User(_, UserAction::Create { .. } | UserAction::SetAdmin(true))
                if auth.methods().len() > 1 && self.admits_unstored_users() =>
            {
                Some("a certificate or token with this name logs in as this user too")
            }
            Change::User(_, UserAction::Delete) if self.admits_unstored_users() => Some(
                "a certificate or token with this name can still log in: block it to stop that",
            ),
            _ => None,
        };
        warning.into_iter().map(str::to_owned).collect()
    }
}

/// The rules that a change removed, and those that it added.
type ChangedRules = (Vec<Rule>, Vec<Rule>);
