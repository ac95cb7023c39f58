//! The changes that give the target the source's rules, quotas and users.
//!
//! They are in such an order that nobody may do more in between than before or after.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use highwater_client::access::{
    Effect, Limits, Quota, QuotaChange, Rule, User, UserAction, Verifier,
};
use highwater_proto::{CollectTree as _, SortIndirect as _};

use super::{Access, Removal};

/// What one request may change.
const RULES_AT_ONCE: usize = 1_000;

pub(super) struct Sides<'a> {
    pub(super) source: &'a Access,
    pub(super) target: &'a Access,
    /// All that the target may have from the source.
    pub(super) copied: &'a Access,
    pub(super) removal: Removal,
    /// The user who copies. It keeps its password, standing and rules in the target.
    pub(super) me: &'a str,
    pub(super) now_ms: i64,
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) steps: Vec<Step>,
    /// What stays different.
    pub(super) remarks: Vec<String>,
}

#[derive(Debug)]
pub(super) enum Step {
    User(String, UserAction),
    Rules { remove: Vec<Rule>, add: Vec<Rule> },
    Quota(QuotaChange),
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name, action) => write!(f, "user \"{name}\": {}", action.name()),
            Self::Rules { remove, add } => {
                write!(f, "ACLs: add {}, remove {}", add.len(), remove.len())?;
                remove.iter().try_for_each(|rule| write!(f, "\n  - {rule}"))
            }
            Self::Quota(QuotaChange { set, remove }) => {
                let limits = set.limits.iter();
                let limits = limits.map(|(kind, limit)| format!("{kind}={}", limit.get()));
                let removed = remove.iter().map(|kind| format!("remove {kind}"));
                let all = Vec::from_iter(limits.chain(removed));
                write!(f, "quota of {}: {}", set.entity, all.join(", "))
            }
        }
    }
}

pub(super) fn plan(sides: &Sides<'_>) -> Plan {
    let mut plan = Plan::default();
    let (gains, leaving) = plan.users(sides);
    plan.rules(sides, &leaving);
    plan.quotas(sides);
    plan.steps.extend(gains);
    plan
}

/// What lets somebody do more in the `target` than in the `source`, except the user `me`.
pub(super) fn own_grants(source: &Access, target: &Access, me: &str) -> Vec<String> {
    let mut grants = Vec::new();
    if let (Some(source), Some(target)) = (&source.users, &target.users) {
        let extra = target.values().filter(|it| !source.contains_key(&it.name));
        let extra = extra.filter(|it| it.name != me && (it.is_admin || !it.verifiers.is_empty()));
        grants.extend(extra.map(|user| format!("user \"{}\"", user.name)));
    }
    if let (Some(source), Some(target)) = (&source.rules, &target.rules) {
        let extra = target
            .difference(source)
            .filter(|it| it.effect == Effect::Allow);
        let extra = extra.filter(|rule| rule.principal.user_name() != Some(me));
        grants.extend(extra.map(Rule::to_string));
    }
    grants
}

/// The users that are removed from the target.
#[derive(Default)]
struct Leaving<'a> {
    /// Deleted first, with their rules.
    deleted: BTreeSet<&'a str>,
    /// Blocked or denied something. A cluster that takes certificates or tokens deletes them only
    /// when that is lifted, which is done last.
    restricted: BTreeSet<&'a str>,
}

