//! How principals, operations and resources are written on the command line and in files.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use highwater_client::access::{
    Effect, Error, Host, Operation, Pattern, Principal, Resource, ResourceType, Rule,
};
pub(super) use highwater_diagnosis::quoted;
use serde::{Deserialize, Serialize};

/// What `manage` stands for, as far as the resource has it.
const MANAGE: [Operation; 4] = [
    Operation::Create,
    Operation::Delete,
    Operation::Alter,
    Operation::AlterConfigs,
];

/// One or several rules as a person writes them. JSON output has the same form.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RuleText {
    pub(super) principal: String,
    /// Several with commas between them.
    pub(super) operation: String,
    pub(super) resource: String,
    pub(super) name: Option<String>,
    /// Whether a star at the end of `name` is part of the name.
    #[serde(default)]
    pub(super) literal: bool,
    #[serde(default)]
    pub(super) deny: bool,
    #[serde(default, deserialize_with = "given_host")]
    pub(super) host: Option<String>,
}

/// A template whose variable is not set leaves `host:`, which must not stand for every address.
fn given_host<'de, D: serde::Deserializer<'de>>(value: D) -> Result<Option<String>, D::Error> {
    let empty = || serde::de::Error::custom("`host` is empty: give an address, or '*' for all");
    Option::deserialize(value)?.ok_or_else(empty).map(Some)
}

impl RuleText {
    /// The rules that it stands for.
    pub(super) fn rules(&self) -> Result<Vec<Rule>, Error> {
        let resource = resource(self.resource.parse()?, self.name.as_deref())?;
        let mut rule = Rule::allow(principal(&self.principal)?, Operation::All, resource);
        if self.literal {
            rule.pattern = Pattern::literal(resource.name());
            if rule.pattern.is_wildcard() {
                let problem = "the name * always matches every name, so it cannot be literal";
                return Err(Error::Invalid(problem.to_owned()));
            }
        } else if rule.pattern.name.contains('*') && !rule.pattern.is_wildcard() {
            let problem =
                "a star is a wildcard only at the end of a name; `literal` keeps it as it is";
            return Err(Error::Invalid(problem.to_owned()));
        }
        if self.deny {
            rule.effect = Effect::Deny;
        }
        rule.host = self.host.as_deref().map_or(Ok(Host::ANY), str::parse)?;
        rule.check()?;
        let mut operations = Vec::new();
        for word in self.operation.split(',').map(str::trim) {
            match (word, resource) {
                ("manage", Resource::TransactionalId(_)) => {
                    return Err(no_such_operation(word, resource.kind()));
                }
                ("manage", _) => operations.extend(
                    MANAGE
                        .into_iter()
                        .filter(|one| resource.kind().operations().contains(one)),
                ),
                _ => operations.push(word.parse()?),
            }
        }
        Ok(operations
            .into_iter()
            .map(|operation| Rule {
                operation,
                ..rule.clone()
            })
            .collect())
    }
}

impl From<&Rule> for RuleText {
    fn from(rule: &Rule) -> Self {
        let pattern = &rule.pattern;
        Self {
            principal: rule.principal.to_string(),
            operation: rule.operation.to_string(),
            resource: rule.resource_type.to_string(),
            name: (rule.resource_type != ResourceType::Cluster).then(|| pattern.to_string()),
            literal: !pattern.is_prefix && !pattern.is_wildcard() && pattern.name.contains('*'),
            deny: rule.effect == Effect::Deny,
            host: Some(rule.host.to_string()),
        }
    }
}

/// A name without `User:` or `Group:` is a user's.
pub(super) fn principal(text: &str) -> Result<Principal, Error> {
    match text.split_once(':') {
        Some(("User" | "Group", _)) => text.parse(),
        _ => format!("User:{text}").parse(),
    }
}

/// The name of a user, written with or without `User:`.
pub(super) fn user_name(text: &str) -> Result<String, Error> {
    let name = principal(text)?.user_name().map(str::to_owned);
    name.ok_or_else(|| Error::Invalid("name a user, not a group".to_owned()))
}

/// Offers and reads the names of resource types.
pub(super) fn resource_type() -> impl TypedValueParser<Value = ResourceType> {
    let names = ResourceType::ALL.iter().map(|kind| kind.name());
    PossibleValuesParser::new(names).try_map(|name| name.parse::<ResourceType>())
}

/// Only the cluster has no name.
pub(super) fn resource(kind: ResourceType, name: Option<&str>) -> Result<Resource<'_>, Error> {
    match (kind, name) {
        (ResourceType::Cluster, None) => Ok(Resource::Cluster),
        (ResourceType::Cluster, Some(_)) => Err(Error::Invalid("the cluster takes no name".into())),
        (_, Some(name)) => Ok(kind.named(name)),
        (_, None) => Err(Error::Invalid(format!("the name of the {kind} is missing"))),
    }
}

/// Refuses an operation that does not apply to this resource type.
pub(super) fn check_operation(operation: Operation, kind: ResourceType) -> Result<(), Error> {
    match kind.has_operation(operation) {
        true => Ok(()),
        false => Err(no_such_operation(operation.name(), kind)),
    }
}

/// The operations that apply to this resource type.
pub(super) fn operations(kind: ResourceType) -> impl Iterator<Item = Operation> {
    let all = Operation::ALL.iter().copied();
    all.filter(move |one| kind.has_operation(*one))
}

fn no_such_operation(word: &str, kind: ResourceType) -> Error {
    let names = Vec::from_iter(operations(kind).map(|one| one.name())).join(", ");
    Error::Invalid(format!(
        "a {kind} has no operation `{word}`: use one of {names}"
    ))
}

/// The command line that grants or revokes a rule.
pub(super) fn command(verb: &str, rule: &Rule) -> String {
    let text = RuleText::from(rule);
    let mut words = vec![&text.principal, &text.operation, &text.resource];
    words.extend(&text.name);
    let words: Vec<_> = words.into_iter().map(|word| quoted(word)).collect();
    let mut line = format!("highwater {verb} {}", words.join(" "));
    line.extend(text.literal.then_some(" --literal"));
    line.extend(text.deny.then_some(" --deny"));
    line.extend((rule.host != Host::ANY).then(|| format!(" --host {}", rule.host)));
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_literal_star_does_not_become_every_name() {
        let text = "{principal: ada, operation: read, resource: topic, name: '*', literal: true}";
        let rule: RuleText = serde_saphyr::from_str(text).unwrap();
        let refusal = rule.rules().unwrap_err();
        assert!(refusal.to_string().contains("cannot be literal"));
    }

    #[test]
    fn a_host_may_be_left_out_but_not_empty() {
        let rule = "principal: ada\noperation: alter\nresource: cluster\n";
        let read = |host| serde_saphyr::from_str::<RuleText>(&format!("{rule}{host}"));
        assert_eq!(read("").unwrap().host, None);
        assert_eq!(read("host: '*'").unwrap().host.unwrap(), "*");
        assert!(read("host:\n").unwrap_err().to_string().contains("empty"));
    }
}
