//! Checking a change, and working out what it does.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_proto::CollectTree as _;

use crate::rule_set::text_bytes;
use crate::{
    Change, Delta, Error, Policy, Principal, Quota, QuotaChange, Rule, RuleFilter, UserAction,
};

// Together these limits keep the policy within the size of a snapshot.
const MAX_USERS: usize = 10_000;
const MAX_QUOTAS: usize = 10_000;
const MAX_RULES: usize = 50_000;
const MAX_RULE_BYTES: usize = 6 << 20;
/// Keeps a change within the size of a message between brokers.
const MAX_CHANGED_RULES: usize = 5_000;

impl Policy {
    /// What a change would do at the time `now_ms`. The random `mask_key` is used if the change
    /// creates the first user.
    ///
    /// # Errors
    /// Why the change is refused.
    pub fn plan(&self, change: &Change, now_ms: i64, mask_key: &[u8]) -> Result<Delta, Error> {
        let mut delta = match change {
            Change::User(name, action) => self.plan_user(name, action, now_ms)?,
            Change::Rules(change) => self.plan_rules(&change.remove, &change.add)?,
            Change::Quota(change) => self.plan_quota(change)?,
        };
        if !delta.users.is_empty() && !self.has_had_users() {
            delta.mask_key = mask_key.to_vec();
        }
        Ok(delta)
    }

    fn plan_user(&self, name: &str, action: &UserAction, now_ms: i64) -> Result<Delta, Error> {
        let principal = Principal::user(name)?;
        let mut delta = match action {
            UserAction::Create { only_if_first, .. } if *only_if_first && self.has_had_users() => {
                return Ok(Delta::default());
            }
            UserAction::Delete => self.plan_rules(&[RuleFilter::of(principal)], &[])?,
            _ => Delta::default(),
        };
        let before = self.user(name).map(Arc::as_ref);
        match action.apply(name, before, now_ms)? {
            after if after.as_ref() == before => {}
            Some(user) => {
                within(
                    self.users.len() + usize::from(before.is_none()),
                    MAX_USERS,
                    "users",
                )?;
                delta.users.push(user);
            }
            None => delta.removed_users.push(name.to_owned()),
        }
        Ok(delta)
    }

    fn plan_rules(&self, remove: &[RuleFilter], add: &[Rule]) -> Result<Delta, Error> {
        let too_large = Error::ChangeTooLarge {
            most: MAX_CHANGED_RULES,
        };
        if remove.len() + add.len() > MAX_CHANGED_RULES {
            return Err(too_large);
        }
        add.iter().try_for_each(Rule::check)?;
        let mut added: BTreeSet<_> = add.iter().collect_tree();
        let mut removed = BTreeSet::new();
        for rule in remove.iter().flat_map(|filter| self.rules.select(filter)) {
            if !added.contains(rule) && removed.insert(rule) && removed.len() > MAX_CHANGED_RULES {
                return Err(too_large);
            }
        }
        added.retain(|rule| !self.rules.contains(rule));
        if removed.len() + added.len() > MAX_CHANGED_RULES {
            return Err(too_large);
        }
        within(
            self.rules.count + added.len() - removed.len(),
            MAX_RULES,
            "rules",
        )?;
        let bytes = |rules: &BTreeSet<&Rule>| rules.iter().copied().map(text_bytes).sum::<usize>();
        let bytes = self.rules.bytes + bytes(&added) - bytes(&removed);
        within(bytes, MAX_RULE_BYTES, "bytes of names in ACLs")?;
        Ok(Delta {
            removed_rules: removed.into_iter().cloned().collect(),
            added_rules: added.into_iter().cloned().collect(),
            ..Delta::default()
        })
    }

    fn plan_quota(&self, QuotaChange { set, remove }: &QuotaChange) -> Result<Delta, Error> {
        if let Some(kind) = remove.iter().find(|kind| set.limits.contains_key(kind)) {
            return Err(Error::Invalid(format!("{kind} is both set and removed")));
        }
        let entity = set.entity.checked(&set.limits)?;
        let before = self.quotas.0.get(&entity).cloned().unwrap_or_default();
        let mut limits = before.clone();
        limits.retain(|kind, _| !remove.contains(kind));
        limits.extend(&set.limits);
        let mut delta = Delta::default();
        if limits != before {
            within(
                self.quotas.0.len() + usize::from(before.is_empty()),
                MAX_QUOTAS,
                "quotas",
            )?;
            delta.quotas.push(Quota { entity, limits });
        }
        Ok(delta)
    }
}

fn within(count: usize, most: usize, what: &'static str) -> Result<(), Error> {
    (count <= most)
        .then_some(())
        .ok_or(Error::Full { what, most })
}
