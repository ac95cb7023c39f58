//! Why a change that the brokers accept may not do what it seems to.
//!
//! Certificates and tokens can have any name, and rules may come before their users and topics. So
//! nothing is refused here. Each doubt is a note, and a change with one is not called "in force".

use std::collections::BTreeSet;

use highwater_client::Admin;
use highwater_client::access::{
    Effect, Explanation, Host, Login, Operation, Principal, Resource, ResourceType, Rule, User,
    Verdict,
};
use highwater_controller::is_topic_name;
use highwater_proto::CollectTree as _;
use highwater_terminal::near_names;

use super::rules::reaching_topics;
use super::words::{self, quoted};

/// What stands between a change and its apparent effect.
#[derive(Debug, Default)]
pub(super) struct Doubts {
    pub(super) notes: Vec<String>,
    /// The broker refuses nothing. It says so itself, so there is no note for this.
    pub(super) is_unenforced: bool,
}

impl Doubts {
    /// About rules that are to be added.
    pub(super) async fn of_rules(admin: &Admin, rules: &[Rule]) -> Self {
        let mut notes = of_principals(admin, rules.iter().map(|rule| &rule.principal)).await;
        notes.extend(of_resources(admin, rules).await);
        let denials = rules.iter().filter(|rule| rule.effect == Effect::Deny);
        for who in denials
            .map(|rule| &rule.principal)
            .collect_tree::<BTreeSet<_>>()
        {
            if standing(admin, who).await == Some(Verdict::Administrator) {
                notes.push(format!(
                    "{who} is an administrator, so deny ACLs do not apply"
                ));
            }
            notes.extend(of_topic_denials(admin, who, rules).await);
        }
        Self::with(admin, notes).await
    }

    /// These notes, and whether the broker enforces anything.
    pub(super) async fn with(admin: &Admin, notes: Vec<String>) -> Self {
        let answer = probe(admin, &Principal::anonymous()).await;
        Self {
            notes,
            is_unenforced: answer.is_some_and(|answer| !answer.is_enforced),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.notes.is_empty() && !self.is_unenforced
    }
}

/// A note if a rule on the cluster allows what new deny rules on topics are to prevent.
async fn of_topic_denials(admin: &Admin, who: &Principal, added: &[Rule]) -> Option<String> {
    let denies = |operation: Operation| {
        added.iter().any(|rule| {
            (&rule.principal, rule.effect, rule.resource_type)
                == (who, Effect::Deny, ResourceType::Topic)
                && rule.covers(operation)
        })
    };
    let operation = words::operations(ResourceType::Topic)
        .find(|one| one.overrides_topic_denial() && denies(*one))?;
    let mut wide = reaching_topics(admin, &Login::of(who.clone())).await;
    wide.extend(added.iter().filter(|rule| rule.principal == *who).cloned());
    wide.retain(|rule| rule.resource_type == ResourceType::Cluster && rule.covers(operation));
    let (allowing, denying): (Vec<_>, Vec<_>) =
        wide.iter().partition(|rule| rule.effect == Effect::Allow);
    let rule = allowing.into_iter().find(|rule| {
        let mut denials = denying.iter();
        !denials.any(|denial| [Host::ANY, rule.host].contains(&denial.host))
    })?;
    Some(format!(
        "{operation} is still allowed, whatever is denied on topics: {rule}"
    ))
}

/// The verdict on everything that a principal asks, if rules play no part in it.
pub(super) async fn standing(admin: &Admin, who: &Principal) -> Option<Verdict> {
    let verdict = probe(admin, who).await?.verdict;
    matches!(verdict, Verdict::Administrator | Verdict::Blocked).then_some(verdict)
}

async fn probe(admin: &Admin, who: &Principal) -> Option<Explanation> {
    let login = Login::of(who.clone());
    let answer = admin.explain_access(&login, Operation::Describe, Resource::Cluster);
    answer.await.ok()
}

/// A note if a user who is demoted stays an administrator.
pub(super) async fn of_demotion(admin: &Admin, name: &str) -> Option<String> {
    let who = Principal::user(name).ok()?;
    (admin.super_users().await.ok()?.contains(&who))
        .then(|| format!("{who} stays an administrator until it is taken out of auth.super_users"))
}

/// A note for a user's name that may be mistyped.
pub(super) async fn of_user(admin: &Admin, name: &str) -> Vec<String> {
    let principal = Principal::user(name).ok();
    of_principals(admin, &principal).await
}

/// A note for each principal that may be mistyped.
pub(super) async fn of_principals<'a>(
    admin: &Admin,
    principals: impl IntoIterator<Item = &'a Principal>,
) -> Vec<String> {
    let mut principals: BTreeSet<_> = principals.collect_tree();
    principals.retain(|who| !matches!(who.name(), "*" | "ANONYMOUS"));
    let names = Vec::from_iter(principals.iter().filter_map(|who| who.user_name()));
    let users = known_users(admin, &names).await;
    let note = |who: &Principal| {
        let (name, slip) = (quoted(who.name()), slip_in(who.name()));
        if who.user_name().is_none() {
            return slip.map(|slip| format!("this names the one group {name}; {slip}"));
        }
        let users = users.as_ref()?;
        if users.contains(who.name()) {
            return None;
        }
        let hint = slip.or_else(|| suggest(who.name(), users.iter()));
        Some(format!(
            "no user with a password is called {name}, so for now this applies only to a \
             certificate or token with exactly that name{}",
            hint.map_or(String::new(), |hint| format!("; {hint}"))
        ))
    };
    principals.into_iter().filter_map(note).collect()
}