impl Plan {
    /// Plans what users lose. Returns the steps by which they gain, and those who leave.
    fn users<'a>(&mut self, sides: &Sides<'a>) -> (Vec<Step>, Leaving<'a>) {
        let (Some(source), Some(target)) = (&sides.source.users, &sides.target.users) else {
            return Default::default();
        };
        let was_copied = |name| (sides.copied.users.iter()).any(|it| it.contains_key(name));
        let extra = target.keys();
        let extra = extra.filter(|name| !source.contains_key(*name) && *name != sides.me);
        let mut gains = Vec::new();
        let mut leaving = Leaving::default();
        let mut kept = 0;
        for name in extra {
            let step = |action| Step::User(name.clone(), action);
            let is_own = |rule: &&Rule| rule.principal.user_name() == Some(name.as_str());
            let mut rules = sides.target.rules.iter().flatten().filter(is_own);
            let user = &target[name];
            let is_restricted = user.is_blocked || rules.any(|rule| rule.effect == Effect::Deny);
            let goes_whole = sides.removal == Removal::All || was_copied(name);
            if !goes_whole && sides.removal == Removal::Nothing {
                kept += 1;
                continue;
            }
            if !is_restricted {
                self.steps.push(step(UserAction::Delete));
                leaving.deleted.insert(name.as_str());
                continue;
            }
            // The block keeps the entry when its password goes.
            let bare = User {
                is_blocked: user.is_blocked || !user.verifiers.is_empty(),
                ..User::default()
            };
            let (losses, _) = user_actions(&bare, Some(user), sides.now_ms);
            self.steps.extend(losses.into_iter().map(step));
            if !goes_whole {
                kept += 1;
                continue;
            }
            if bare.is_blocked {
                gains.push(step(UserAction::SetBlocked(false)));
            }
            // Rules that the source has for the name would go with the entry.
            if !sides.source.rules.iter().flatten().any(|it| is_own(&it)) {
                gains.push(step(UserAction::Delete));
            }
            leaving.restricted.insert(name.as_str());
        }
        self.keep("users", kept);
        gains.extend(self.update_users(source, target, sides));
        (gains, leaving)
    }

    /// Plans what the source's users lose in the target. Returns the steps by which they gain.
    fn update_users(
        &mut self,
        source: &BTreeMap<String, User>,
        target: &BTreeMap<String, User>,
        sides: &Sides<'_>,
    ) -> Vec<Step> {
        let mut gains = Vec::new();
        for (name, wanted) in source {
            let (losses, gained) = user_actions(wanted, target.get(name), sides.now_ms);
            if name != sides.me {
                let step = |action| Step::User(name.clone(), action);
                self.steps.extend(losses.into_iter().map(step));
                gains.extend(gained.into_iter().map(step));
            } else if !losses.is_empty() || !gained.is_empty() {
                let remark =
                    format!("user \"{name}\" runs the copy, and stays as the target has it");
                self.remarks.push(remark);
            }
        }
        gains
    }

    fn rules(&mut self, sides: &Sides<'_>, leaving: &Leaving<'_>) {
        let (Some(source), Some(target)) = (&sides.source.rules, &sides.target.rules) else {
            return;
        };
        // A user's rules go with it.
        let remains = |rule: &&Rule| {
            !rule
                .principal
                .user_name()
                .is_some_and(|it| leaving.deleted.contains(it))
        };
        let added = source
            .iter()
            .filter(|rule| !target.contains(rule) || !remains(rule));
        let extra = target.difference(source).filter(remains);
        let extra = extra.filter(|rule| rule.principal.user_name() != Some(sides.me));
        let was_copied = |rule| sides.copied.rules.iter().any(|it| it.contains(rule));
        let leaves = |rule: &Rule| {
            (rule.principal.user_name()).is_some_and(|it| leaving.restricted.contains(it))
        };
        let is_removed = |rule: &Rule| match sides.removal {
            Removal::Nothing => false,
            Removal::Grants => rule.effect == Effect::Allow,
            Removal::All => true,
        };
        let (removed, kept): (Vec<_>, Vec<_>) =
            extra.partition(|it| is_removed(it) || was_copied(*it) || leaves(it));
        self.keep("rules", kept.len());
        let removed = removed.into_iter().map(|rule| (false, rule));
        let mut changes = Vec::from_iter(added.map(|rule| (true, rule)).chain(removed));
        changes
            .sort_indirect_by_key(|(is_added, rule)| *is_added == (rule.effect == Effect::Allow));
        for some in changes.chunks(RULES_AT_ONCE) {
            let with = |sign| {
                let chosen = some.iter().filter(move |(is_added, _)| *is_added == sign);
                chosen.map(|(_, rule)| (*rule).clone()).collect()
            };
            self.steps.push(Step::Rules {
                remove: with(false),
                add: with(true),
            });
        }
    }

    fn quotas(&mut self, sides: &Sides<'_>) {
        let (source, target) = (&sides.source.quotas, &sides.target.quotas);
        let mut kept = 0;
        for entity in source
            .keys()
            .chain(target.keys())
            .collect_tree::<BTreeSet<_>>()
        {
            let of = |quotas: &BTreeMap<_, Limits>| quotas.get(entity).cloned().unwrap_or_default();
            let (mut limits, current, copied) = (of(source), of(target), of(&sides.copied.quotas));
            let extra = current.keys().filter(|kind| !limits.contains_key(kind));
            let (remove, stay): (Vec<_>, Vec<_>) = extra
                .copied()
                .partition(|kind| sides.removal == Removal::All || copied.contains_key(kind));
            kept += stay.len();
            limits.retain(|kind, limit| current.get(kind) != Some(limit));
            if !limits.is_empty() || !remove.is_empty() {
                let entity = entity.clone();
                let set = Quota { entity, limits };
                self.steps.push(Step::Quota(QuotaChange { set, remove }));
            }
        }
        self.keep("quotas", kept);
    }

    fn keep(&mut self, what: &str, count: usize) {
        if count > 0 {
            self.remarks.push(format!(
                "{what} that only the target has: {count}; --prune removes them"
            ));
        }
    }
}

