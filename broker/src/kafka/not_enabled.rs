//! ACLs, client quotas and SCRAM credentials, which Highwater does not have.
//!
//! Questions get the answers of a Kafka broker on which none are configured, so that consoles show
//! empty pages instead of failing. Every change is refused.

use std::collections::BTreeSet;

use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    AclCreationResult, AlterClientQuotasRequest, AlterClientQuotasResponse, AlterQuotaEntity,
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult, AlteredQuotaEntity, AlteredQuotaEntry, CreateAclsRequest,
    CreateAclsResponse, DeleteAclsFilterResult, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse, DescribeUserScramCredentialsResult,
};

use super::call::Call;

const NO_ACLS: &str = "ACLs are not enabled: Highwater has no authorizer";
const NO_QUOTAS: &str = "client quotas are not enabled: Highwater has none";
const NO_SCRAM: &str = "SCRAM is not enabled: Highwater has no users";

pub(super) async fn describe_acls(_: &Call, _: DescribeAclsRequest) -> DescribeAclsResponse {
    DescribeAclsResponse {
        error_code: ErrorCode::SecurityDisabled,
        error_message: Some(NO_ACLS.to_owned()),
        ..Default::default()
    }
}

pub(super) async fn create_acls(_: &Call, request: CreateAclsRequest) -> CreateAclsResponse {
    let refusal = AclCreationResult {
        error_code: ErrorCode::SecurityDisabled,
        error_message: Some(NO_ACLS.to_owned()),
    };
    CreateAclsResponse {
        results: vec![refusal; request.creations.len()],
        ..Default::default()
    }
}

pub(super) async fn delete_acls(_: &Call, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let refusal = DeleteAclsFilterResult {
        error_code: ErrorCode::SecurityDisabled,
        error_message: Some(NO_ACLS.to_owned()),
        matching_acls: Vec::new(),
    };
    DeleteAclsResponse {
        filter_results: vec![refusal; request.filters.len()],
        ..Default::default()
    }
}

pub(super) async fn describe_quotas(
    _: &Call,
    _: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    DescribeClientQuotasResponse {
        entries: Some(Vec::new()),
        ..Default::default()
    }
}

pub(super) async fn alter_quotas(
    _: &Call,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let entity = |one: AlterQuotaEntity| AlteredQuotaEntity {
        entity_type: one.entity_type,
        entity_name: one.entity_name,
    };
    let entries = request.entries.into_iter().map(|entry| AlteredQuotaEntry {
        error_code: ErrorCode::InvalidRequest,
        error_message: Some(NO_QUOTAS.to_owned()),
        entity: entry.entity.into_iter().map(entity).collect(),
    });
    AlterClientQuotasResponse {
        entries: entries.collect(),
        ..Default::default()
    }
}

pub(super) async fn describe_credentials(
    _: &Call,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let users = request.users.into_iter().flatten();
    let results = users.map(|user| DescribeUserScramCredentialsResult {
        user: user.name,
        error_code: ErrorCode::ResourceNotFound,
        error_message: Some(NO_SCRAM.to_owned()),
        credential_infos: Vec::new(),
    });
    DescribeUserScramCredentialsResponse {
        results: results.collect(),
        ..Default::default()
    }
}

pub(super) async fn alter_credentials(
    _: &Call,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let mut users: BTreeSet<_> = request.deletions.into_iter().map(|one| one.name).collect();
    users.extend(request.upsertions.into_iter().map(|one| one.name));
    let results = users
        .into_iter()
        .map(|user| AlterUserScramCredentialsResult {
            user,
            error_code: ErrorCode::UnsupportedSaslMechanism,
            error_message: Some(NO_SCRAM.to_owned()),
        });
    AlterUserScramCredentialsResponse {
        results: results.collect(),
        ..Default::default()
    }
}
