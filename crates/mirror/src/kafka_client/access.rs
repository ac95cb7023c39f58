//! Requests about access rules and quotas.

use std::collections::BTreeSet;

use highwater_client::access::{
    Effect, Error, Limit, Limits, Operation, Pattern, QuotaEntity, ResourceType, Rule,
};
use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    AclDescription, DescribeAclsRequest, DescribeAclsResource, DescribeClientQuotasRequest,
    DescribedQuotaEntry,
};

use super::brokers::Brokers;
use super::response::check;
use crate::{Access, Result};

/// In a filter, the value of any enum that selects everything.
const ANY: i8 = 1;
const PREFIXED: i8 = 4;

pub(super) async fn describe(brokers: &Brokers) -> Result<Access> {
    let mut access = Access::default();
    let users = "users, because the Kafka protocol does not tell their passwords; create them with \
                 `highwater user create`, or import from a profile if the source is Highwater";
    access.left_out.push(users.into());
    add_rules(brokers, &mut access).await?;
    let request = DescribeClientQuotasRequest::default();
    let response = brokers.ask_any(0..=1, &request).await?;
    check(response.error_code, response.error_message.as_deref())?;
    for entry in response.entries.unwrap_or_default() {
        add_quota(entry, &mut access);
    }
    Ok(access)
}

async fn add_rules(brokers: &Brokers, access: &mut Access) -> Result<()> {
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        pattern_type_filter: ANY,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    };
    let response = brokers.ask_any(1..=3, &request).await?;
    if response.error_code == ErrorCode::SecurityDisabled {
        let why = "ACLs, because the source has no authorizer";
        access.left_out.push(why.into());
        return Ok(());
    }
    check(response.error_code, response.error_message.as_deref())?;
    let mut rules = BTreeSet::new();
    for resource in &response.resources {
        for acl in &resource.acls {
            match rule(resource, acl) {
                Ok(rule) => drop(rules.insert(rule)),
                Err(error) => access.left_out.push(format!(
                    "an ACL for {} on \"{}\": {error}",
                    acl.principal, resource.resource_name
                )),
            }
        }
    }
    access.rules = Some(rules);
    Ok(())
}

fn rule(on: &DescribeAclsResource, acl: &AclDescription) -> std::result::Result<Rule, Error> {
    let pattern = Pattern {
        name: on.resource_name.clone(),
        is_prefix: on.pattern_type == PREFIXED,
    };
    let rule = Rule {
        effect: Effect::from_code(acl.permission_type)?,
        principal: acl.principal.parse()?,
        host: acl.host.parse()?,
        operation: Operation::from_code(acl.operation)?,
        resource_type: ResourceType::from_code(on.resource_type)?,
        pattern,
    };
    rule.check().map(|()| rule)
}

fn add_quota(entry: DescribedQuotaEntry, access: &mut Access) {
    let name_of = |kind: &str| {
        let part = entry.entity.iter().find(|part| part.entity_type == kind)?;
        Some(
            part.entity_name
                .as_deref()
                .unwrap_or(QuotaEntity::DEFAULT)
                .to_owned(),
        )
    };
    let entity = QuotaEntity {
        user: name_of("user"),
        client_id: name_of("client-id"),
        ip: name_of("ip"),
    };
    for value in entry.values {
        match quota(&entity, &value.key, value.value) {
            Ok((stored, limits)) => access.quotas.entry(stored).or_default().extend(limits),
            Err(error) => access
                .left_out
                .push(format!("a quota of {entity}: {error}")),
        }
    }
}

/// One limit, with its entity as Highwater stores it. Kafka keeps an address as it was written.
fn quota(
    entity: &QuotaEntity,
    kind: &str,
    value: f64,
) -> std::result::Result<(QuotaEntity, Limits), Error> {
    let limits = Limits::from([(kind.parse()?, Limit::new(value)?)]);
    Ok((entity.checked(&limits)?, limits))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_names_its_address_as_highwater_does() {
        let at = |ip: &str| QuotaEntity {
            ip: Some(ip.into()),
            ..QuotaEntity::default()
        };
        let stored = |ip: &str| quota(&at(ip), "connection_creation_rate", 5.0);
        assert_eq!(stored("0:0:0:0:0:0:0:1").unwrap().0, at("::1"));
        assert!(stored("localhost").is_err());
    }
}
