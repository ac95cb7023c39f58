//! Changes of a policy, each sent and stored in its encoded form.

use std::time::Duration;

use highwater_proto::wire::Wire as _;

use super::*;
use crate::*;

fn change(policy: &mut Policy, change: Change) -> Result<Delta, Error> {
    let sent = Change::decode(change.encode()).map_err(Error::Invalid)?;
    let delta = policy.plan(&sent, 1000, b"key")?;
    policy.apply(&Delta::decode(delta.encode()).unwrap());
    let mut restored = Policy::default();
    restored.apply(&Delta::decode(policy.snapshot().encode()).unwrap());
    assert_eq!(restored, *policy);
    Ok(delta)
}

fn change_ada(policy: &mut Policy, action: UserAction) -> Result<Delta, Error> {
    change(policy, Change::User("ada".to_owned(), action))
}

fn ada() -> Principal {
    Principal::user("ada").unwrap()
}

fn password(key: u8, salt: u8) -> Vec<Verifier> {
    vec![Verifier {
        mechanism: Mechanism::Sha256,
        salt: vec![salt],
        iterations: 4096,
        stored_key: vec![key; 32],
        server_key: vec![key; 32],
        valid_until_ms: None,
    }]
}

fn create(only_if_first: bool) -> UserAction {
    UserAction::Create {
        is_admin: false,
        verifiers: password(1, 0),
        only_if_first,
    }
}

fn reads(topic: &str) -> Rule {
    Rule::allow(ada(), Operation::Read, Resource::Topic(topic))
}

fn replace_rules(policy: &mut Policy, add: Vec<Rule>) -> Result<Delta, Error> {
    let remove = vec![RuleFilter::of(ada())];
    change(policy, Change::Rules(RulesChange { remove, add }))
}

#[test]
fn blocking_beats_administrators_who_beat_deny_rules() {
    let (policy, mut login) = (&mut Policy::default(), Login::of(ada()));
    let verdict = |policy: &Policy, supers: &[Principal], login: &Login| {
        policy
            .decide(supers, login, Operation::Read, Resource::Topic("a"))
            .verdict
    };
    assert_eq!(verdict(policy, &[], &login), Verdict::NoRule);
    let deny = Rule {
        effect: Effect::Deny,
        ..reads("*")
    };
    replace_rules(policy, vec![reads("a"), deny]).unwrap();
    assert_eq!(verdict(policy, &[], &login), Verdict::Denied);
    assert_eq!(verdict(policy, &[ada()], &login), Verdict::Administrator);
    change_ada(policy, UserAction::SetBlocked(true)).unwrap();
    change_ada(policy, UserAction::SetAdmin(true)).unwrap();
    assert_eq!(verdict(policy, &[ada()], &login), Verdict::Blocked);
    login.is_admin = true;
    assert_eq!(verdict(policy, &[], &login), Verdict::Administrator);
}

#[test]
fn replacing_rules_changes_only_the_difference() {
    let policy = &mut Policy::default();
    replace_rules(policy, vec![reads("a"), reads("b")]).unwrap();
    let delta = replace_rules(policy, vec![reads("b"), reads("c"), reads("c")]).unwrap();
    assert_eq!(delta.removed_rules, [reads("a")]);
    assert_eq!(delta.added_rules, [reads("c")]);
    for bad in [vec![reads("**")], vec![reads("")], vec![reads("a"); 5001]] {
        replace_rules(policy, bad).unwrap_err();
    }
}

#[test]
fn a_rotation_keeps_the_previous_password_for_its_grace_period() {
    let policy = &mut Policy::default();
    change_ada(policy, create(false)).unwrap();
    let mut set = |key, salt, grace_ms| {
        let (verifiers, grace) = (password(key, salt), Duration::from_millis(grace_ms));
        change_ada(policy, UserAction::SetPassword { verifiers, grace }).ok()?;
        let user = policy.user("ada")?;
        let valid = [1499, 1500].map(|now_ms| user.valid_verifiers(Mechanism::Sha256, now_ms));
        Some(valid.map(|all| Vec::from_iter(all.map(|one| one.stored_key[0]))))
    };
    assert_eq!(set(2, 0, 500), Some([vec![1, 2], vec![2]]));
    assert_eq!(set(2, 0, 500), Some([vec![1, 2], vec![2]]), "a retry");
    assert_eq!(set(2, 0, 900), Some([vec![1, 2], vec![2]]), "no longer");
    assert_eq!(set(2, 0, 100), Some([vec![2], vec![2]]), "shorter");
    assert_eq!(set(3, 0, 500), Some([vec![2, 3], vec![3]]));
    assert_eq!(set(4, 9, 500), None, "another salt");
    assert_eq!(set(4, 9, 0), Some([vec![4], vec![4]]));
}

#[test]
fn a_deleted_first_user_loses_its_rules_and_does_not_come_back() {
    let policy = &mut Policy::default();
    replace_rules(policy, vec![reads("a")]).unwrap();
    change_ada(policy, create(true)).unwrap();
    assert_eq!(
        change_ada(policy, create(false)),
        Err(Error::UserExists("ada".into()))
    );
    assert_eq!(
        change_ada(policy, UserAction::Delete)
            .unwrap()
            .removed_rules,
        [reads("a")]
    );
    assert!(change_ada(policy, create(true)).unwrap().is_empty());
    assert_eq!(policy.user("ada"), None);
}

#[test]
fn a_quota_must_suit_its_entity_and_ends_with_its_last_limit() {
    let policy = &mut Policy::default();
    let mut alter = |set: &[QuotaKind], remove: &[QuotaKind]| {
        let limits = set
            .iter()
            .map(|kind| (*kind, Limit::new(1.5).unwrap()))
            .collect();
        let (entity, remove) = (QuotaEntity::user("ada"), remove.to_vec());
        let set = Quota { entity, limits };
        change(policy, Change::Quota(QuotaChange { set, remove }))
    };
    alter(&[QuotaKind::ConnectionRate], &[]).unwrap_err();
    alter(&[QuotaKind::Connections], &[]).unwrap_err();
    alter(&[QuotaKind::Produce], &[]).unwrap();
    assert_eq!(
        alter(&[QuotaKind::Consume], &[]).unwrap().quotas[0]
            .limits
            .len(),
        2
    );
    alter(&[], QuotaKind::ALL).unwrap();
    assert_eq!(*policy, Policy::default());
}