/// The names of the users, or at least of the wanted ones. `None` if the caller may not list them.
async fn known_users(admin: &Admin, wanted: &[&str]) -> Option<BTreeSet<String>> {
    // Blocking a name stores it, so a record with nothing else does not show that it is right.
    let is_known = |user: &User| !user.is_blocked || user.is_admin || !user.verifiers.is_empty();
    let ask = async |name: Option<&str>| {
        let users = admin.users(name).await.ok()?.into_iter().filter(is_known);
        Some(users.map(|user| user.name).collect_tree::<BTreeSet<_>>())
    };
    match wanted {
        [] => Some(BTreeSet::new()),
        // A user may ask about itself without being allowed to list the others.
        [name] => match ask(Some(*name)).await? {
            found if found.is_empty() => ask(None).await.or(Some(found)),
            found => Some(found),
        },
        _ => ask(None).await,
    }
}

/// What the form of a principal's name shows to be a likely mistake.
fn slip_in(name: &str) -> Option<String> {
    let typed = name.split_once(':').and_then(|(kind, rest)| {
        let mut kinds = ["User", "Group"].into_iter();
        let kind = kinds.find(|known| known.eq_ignore_ascii_case(kind.trim()))?;
        Some(format!("did you mean {kind}:{}?", quoted(rest.trim())))
    });
    let star = "a star stands for all users only by itself";
    typed
        .or_else(|| name.contains('*').then(|| star.to_owned()))
        .or_else(|| list_or_space(name).map(str::to_owned))
}

fn list_or_space(name: &str) -> Option<&'static str> {
    // Distinguished names, such as CN=ada,O=example, have commas.
    if name.contains(',') && !name.contains('=') {
        Some("a comma does not separate names, so give each by itself")
    } else {
        (name.trim() != name).then_some("the space is part of the name")
    }
}

fn suggest<'a>(name: &str, known: impl Iterator<Item = &'a String>) -> Option<String> {
    let near = near_names(name, known.map(String::as_str));
    near.first()
        .map(|near| format!("did you mean {}?", quoted(near)))
}

/// A note for each resource, operation or host that may be mistyped.
pub(super) async fn of_resources(admin: &Admin, rules: &[Rule]) -> BTreeSet<String> {
    let denies_topic =
        |rule: &Rule| rule.effect == Effect::Deny && rule.resource_type == ResourceType::Topic;
    let mut topics = Vec::new();
    if rules.iter().any(denies_topic) {
        let listed = admin.topics().await.unwrap_or_default();
        topics.extend(listed.into_iter().map(|topic| topic.name));
    }
    let note = |rule: &Rule| {
        let (kind, pattern) = (rule.resource_type, &rule.pattern);
        let (name, slip) = (quoted(&pattern.to_string()), list_or_space(&pattern.name));
        // Kafka's tools store such rules, so a list of rules may hold them.
        if rule.operation != Operation::All
            && let Err(error) = words::check_operation(rule.operation, kind)
        {
            return Some(format!("`{rule}` has no effect: {error}"));
        }
        let host = rule.host.to_string();
        if matches!(host.as_str(), "0.0.0.0" | "::") {
            return Some(format!(
                "no client has the address {host}; did you mean {host}/0?"
            ));
        }
        if kind != ResourceType::Topic {
            return slip.map(|slip| format!("this names the one {kind} {name}; {slip}"));
        }
        let is_possible = pattern.is_wildcard()
            || is_topic_name(&pattern.name)
            || pattern.is_prefix && is_topic_name(&format!("{}a", pattern.name));
        if !is_possible {
            let why = slip.unwrap_or("topic names have only letters, digits, `.`, `_` and `-`");
            return Some(format!("no topic can be called {name}; {why}"));
        }
        if !denies_topic(rule) || topics.iter().any(|topic| pattern.matches(topic)) {
            return None;
        }
        let hint = suggest(&pattern.name, topics.iter())?;
        Some(format!("no topic is called {name} yet; {hint}"))
    };
    rules.iter().filter_map(note).collect_tree()
}
