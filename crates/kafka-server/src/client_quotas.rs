//! DescribeClientQuotas and AlterClientQuotas.

use highwater_access::{Change, Limit, Quota, QuotaChange, QuotaEntity};
use highwater_kafka::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, AlterQuotaOperation, AlteredQuotaEntity,
    AlteredQuotaEntry, DescribeClientQuotasRequest, DescribeClientQuotasResponse,
    DescribedQuotaEntity, DescribedQuotaEntry, DescribedQuotaValue,
};
use highwater_operations::AccessControl;
use highwater_proto::ApiError;

use super::call::Call;
use super::items::{self, invalid_request};

// How a component of a filter matches names.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

/// The type and name of each part of an entity. A null name is the default.
type Parts = Vec<(String, Option<String>)>;

pub(super) async fn describe(
    access: &AccessControl,
    call: &Call,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let all = access.quotas(&call.caller, None).await;
    let selected = all.and_then(|all| select(all, request));
    let (error_code, error_message) = items::status(call, &selected);
    DescribeClientQuotasResponse {
        error_code,
        error_message,
        entries: selected
            .ok()
            .map(|quotas| quotas.iter().map(entry).collect()),
        ..Default::default()
    }
}

fn select(
    mut quotas: Vec<Quota>,
    filter: DescribeClientQuotasRequest,
) -> Result<Vec<Quota>, ApiError> {
    let mut named = QuotaEntity::default();
    for component in &filter.components {
        set_part(&mut named, &component.entity_type, None)?;
        let wanted = match (component.match_type, component.r#match.as_deref()) {
            (EXACT, Some(name)) => Some(name),
            (DEFAULT, None) => Some(QuotaEntity::DEFAULT),
            (ANY, None) => None,
            _ => {
                return Err(invalid_request(
                    "a filter has an invalid match type or name",
                ));
            }
        };
        quotas.retain(|quota| {
            let mut parts = quota.entity.parts();
            parts.any(|(kind, name)| {
                kind == component.entity_type && wanted.is_none_or(|wanted| wanted == name)
            })
        });
    }
    if filter.strict {
        quotas.retain(|quota| quota.entity.parts().count() == filter.components.len());
    }
    Ok(quotas)
}

fn entry(quota: &Quota) -> DescribedQuotaEntry {
    let entity = quota
        .entity
        .parts()
        .map(|(kind, name)| DescribedQuotaEntity {
            entity_type: kind.to_owned(),
            entity_name: (name != QuotaEntity::DEFAULT).then(|| name.to_owned()),
        });
    let values = quota
        .limits
        .iter()
        .map(|(kind, limit)| DescribedQuotaValue {
            key: kind.to_string(),
            value: limit.get(),
        });
    DescribedQuotaEntry {
        entity: entity.collect(),
        values: values.collect(),
    }
}

pub(super) async fn alter(
    access: &AccessControl,
    call: &Call,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let wanted = request.entries.into_iter().map(|entry| {
        let parts = entry
            .entity
            .into_iter()
            .map(|part| (part.entity_type, part.entity_name));
        (parts.collect::<Parts>(), entry.ops)
    });
    let alter = |parts, operations| async move {
        access
            .alter(
                &call.caller,
                change(parts, operations)?,
                request.validate_only,
            )
            .await
    };
    let outcomes = items::for_each(&access.config, wanted, alter).await;
    let entries = outcomes.into_iter().map(|(parts, outcome)| {
        let (error_code, error_message) = items::status(call, &outcome);
        let part = |(entity_type, entity_name)| AlteredQuotaEntity {
            entity_type,
            entity_name,
        };
        AlteredQuotaEntry {
            error_code,
            error_message,
            entity: parts.into_iter().map(part).collect(),
        }
    });
    AlterClientQuotasResponse {
        entries: entries.collect(),
        ..Default::default()
    }
}

fn change(parts: Parts, operations: Vec<AlterQuotaOperation>) -> Result<Change, ApiError> {
    let mut change = QuotaChange::default();
    for (kind, name) in parts {
        set_part(&mut change.set.entity, &kind, name)?;
    }
    for AlterQuotaOperation { key, value, remove } in operations {
        match remove {
            // It cannot be set, but operators remove every key that they do not set.
            true if key == "request_percentage" => {}
            true => change.remove.push(key.parse()?),
            false => {
                let before = change.set.limits.insert(key.parse()?, Limit::new(value)?);
                before.map_or(Ok(()), |_| Err(items::repeated()))?;
            }
        }
    }
    Ok(Change::Quota(change))
}

fn set_part(entity: &mut QuotaEntity, kind: &str, name: Option<String>) -> Result<(), ApiError> {
    let part = match kind {
        "user" => &mut entity.user,
        "client-id" => &mut entity.client_id,
        "ip" => &mut entity.ip,
        _ => return Err(invalid_request("entity types are user, client-id and ip")),
    };
    if name.as_deref() == Some(QuotaEntity::DEFAULT) {
        return Err(invalid_request(
            "an entity's name is empty: use null for the default",
        ));
    }
    part.replace(name.unwrap_or_default())
        .map_or(Ok(()), |_| Err(items::repeated()))
}