/// What makes a user the `wanted` one: the actions that take something away, and the others.
fn user_actions(
    wanted: &User,
    current: Option<&User>,
    now_ms: i64,
) -> (Vec<UserAction>, Vec<UserAction>) {
    let (mut losses, mut gains, absent) = (Vec::new(), Vec::new(), User::default());
    // Blocking creates the entry.
    if current.is_none() && !wanted.is_blocked {
        gains.push(UserAction::Create {
            is_admin: false,
            verifiers: Vec::new(),
            only_if_first: false,
        });
    }
    let current = current.unwrap_or(&absent);
    if wanted.is_blocked && !current.is_blocked {
        losses.push(UserAction::SetBlocked(true));
    }
    if current.is_admin && !wanted.is_admin {
        losses.push(UserAction::SetAdmin(false));
    }
    let passwords = password_actions(wanted, current, now_ms);
    // A password that was replaced must not get the new rights, nor a first one the old rights.
    match current.verifiers.is_empty() {
        true => gains.extend(passwords),
        false => losses.extend(passwords),
    }
    if wanted.is_admin && !current.is_admin {
        gains.push(UserAction::SetAdmin(true));
    }
    if current.is_blocked && !wanted.is_blocked {
        gains.push(UserAction::SetBlocked(false));
    }
    (losses, gains)
}

fn password_actions(wanted: &User, current: &User, now_ms: i64) -> Vec<UserAction> {
    /// By how much the copy of a grace period may end later: the target counts it by its own clock.
    const SKEW_MS: u64 = 60_000;
    let [newest, previous] = passwords(wanted, now_ms);
    let set = |verifiers, grace| UserAction::SetPassword { verifiers, grace };
    let [has_newest, has_previous] = passwords(current, now_ms);
    let end_ms = |user: &User| {
        user.verifiers
            .iter()
            .filter_map(|it| it.valid_until_ms)
            .max()
    };
    let left_ms = |user| end_ms(user).map_or(0, |end| end.abs_diff(now_ms));
    let rotate = |newest| set(newest, Duration::from_millis(left_ms(wanted)));
    if newest == has_newest && previous == has_previous {
        let is_shortened = !previous.is_empty() && left_ms(wanted) + SKEW_MS < left_ms(current);
        Vec::from_iter(is_shortened.then(|| rotate(newest)))
    } else if newest.is_empty() {
        let remove = has_newest.iter().map(|it| it.mechanism).collect();
        let set = Vec::new();
        vec![UserAction::EditVerifiers { set, remove }]
    } else if previous.is_empty() {
        vec![set(newest, Duration::ZERO)]
    } else {
        let rotate = rotate(newest);
        match previous == has_newest {
            true => vec![rotate],
            false => vec![set(previous, Duration::ZERO), rotate],
        }
    }
}

/// The verifiers of the newest password and of one that is being rotated out, without their ends.
fn passwords(user: &User, now_ms: i64) -> [Vec<Verifier>; 2] {
    [false, true].map(|is_ending| {
        let chosen = user.verifiers.iter();
        let chosen =
            chosen.filter(|it| it.is_valid_at(now_ms) && it.valid_until_ms.is_some() == is_ending);
        let mut chosen = Vec::from_iter(chosen.map(|it| Verifier {
            valid_until_ms: None,
            ..it.clone()
        }));
        chosen.sort_indirect_by_key(|it| it.mechanism as u8);
        chosen
    })
}

#[cfg(test)]
mod tests {
    use highwater_client::access::{Mechanism, Operation, Principal, Resource};

    use super::*;

    fn rule(user: &str, effect: Effect, topic: usize) -> Rule {
        let topic = topic.to_string();
        let principal = Principal::user(user).unwrap();
        Rule {
            effect,
            ..Rule::allow(principal, Operation::Read, Resource::Topic(&topic))
        }
    }

    fn user(name: &str, passwords: &[(&str, Option<i64>)]) -> User {
        let verifier = |(password, valid_until_ms): &(&str, _)| Verifier {
            valid_until_ms: *valid_until_ms,
            ..Verifier::from_password(Mechanism::Sha256, &(*password).into(), b"salt", 1)
        };
        User {
            name: name.into(),
            verifiers: passwords.iter().map(verifier).collect(),
            ..User::default()
        }
    }

    fn access(users: &[User], rules: &[Rule]) -> Access {
        Access {
            users: Some(
                users
                    .iter()
                    .map(|it| (it.name.clone(), it.clone()))
                    .collect(),
            ),
            rules: Some(rules.iter().cloned().collect()),
            ..Access::default()
        }
    }

    fn planned(source: &Access, target: &Access, copied: &Access, removal: Removal) -> Plan {
        plan(&Sides {
            source,
            target,
            copied,
            removal,
            me: "root",
            now_ms: 100,
        })
    }

