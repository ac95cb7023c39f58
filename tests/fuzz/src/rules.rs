//! The words of an access rule, as the command line and both protocols pass them on.

use std::fmt::{Debug, Display};
use std::net::IpAddr;
use std::str::FromStr;

use highwater_access::{Error, Pattern, Rule};
use highwater_proto::wire::Wire;

/// The input is the effect, principal, operation, type of resource, name and host, with commas
/// between them.
pub(crate) fn access_rule(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let mut words = text.split(',');
    let words = std::array::from_fn(|_| words.next().unwrap_or_default());
    let Ok(rule) = rule_of(words) else {
        return false;
    };
    let [.., name, host] = words;
    assert!(rule.pattern.matches(name), "{rule}");
    // Otherwise a rule that denies an address would let it in.
    if let Ok(address) = host.parse::<IpAddr>() {
        assert!(rule.host.includes(Some(address)), "{rule}");
    }
    assert!(!rule.to_string().contains(char::is_control), "{rule:?}");
    assert_eq!(Rule::decode(rule.encode()).ok(), Some(rule));
    true
}

fn rule_of([effect, principal, operation, kind, name, host]: [&str; 6]) -> Result<Rule, Error> {
    let rule = Rule {
        effect: parse(effect)?,
        principal: parse(principal)?,
        operation: parse(operation)?,
        resource_type: parse(kind)?,
        pattern: Pattern::glob(name),
        host: parse(host)?,
    };
    rule.check()?;
    Ok(rule)
}

/// What is listed must name the same again, or nobody could revoke it.
fn parse<T: FromStr<Err = Error> + Display + Debug + PartialEq>(word: &str) -> Result<T, Error> {
    let value: T = word.parse()?;
    assert_eq!(value.to_string().parse::<T>().ok().as_ref(), Some(&value));
    Ok(value)
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let rules = [
        "allow,User:ann,read,topic,orders,*",
        "allow,User:ANONYMOUS,describe,group,*,10.1.2.3/8",
        "deny,Group:guests,write,topic,pay-*,::ffff:10.1.2.3/104",
        "deny,User:*,all,cluster,kafka-cluster,::ffff:10.1.2.3",
        "deny,User:bob,alter,topic,orders,2001:db8::1",
    ];
    Vec::from(rules.map(Vec::from))
}
