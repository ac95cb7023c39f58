//! The index against a model that scans all rules.

use highwater_proto::wire::Wire as _;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;

const TYPES: &[ResourceType] = &[ResourceType::Topic, ResourceType::Group];

fn rule() -> impl Strategy<Value = Rule> {
    let principal = select(&["User:ada", "User:bob", "User:*", "Group:ops", "Group:ada"][..]);
    let host = select(&["*", "*", "10.0.0.0/8", "192.0.2.1"][..]);
    let what = (select(Operation::ALL), select(Effect::ALL), select(TYPES));
    // Both umlauts begin with the same byte.
    (principal, host, what, r"[aäö]{1,3}\*?|[aäö]{0,2}\*").prop_map(|(who, host, what, name)| {
        Rule {
            principal: who.parse().unwrap(),
            host: host.parse().unwrap(),
            operation: what.0,
            effect: what.1,
            resource_type: what.2,
            pattern: Pattern::glob(&name),
        }
    })
}

fn ada() -> Login {
    Login {
        groups: vec![Principal::group("ops").unwrap()],
        address: "10.1.2.3".parse().ok(),
        ..Login::of(Principal::user("ada").unwrap())
    }
}

fn model(rules: &[Rule], wanted: Operation, topic: &str) -> bool {
    use Operation::*;
    let any = |effect, operations: &[Operation]| {
        rules.iter().any(|rule| {
            let Pattern { name, is_prefix } = &rule.pattern;
            (rule.effect, rule.resource_type) == (effect, ResourceType::Topic)
                && operations.contains(&rule.operation)
                && ["User:ada", "User:*", "Group:ops"].contains(&rule.principal.as_str())
                && rule.host.to_string() != "192.0.2.1"
                && (name == "*" || name == topic || *is_prefix && topic.starts_with(name))
        })
    };
    let implying: &[_] = match wanted {
        Describe => &[Read, Write, Delete, Alter],
        DescribeConfigs => &[AlterConfigs],
        _ => &[],
    };
    !any(Effect::Deny, &[All, wanted])
        && (any(Effect::Allow, &[All, wanted]) || any(Effect::Allow, implying))
}

fn set<'a>(rules: impl IntoIterator<Item = &'a Rule>) -> RuleSet {
    let mut set = RuleSet::default();
    rules.into_iter().for_each(|rule| set.insert(rule));
    set
}

fn allows(set: &RuleSet, operation: Operation, topic: &str) -> bool {
    let rule = set.deciding(&ada(), operation, Resource::Topic(topic));
    rule.is_some_and(|rule| rule.effect == Effect::Allow)
}

#[test]
fn reading_the_commits_or_schemas_of_all_teams_needs_a_rule_that_names_the_topic() {
    let allow = |name| Rule {
        principal: "User:ada".parse().unwrap(),
        host: "*".parse().unwrap(),
        operation: Operation::All,
        effect: Effect::Allow,
        resource_type: ResourceType::Topic,
        pattern: Pattern::glob(name),
    };
    let readable = |set: &RuleSet| set.scope(&ada(), Operation::Read, ResourceType::Topic);
    for topic in ["__consumer_offsets", "__highwater_schemas"] {
        let wildcard = set(&[allow("*")]);
        assert!(!allows(&wildcard, Operation::Read, topic));
        assert!(!readable(&wildcard).contains(topic));
        assert!(allows(&wildcard, Operation::Describe, topic));
        assert!(allows(&wildcard, Operation::Read, "__other"));

        let named = set(&[allow("*"), allow(topic)]);
        assert!(allows(&named, Operation::Read, topic));
        assert!(readable(&named).contains(topic));
    }
}

proptest! {
    #[test]
    fn noise_is_refused_or_is_a_rule_that_can_be_stored_and_shown(
        principal in r"(User:|Group:|:)?[aä*: \n]{0,3}",
        host in r"\*|(10\.0\.0\.1|::ffff:1\.2\.3\.4|::|ä)(/[0-9]{0,3})?",
        name in r"[aä*\n]{0,3}",
        base in rule(),
    ) {
        if let (Ok(principal), Ok(host)) = (principal.parse(), host.parse()) {
            let rule = Rule { principal, host, pattern: Pattern::glob(&name), ..base };
            if rule.check().is_ok() {
                prop_assert!(!rule.to_string().contains(char::is_control));
                prop_assert_eq!(Rule::decode(rule.encode()), Ok(rule));
            }
        }
    }

    #[test]
    fn index_and_scope_decide_as_the_model_does(
        rules in vec(rule(), 0..60),
        topics in vec("[aäö]{0,4}", 4),
    ) {
        let set = set(&rules);
        for &operation in ResourceType::Topic.operations() {
            let scope = set.scope(&ada(), operation, ResourceType::Topic);
            for topic in &topics {
                let expected = model(&rules, operation, topic);
                prop_assert_eq!(allows(&set, operation, topic), expected);
                prop_assert_eq!(scope.contains(topic), expected);
            }
            let mut witnesses = scope.allowed.iter().map(|one| one.to_string().replace('*', "z"));
            prop_assert_eq!(!scope.is_empty(), witnesses.any(|one| model(&rules, operation, &one)));
        }
    }

    #[test]
    fn a_new_rule_changes_decisions_only_towards_its_effect(
        rules in vec(rule(), 0..20),
        new in rule(),
    ) {
        let (before, after) = (set(&rules), set(rules.iter().chain([&new])));
        for &operation in Operation::ALL {
            let [was, is] = [&before, &after].map(|set| allows(set, operation, &new.pattern.name));
            prop_assert!(was == is || is == (new.effect == Effect::Allow));
        }
    }

    #[test]
    fn order_and_history_leave_no_trace(rules in vec(rule(), 0..20)) {
        let mut all = set(&rules);
        prop_assert_eq!(&all, &set(rules.iter().rev()));
        for rule in &rules {
            all.remove(&Rule::decode(rule.encode()).unwrap());
        }
        prop_assert_eq!(all, RuleSet::default());
    }
}
