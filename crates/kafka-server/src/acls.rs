//! DescribeAcls, CreateAcls and DeleteAcls. An ACL is an access rule.

use std::collections::BTreeMap;

use highwater_access::{
    Change, Effect, Error, Operation, Pattern, ResourceType, Rule, RuleFilter, RulesChange,
};
use highwater_kafka::messages::{
    AclCreation, AclCreationResult, AclDescription, CreateAclsRequest, CreateAclsResponse,
    DeleteAclsFilter, DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsRequest,
    DeleteAclsResponse, DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse,
};
use highwater_operations::AccessControl;
use highwater_proto::ApiError;

use super::call::Call;
use super::items::{self, invalid_request};

/// In a filter, the value of any enum that selects everything.
const ANY: i8 = 1;
// Pattern types.
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
/// The resource types DelegationToken and User, and the operations on tokens and two-phase commits.
const FOREIGN_RESOURCE_TYPES: [i8; 2] = [6, 7];
const FOREIGN_OPERATIONS: [i8; 3] = [13, 14, 15];

pub(super) async fn describe(
    access: &AccessControl,
    call: &Call,
    request: DescribeAclsRequest,
) -> DescribeAclsResponse {
    let filter = filter(DeleteAclsFilter {
        resource_type_filter: request.resource_type_filter,
        resource_name_filter: request.resource_name_filter,
        pattern_type_filter: request.pattern_type_filter,
        principal_filter: request.principal_filter,
        host_filter: request.host_filter,
        operation: request.operation,
        permission_type: request.permission_type,
    });
    let rules = async { access.rules(&call.caller, &filter?).await }.await;
    let (error_code, error_message) = items::status(call, &rules);
    let mut by_resource = BTreeMap::<_, Vec<_>>::new();
    for rule in rules.unwrap_or_default() {
        let acls = by_resource
            .entry((rule.resource_type, rule.pattern))
            .or_default();
        acls.push(AclDescription {
            principal: rule.principal.to_string(),
            host: rule.host.to_string(),
            operation: rule.operation.code(),
            permission_type: rule.effect.code(),
        });
    }
    let resources = by_resource
        .into_iter()
        .map(|((kind, pattern), acls)| DescribeAclsResource {
            resource_type: kind.code(),
            pattern_type: pattern_type(&pattern),
            resource_name: pattern.name,
            acls,
        });
    DescribeAclsResponse {
        error_code,
        error_message,
        resources: resources.collect(),
        ..Default::default()
    }
}

/// The valid ACLs of a request are created in one step.
pub(super) async fn create(
    access: &AccessControl,
    call: &Call,
    request: CreateAclsRequest,
) -> CreateAclsResponse {
    let rules: Vec<_> = request.creations.into_iter().map(rule).collect();
    let change = RulesChange {
        add: rules.iter().flatten().cloned().collect(),
        remove: Vec::new(),
    };
    let stored = access
        .alter(&call.caller, Change::Rules(change), false)
        .await
        .map(drop);
    let results = rules.into_iter().map(|rule| {
        let (error_code, error_message) = items::status(call, &stored.clone().and(rule));
        AclCreationResult {
            error_code,
            error_message,
        }
    });
    CreateAclsResponse {
        results: results.collect(),
        ..Default::default()
    }
}

/// An ACL that several filters select is reported for the first, which bounds the response.
pub(super) async fn delete(
    access: &AccessControl,
    call: &Call,
    request: DeleteAclsRequest,
) -> DeleteAclsResponse {
    let filters: Vec<_> = request.filters.into_iter().map(filter).collect();
    let change = RulesChange {
        add: Vec::new(),
        remove: filters.iter().flatten().cloned().collect(),
    };
    let mut stored = access
        .alter(&call.caller, Change::Rules(change), false)
        .await;
    let results = filters.into_iter().map(|filter| {
        let matching = stored
            .as_mut()
            .map_err(|error| error.clone())
            .and_then(|outcome| {
                let filter = filter?;
                let selected = outcome
                    .removed_rules
                    .extract_if(.., |rule| filter.selects(rule));
                Ok(selected.map(deleted).collect::<Vec<_>>())
            });
        let (error_code, error_message) = items::status(call, &matching);
        DeleteAclsFilterResult {
            error_code,
            error_message,
            matching_acls: matching.unwrap_or_default(),
        }
    });
    DeleteAclsResponse {
        filter_results: results.collect(),
        ..Default::default()
    }
}

fn rule(acl: AclCreation) -> Result<Rule, ApiError> {
    let rule = Rule {
        principal: acl.principal.parse()?,
        resource_type: ResourceType::from_code(acl.resource_type)?,
        pattern: Pattern {
            name: acl.resource_name,
            is_prefix: is_prefix(acl.resource_pattern_type)?,
        },
        operation: Operation::from_code(acl.operation)?,
        effect: Effect::from_code(acl.permission_type)?,
        host: acl.host.parse()?,
    };
    rule.check()?;
    Ok(rule)
}

fn filter(acl: DeleteAclsFilter) -> Result<RuleFilter, ApiError> {
    let principal = acl.principal_filter.map(|text| text.parse()).transpose();
    let host = acl.host_filter.map(|text| text.parse()).transpose();
    let is_foreign = FOREIGN_RESOURCE_TYPES.contains(&acl.resource_type_filter)
        || FOREIGN_OPERATIONS.contains(&acl.operation);
    // Asking for what no rule can have is not an error. No rule has an empty name.
    let (Ok(principal), Ok(host), false) = (principal, host, is_foreign) else {
        return Ok(RuleFilter {
            name: Some(String::new()),
            ..RuleFilter::default()
        });
    };
    let (name, is_prefix, applies_to) = match acl.pattern_type_filter {
        ANY => (acl.resource_name_filter, None, None),
        MATCH => (None, None, acl.resource_name_filter),
        other => (acl.resource_name_filter, Some(is_prefix(other)?), None),
    };
    Ok(RuleFilter {
        principal,
        resource_type: unless_any(acl.resource_type_filter, ResourceType::from_code)?,
        name,
        is_prefix,
        applies_to,
        operation: unless_any(acl.operation, Operation::from_code)?,
        effect: unless_any(acl.permission_type, Effect::from_code)?,
        host,
    })
}

fn unless_any<T>(code: i8, decode: fn(i8) -> Result<T, Error>) -> Result<Option<T>, Error> {
    (code != ANY).then(|| decode(code)).transpose()
}

fn is_prefix(pattern_type: i8) -> Result<bool, ApiError> {
    match pattern_type {
        LITERAL | PREFIXED => Ok(pattern_type == PREFIXED),
        other => Err(invalid_request(format!(
            "pattern type {other} is neither literal nor prefixed"
        ))),
    }
}

fn pattern_type(pattern: &Pattern) -> i8 {
    if pattern.is_prefix { PREFIXED } else { LITERAL }
}

fn deleted(rule: Rule) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        resource_type: rule.resource_type.code(),
        pattern_type: pattern_type(&rule.pattern),
        resource_name: rule.pattern.name,
        principal: rule.principal.to_string(),
        host: rule.host.to_string(),
        operation: rule.operation.code(),
        permission_type: rule.effect.code(),
        ..Default::default()
    }
}
