//! Users, access rules and quotas.

use std::sync::Arc;

use highwater_access::{Change, Login, ResourceType};
use highwater_net::ConnectionInfo;
use highwater_net::login::Session;
use highwater_operations::{AccessControl, within};
use highwater_proto::wire::Wire;
use highwater_proto::{ApiError, v1};
use tonic::{Request, Response, Status};

use super::decode::{caller, invalid};

type Answer<T> = Result<Response<T>, Status>;

/// The access service.
#[derive(Clone)]
pub(crate) struct Access(pub(crate) AccessControl);

impl Access {
    pub(crate) async fn describe_users(
        &self,
        request: Request<v1::DescribeUsersRequest>,
    ) -> Answer<v1::DescribeUsersResponse> {
        let extensions = request.extensions();
        if request.get_ref().with_keys
            && let Some(session) = extensions.get::<Arc<Session>>()
        {
            session.check_access_to_passwords(&ConnectionInfo::of(extensions)?.origin)?;
        }
        let (caller, request) = (caller(&request)?, request.into_inner());
        let name = request.name.as_deref();
        let users = match request.with_keys {
            true => self.0.users_with_keys(&caller, name).await?.encode(),
            false => self.0.users(&caller, name).await?.encode(),
        };
        // Every user may ask about itself.
        let super_users = self.0.config.auth.super_users().filter(|_| name.is_none());
        Ok(Response::new(v1::DescribeUsersResponse {
            users,
            super_users: Vec::from_iter(super_users.map(String::from)),
        }))
    }

    pub(crate) async fn alter_user(
        &self,
        request: Request<v1::AlterUserRequest>,
    ) -> Answer<v1::AlterAccessResponse> {
        let (caller, request) = (caller(&request)?, request.into_inner());
        let change = Change::User(request.name, decode(request.action)?);
        let outcome = self.0.alter(&caller, change, false).await?;
        Ok(Response::new(outcome.encode()))
    }

    pub(crate) async fn describe_rules(
        &self,
        request: Request<v1::DescribeRulesRequest>,
    ) -> Answer<v1::DescribeRulesResponse> {
        let (caller, request) = (caller(&request)?, request.into_inner());
        let filter = decode(request.filter.unwrap_or_default())?;
        let rules = self.0.rules(&caller, &filter).await?.encode();
        Ok(Response::new(v1::DescribeRulesResponse { rules }))
    }

    pub(crate) async fn alter_rules(
        &self,
        request: Request<v1::AlterRulesRequest>,
    ) -> Answer<v1::AlterAccessResponse> {
        let (caller, request) = (caller(&request)?, request.into_inner());
        let (validate_only, change) = (request.validate_only, Change::Rules(decode(request)?));
        let outcome = self.0.alter(&caller, change, validate_only).await?;
        Ok(Response::new(outcome.encode()))
    }

    pub(crate) async fn explain_access(
        &self,
        request: Request<v1::ExplainAccessRequest>,
    ) -> Answer<v1::ExplainAccessResponse> {
        let (caller, request) = (caller(&request)?, request.into_inner());
        let most = self.0.config.admin.max_items;
        within(request.groups.len(), "groups", "admin.max_items", most)?;
        let address = request.address.map(|text| text.parse()).transpose();
        let subject = Login {
            groups: decode(request.groups)?,
            address: address.map_err(|_| invalid("`address` is not an IP address"))?,
            ..Login::of(decode(request.principal)?)
        };
        let resource =
            decode::<ResourceType, _>(request.resource_type)?.named(&request.resource_name);
        let explaining = self
            .0
            .explain(&caller, subject, decode(request.operation)?, resource);
        Ok(Response::new(explaining.await?.encode()))
    }

    pub(crate) async fn describe_quotas(
        &self,
        request: Request<v1::DescribeQuotasRequest>,
    ) -> Answer<v1::DescribeQuotasResponse> {
        let (caller, request) = (caller(&request)?, request.into_inner());
        let quotas = self
            .0
            .quotas(&caller, request.user.as_deref())
            .await?
            .encode();
        Ok(Response::new(v1::DescribeQuotasResponse { quotas }))
    }

    pub(crate) async fn alter_quota(
        &self,
        request: Request<v1::AlterQuotaRequest>,
    ) -> Answer<v1::AlterAccessResponse> {
        let (caller, request) = (caller(&request)?, request.into_inner());
        let (validate_only, change) = (request.validate_only, Change::Quota(decode(request)?));
        let outcome = self.0.alter(&caller, change, validate_only).await?;
        Ok(Response::new(outcome.encode()))
    }
}

fn decode<T: Wire<M>, M>(message: M) -> Result<T, ApiError> {
    Ok(T::decode(message).map_err(highwater_access::Error::Invalid)?)
}