    fn lines(plan: &Plan) -> Vec<String> {
        let first_line = |step: &Step| step.to_string().lines().take(1).collect();
        plan.steps.iter().map(first_line).collect()
    }

    #[test]
    fn what_only_the_target_has_goes_if_it_was_copied_or_is_pruned() {
        let none = access(&[], &[]);
        let rules = [
            rule("bob", Effect::Allow, 1),
            rule("root", Effect::Allow, 1),
        ];
        let target = access(&[user("ada", &[]), user("root", &[])], &rules);
        let kept = planned(&none, &target, &none, Removal::Nothing);
        assert_eq!((kept.steps.len(), kept.remarks.len()), (0, 2));
        for plan in [
            planned(&none, &target, &target, Removal::Nothing),
            planned(&none, &target, &none, Removal::All),
        ] {
            assert_eq!(
                lines(&plan),
                ["user \"ada\": delete", "ACLs: add 0, remove 1"]
            );
        }
        // A source without an authorizer says nothing about rules, and Kafka nothing about users.
        assert!(
            planned(&Access::default(), &target, &none, Removal::All)
                .steps
                .is_empty()
        );
    }

    #[test]
    fn by_default_the_targets_own_grants_go_and_its_restrictions_stay() {
        let users = ["ada", "bob", "root"].map(|name| user(name, &[("secret", None)]));
        let allowed = rule("bob", Effect::Allow, 1);
        let rules = [allowed.clone(), rule("bob", Effect::Deny, 2)];
        let target = access(&users, &rules);
        let none = access(&[], &[]);
        assert_eq!(own_grants(&none, &target, "root").len(), 3);
        let plan = planned(&none, &target, &none, Removal::Grants);
        let expected = [
            "user \"ada\": delete",
            "user \"bob\": block",
            "user \"bob\": edit-credentials",
            "ACLs: add 0, remove 1",
        ];
        assert_eq!(lines(&plan), expected);
        assert!(matches!(&plan.steps[3], Step::Rules { remove, .. } if *remove == [allowed]));
    }

    #[test]
    fn a_blocked_or_denied_user_loses_its_password_first_and_is_deleted_last() {
        let blocked = User {
            is_blocked: true,
            ..user("ada", &[("secret", None)])
        };
        let users = [blocked, user("bob", &[("secret", None)])];
        let (target, none) = (
            access(&users, &[rule("bob", Effect::Deny, 1)]),
            access(&[], &[]),
        );
        let expected = [
            "user \"ada\": edit-credentials",
            "user \"bob\": block",
            "user \"bob\": edit-credentials",
            "ACLs: add 0, remove 1",
            "user \"ada\": unblock",
            "user \"ada\": delete",
            "user \"bob\": unblock",
            "user \"bob\": delete",
        ];
        assert_eq!(
            lines(&planned(&none, &target, &none, Removal::All)),
            expected
        );
    }

    #[test]
    fn denials_come_before_the_rights_that_they_limit() {
        let allowed = (0..RULES_AT_ONCE).map(|topic| rule("ada", Effect::Allow, topic));
        let rules = Vec::from_iter(allowed.chain([rule("zoe", Effect::Deny, 0)]));
        let none = access(&[], &[]);
        let plan = planned(&access(&[], &rules), &none, &none, Removal::Nothing);
        let [Step::Rules { add, .. }, Step::Rules { .. }] = &plan.steps[..] else {
            panic!("{plan:?}");
        };
        assert_eq!(add[0].effect, Effect::Deny);
    }

    #[test]
    fn a_shortened_grace_period_is_copied() {
        let until = |end| access(&[user("ada", &[("old", Some(end)), ("new", None)])], &[]);
        let steps = |end| {
            lines(&planned(
                &until(160),
                &until(end),
                &until(end),
                Removal::Nothing,
            ))
        };
        assert_eq!(steps(86_400_000), ["user \"ada\": rotate"]);
        assert!(steps(900).is_empty());
    }

    #[test]
    fn a_user_is_blocked_before_it_gets_a_password_and_a_rotation_goes_on() {
        let blocked = User {
            is_blocked: true,
            ..user("ada", &[("old", Some(160)), ("new", None)])
        };
        let (source, none) = (access(&[blocked], &[]), access(&[], &[]));
        let plan = planned(&source, &none, &none, Removal::Nothing);
        let expected = ["block", "set-password", "rotate"].map(|it| format!("user \"ada\": {it}"));
        assert_eq!(lines(&plan), expected);
        let Step::User(_, UserAction::SetPassword { grace, .. }) = &plan.steps[2] else {
            panic!("{plan:?}");
        };
        assert_eq!(*grace, Duration::from_millis(60));
        assert!(
            planned(&source, &source, &none, Removal::Nothing)
                .steps
                .is_empty()
        );
    }
}
