//! Access rules, and filters that select them.

use core::net::IpAddr;
use std::fmt;
use std::str::FromStr;

use ipnet::{IpNet, Ipv4Net};

use crate::error::{Error, shown};
use crate::named_enum::named_enum;
use crate::{Operation, Pattern, Principal, Resource, ResourceType};

named_enum! {
    /// Whether a rule allows or denies.
    Effect as "effect" {
        /// It denies, whatever other rules allow.
        Deny = 2 "deny",
        /// It allows.
        Allow = 3 "allow",
    }
}

/// The client addresses to which a rule applies: `*`, an IP address, or a network in CIDR notation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host(Option<IpNet>);

impl Host {
    /// Every client, also one without an address.
    pub const ANY: Self = Self(None);

    /// Whether it includes a client. An IPv4 address that is mapped to IPv6 counts as IPv4.
    pub fn includes(self, address: Option<IpAddr>) -> bool {
        self.0
            .is_none_or(|network| address.is_some_and(|ip| network.contains(&ip.to_canonical())))
    }
}

impl FromStr for Host {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        if text == "*" {
            return Ok(Self::ANY);
        }
        let single = text.parse::<IpAddr>().map(IpNet::from);
        let Ok(network) = single.or_else(|_| text.parse::<IpNet>()) else {
            return Err(Error::Invalid(format!(
                "`{}` is not a host: use `*`, an IP address, or a network such as 10.0.0.0/8",
                shown(text)
            )));
        };
        let network = match (network.addr().to_canonical(), network.prefix_len()) {
            (IpAddr::V4(mapped), bits @ 96..) => Ipv4Net::new_assert(mapped, bits - 96).into(),
            _ => network,
        };
        Ok(Self(Some(network.trunc())))
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            None => f.write_str("*"),
            Some(single) if single.prefix_len() == single.max_prefix_len() => single.addr().fmt(f),
            Some(network) => network.fmt(f),
        }
    }
}

/// An access rule, the same as one of Kafka's ACLs. It has no id: equal rules are one rule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rule {
    /// To whom it applies.
    pub principal: Principal,
    /// The type of the resources.
    pub resource_type: ResourceType,
    /// Their names.
    pub pattern: Pattern,
    /// What it allows or denies.
    pub operation: Operation,
    /// Whether it allows or denies.
    pub effect: Effect,
    /// From where.
    pub host: Host,
}

impl Rule {
    /// A rule that allows an operation from anywhere. A name that ends with `*` is a prefix.
    pub fn allow(principal: Principal, operation: Operation, resource: Resource<'_>) -> Self {
        Self {
            principal,
            resource_type: resource.kind(),
            pattern: Pattern::glob(resource.name()),
            operation,
            effect: Effect::Allow,
            host: Host::ANY,
        }
    }

    /// Whether it says something about `operation`. Only allow rules imply other operations.
    pub fn covers(&self, operation: Operation) -> bool {
        [Operation::All, operation].contains(&self.operation)
            || self.effect == Effect::Allow && self.operation.implied() == Some(operation)
    }

    /// Checks that it can be stored.
    ///
    /// # Errors
    /// Its pattern is malformed or can never match.
    pub fn check(&self) -> Result<(), Error> {
        let cluster = Resource::Cluster.name();
        if self.resource_type == ResourceType::Cluster && self.pattern.name != cluster {
            let problem = format!("the name of the cluster resource must be `{cluster}`");
            return Err(Error::Invalid(problem));
        }
        self.pattern.check()
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} ", self.effect, self.principal)?;
        write!(f, "{} {}", self.operation, self.resource_type)?;
        if self.resource_type != ResourceType::Cluster {
            write!(f, " {}", self.pattern)?;
        }
        if self.host != Host::ANY {
            write!(f, " from {}", self.host)?;
        }
        Ok(())
    }
}

/// Selects the rules that agree with every field that is set. The default selects all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleFilter {
    /// The rule's principal.
    pub principal: Option<Principal>,
    /// Its resource type.
    pub resource_type: Option<ResourceType>,
    /// The name in its pattern.
    pub name: Option<String>,
    /// Whether its pattern is a prefix.
    pub is_prefix: Option<bool>,
    /// A name that its pattern matches.
    pub applies_to: Option<String>,
    /// Its operation.
    pub operation: Option<Operation>,
    /// Its effect.
    pub effect: Option<Effect>,
    /// Its host.
    pub host: Option<Host>,
}

impl RuleFilter {
    /// Selects the rules of a principal.
    pub fn of(principal: Principal) -> Self {
        Self {
            principal: Some(principal),
            ..Self::default()
        }
    }

    /// Whether it selects `rule`.
    pub fn selects(&self, rule: &Rule) -> bool {
        fn agrees<T: PartialEq>(wanted: &Option<T>, actual: &T) -> bool {
            wanted.as_ref().is_none_or(|wanted| wanted == actual)
        }
        let applies_to = self.applies_to.as_deref();
        agrees(&self.principal, &rule.principal)
            && agrees(&self.resource_type, &rule.resource_type)
            && agrees(&self.name, &rule.pattern.name)
            && agrees(&self.is_prefix, &rule.pattern.is_prefix)
            && agrees(&self.operation, &rule.operation)
            && agrees(&self.effect, &rule.effect)
            && agrees(&self.host, &rule.host)
            && applies_to.is_none_or(|name| rule.pattern.matches(name))
    }
}

/// Selects exactly this rule.
impl From<Rule> for RuleFilter {
    fn from(rule: Rule) -> Self {
        Self {
            principal: Some(rule.principal),
            resource_type: Some(rule.resource_type),
            name: Some(rule.pattern.name),
            is_prefix: Some(rule.pattern.is_prefix),
            applies_to: None,
            operation: Some(rule.operation),
            effect: Some(rule.effect),
            host: Some(rule.host),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_have_one_spelling() {
        for (written, stored) in [
            ("10.1.2.3/8", "10.0.0.0/8"),
            ("10.1.2.3/32", "10.1.2.3"),
            ("0:0:0:0:0:0:0:1", "::1"),
            ("::ffff:10.1.2.3", "10.1.2.3"),
            ("::ffff:10.1.2.3/104", "10.0.0.0/8"),
        ] {
            assert_eq!(written.parse::<Host>().unwrap().to_string(), stored);
        }
        for bad in ["", "localhost", "10.0.0.0/33"] {
            bad.parse::<Host>().unwrap_err();
        }
    }

    #[test]
    fn a_network_includes_its_addresses_in_both_families() {
        let host: Host = "10.0.0.0/8".parse().unwrap();
        let included = ["10.9.9.9", "::ffff:10.0.0.1", "11.0.0.0", ""];
        let included = included.map(|address| host.includes(address.parse().ok()));
        assert_eq!(included, [true, true, false, false]);
    }
}
