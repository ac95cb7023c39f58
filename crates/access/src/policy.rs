//! The users, rules and quotas of a cluster, and the decision that follows from them.

mod plan;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::named_enum::named_enum;
use crate::{
    Delta, Effect, Login, Mechanism, Operation, Principal, Quotas, Resource, Rule, RuleFilter,
    RuleSet, User,
};

named_enum! {
    /// The reason for a decision.
    Verdict as "verdict" {
        /// Allowed: no rule binds an administrator.
        Administrator = 1 "administrator",
        /// Allowed by a rule.
        Allowed = 2 "allowed",
        /// Refused by a rule.
        Denied = 3 "denied",
        /// Refused: no rule allows it.
        NoRule = 4 "no-rule",
        /// Refused: the user is blocked.
        Blocked = 5 "blocked",
    }
}

impl Verdict {
    /// Whether the operation is allowed.
    pub fn allows(self) -> bool {
        matches!(self, Self::Administrator | Self::Allowed)
    }
}

/// Whether a login may do something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decision<'a> {
    /// The answer and its reason.
    pub verdict: Verdict,
    /// The rule that decides, if one does.
    pub rule: Option<&'a Rule>,
}

/// A decision with its explanation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The answer and its reason.
    pub verdict: Verdict,
    /// The rule that decides, if one does.
    pub rule: Option<Rule>,
    /// If no rule allows it: a few rules that differ only in name, operation or host.
    pub closest: Vec<Rule>,
    /// Whether the broker that answers refuses what the rules do not allow.
    pub is_enforced: bool,
}

/// The users, rules and quotas of a cluster. Clones share the parts that do not change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    mask_key: Vec<u8>,
    users: Arc<BTreeMap<String, Arc<User>>>,
    rules: Arc<RuleSet>,
    quotas: Arc<Quotas>,
}

impl Policy {
    /// Decides whether a login may perform an operation. The order of precedence is: blocked user,
    /// administrator, deny rule, allow rule. What no rule allows is refused.
    pub fn decide(
        &self,
        super_users: &[Principal],
        login: &Login,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Decision<'_> {
        if let Some(verdict) = self.standing(super_users, login) {
            return Decision {
                verdict,
                rule: None,
            };
        }
        let rule = self.rules.deciding(login, operation, resource);
        let verdict = match rule.map(|rule| rule.effect) {
            Some(Effect::Allow) => Verdict::Allowed,
            Some(Effect::Deny) => Verdict::Denied,
            None => Verdict::NoRule,
        };
        Decision { verdict, rule }
    }

    /// The decision on the cluster, if that allows creating or deleting this topic.
    pub fn allowed_through_cluster(
        &self,
        super_users: &[Principal],
        login: &Login,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Option<Decision<'_>> {
        if !matches!(resource, Resource::Topic(_)) || !operation.reaches_topics() {
            return None;
        }
        let decide = |on| self.decide(super_users, login, operation, on);
        let is_denied =
            !operation.overrides_topic_denial() && decide(resource).verdict == Verdict::Denied;
        Some(decide(Resource::Cluster)).filter(|wide| wide.verdict.allows() && !is_denied)
    }

    /// The verdict on everything that a login asks, if rules play no part in it.
    pub fn standing(&self, super_users: &[Principal], login: &Login) -> Option<Verdict> {
        // The local socket is the way back in, so it cannot be blocked.
        if login.is_admin {
            return Some(Verdict::Administrator);
        }
        match login.principal.user_name().and_then(|name| self.user(name)) {
            Some(user) if user.is_blocked => Some(Verdict::Blocked),
            Some(user) if user.is_admin => Some(Verdict::Administrator),
            _ => login
                .principals()
                .any(|one| super_users.contains(one))
                .then_some(Verdict::Administrator),
        }
    }

    /// As [`decide`](Self::decide), with the rules that nearly match, and with what is
    /// [allowed through the cluster](Self::allowed_through_cluster).
    pub fn explain(
        &self,
        super_users: &[Principal],
        login: &Login,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Explanation {
        let own = self.decide(super_users, login, operation, resource);
        let wide = self.allowed_through_cluster(super_users, login, operation, resource);
        let Decision { verdict, rule } = wide.filter(|_| !own.verdict.allows()).unwrap_or(own);
        Explanation {
            verdict,
            rule: rule.cloned(),
            closest: match verdict {
                Verdict::NoRule => self.rules.closest(login, operation, resource),
                _ => Vec::new(),
            },
            is_enforced: true,
        }
    }

    /// The user of this name.
    pub fn user(&self, name: &str) -> Option<&Arc<User>> {
        self.users.get(name)
    }

    /// A digest of what is stored about the user of this name, or of its absence. Brokers of all
    /// versions must agree on it.
    pub fn fingerprint_of(&self, name: &str) -> Vec<u8> {
        let mut stored = Vec::new();
        if let Some(user) = self.user(name) {
            stored.extend([u8::from(user.is_admin), u8::from(user.is_blocked)]);
            for verifier in &user.verifiers {
                stored.extend(&verifier.stored_key);
                stored.extend(verifier.valid_until_ms.unwrap_or(i64::MAX).to_be_bytes());
            }
        }
        Mechanism::Sha256.sign(&stored, name)
    }

    /// All users, by name.
    pub fn users(&self) -> impl Iterator<Item = &User> {
        self.users.values().map(Arc::as_ref)
    }

    /// Whether the cluster has ever had a user.
    pub fn has_had_users(&self) -> bool {
        !self.mask_key.is_empty()
    }

    /// The key from which all brokers derive the same salt for a user that does not exist. Empty
    /// until the first user is created.
    pub fn mask_key(&self) -> &[u8] {
        &self.mask_key
    }

    /// The rules.
    pub fn rules(&self) -> &RuleSet {
        &self.rules
    }

    /// The quotas.
    pub fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    /// Applies the result of [`plan`](Self::plan) or [`snapshot`](Self::snapshot).
    pub fn apply(&mut self, delta: &Delta) {
        if self.mask_key.is_empty() {
            self.mask_key.clone_from(&delta.mask_key);
        }
        for name in &delta.removed_users {
            Arc::make_mut(&mut self.users).remove(name);
        }
        for user in &delta.users {
            Arc::make_mut(&mut self.users).insert(user.name.clone(), Arc::new(user.clone()));
        }
        for rule in &delta.removed_rules {
            Arc::make_mut(&mut self.rules).remove(rule);
        }
        for rule in &delta.added_rules {
            Arc::make_mut(&mut self.rules).insert(rule);
        }
        for quota in &delta.quotas {
            let quotas = &mut Arc::make_mut(&mut self.quotas).0;
            match quota.limits.is_empty() {
                true => quotas.remove(&quota.entity),
                false => quotas.insert(quota.entity.clone(), quota.limits.clone()),
            };
        }
    }

    /// The difference from the empty policy. Equal policies give equal snapshots.
    pub fn snapshot(&self) -> Delta {
        Delta {
            mask_key: self.mask_key.clone(),
            users: self.users().cloned().collect(),
            added_rules: self.rules.select(&RuleFilter::default()).cloned().collect(),
            quotas: self.quotas.iter().collect(),
            ..Delta::default()
        }
    }
}

#[cfg(test)]
mod tests;
