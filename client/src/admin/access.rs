//! Administering users, access rules and quotas.

use std::time::Duration;

use highwater_access::{
    Explanation, Login, Operation, Outcome, Principal, Quota, QuotaChange, Resource, Rule,
    RuleFilter, RulesChange, User, UserAction, Verifier,
};
use highwater_auth::Secret;
use highwater_proto::task::spawn_blocking;
use highwater_proto::wire::Wire;
use highwater_proto::{boxed, v1};

use super::{Admin, decode};
use crate::Error;
use crate::cluster::Repeat;
use crate::rpc::Route;

/// A user to create with [`Admin::create_user`].
#[derive(Clone, Debug)]
#[must_use]
pub struct NewUser {
    name: String,
    password: Option<Secret>,
    is_admin: bool,
}

impl NewUser {
    /// A user without rights and without a password.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            password: None,
            is_admin: false,
        }
    }

    /// Sets its password. Only hashes of it are sent to the broker.
    pub fn password(mut self, password: impl Into<Secret>) -> Self {
        self.password = Some(password.into());
        self
    }

    /// Sets whether it may do everything.
    pub fn admin(mut self, is_admin: bool) -> Self {
        self.is_admin = is_admin;
        self
    }
}

/// A change returns once every broker that is up has applied it. Besides the errors listed, each
/// call fails with `CLUSTER_AUTHORIZATION_FAILED` if the caller lacks the permission on the
/// cluster.
impl Admin {
    /// All stored users, or the one with this name. Their verifiers have no keys.
    pub async fn users(&self, name: Option<&str>) -> Result<Vec<User>, Error> {
        decode(self.describe_users(name, false).await?.users)
    }

    /// All stored users with the keys of their verifiers, to copy them to another cluster.
    ///
    /// # Errors
    /// `CLUSTER_AUTHORIZATION_FAILED` unless the caller is logged in as an administrator.
    #[boxed]
    pub async fn users_with_keys(&self) -> Result<Vec<User>, Error> {
        decode(self.describe_users(None, true).await?.users)
    }

    /// Those whom `auth.super_users` makes administrators, stored or not.
    #[boxed]
    pub async fn super_users(&self) -> Result<Vec<Principal>, Error> {
        let names = self.describe_users(None, false).await?.super_users;
        Ok(names.iter().flat_map(|name| name.parse()).collect())
    }

    async fn describe_users(
        &self,
        name: Option<&str>,
        with_keys: bool,
    ) -> Result<v1::DescribeUsersResponse, Error> {
        let request = v1::DescribeUsersRequest {
            name: name.map(str::to_owned),
            with_keys,
        };
        self.call(Route::Any(Repeat::Safe), &request).await
    }

    /// Creates a user.
    ///
    /// # Errors
    /// `DUPLICATE_RESOURCE` if it exists.
    #[boxed]
    pub async fn create_user(&self, user: NewUser) -> Result<Outcome, Error> {
        let verifiers = match user.password {
            Some(password) => derive(User::default(), password).await?,
            None => Vec::new(),
        };
        let create = UserAction::Create {
            is_admin: user.is_admin,
            verifiers,
            only_if_first: false,
        };
        self.alter_user(&user.name, create).await
    }

    /// Gives a user a new password. The current one stays valid for `grace`, which may be zero.
    /// Users who logged in with a password may change their own, except during a grace period.
    ///
    /// # Errors
    /// `RESOURCE_NOT_FOUND` if there is no such user.
    pub async fn set_password(
        &self,
        name: &str,
        password: impl Into<Secret>,
        grace: Duration,
    ) -> Result<Outcome, Error> {
        let current = match grace.is_zero() {
            true => None,
            false => self.users(Some(name)).await?.pop(),
        };
        let verifiers = derive(current.unwrap_or_default(), password.into()).await?;
        self.alter_user(name, UserAction::SetPassword { verifiers, grace })
            .await
    }

    /// Blocks, unblocks, promotes, demotes or deletes a user.
    ///
    /// # Errors
    /// `RESOURCE_NOT_FOUND` if there is no such user. Any name can be blocked.
    #[boxed]
    pub async fn alter_user(&self, name: &str, action: UserAction) -> Result<Outcome, Error> {
        let repeat = match action {
            UserAction::SetBlocked(_) | UserAction::SetAdmin(_) => Repeat::Safe,
            _ => Repeat::Unsafe,
        };
        let request = v1::AlterUserRequest {
            name: name.to_owned(),
            action: action.encode(),
        };
        decode(self.call(Route::Any(repeat), &request).await?)
    }

    /// The access rules that a filter selects. Any user may list their own.
    #[boxed]
    pub async fn rules(&self, filter: &RuleFilter) -> Result<Vec<Rule>, Error> {
        let request = v1::DescribeRulesRequest {
            filter: Some(filter.encode()),
        };
        let found = self.call(Route::Any(Repeat::Safe), &request).await?;
        decode(found.rules)
    }

    /// Adds access rules.
    ///
    /// ```no_run
    /// # async fn example(admin: highwater_client::Admin) -> anyhow::Result<()> {
    /// use highwater_client::access::{Operation, Principal, Resource, Rule};
    ///
    /// let resources = [Resource::Topic("orders-*"), Resource::Group("billing")];
    /// let billing = Principal::user("billing")?;
    /// admin.grant(resources.map(|on| Rule::allow(billing.clone(), Operation::Read, on))).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn grant(&self, rules: impl IntoIterator<Item = Rule>) -> Result<Outcome, Error> {
        let (remove, add) = (Vec::new(), Vec::from_iter(rules));
        self.alter_rules(&RulesChange { remove, add }).await
    }

    /// Removes exactly these rules, if they exist.
    pub async fn revoke(&self, rules: impl IntoIterator<Item = Rule>) -> Result<Outcome, Error> {
        let (remove, add) = (rules.into_iter().map(Into::into).collect(), Vec::new());
        self.alter_rules(&RulesChange { remove, add }).await
    }

    /// Removes and adds access rules in one step.
    ///
    /// # Errors
    /// `LIMIT_EXCEEDED` for more than 5,000 rules.
    #[boxed]
    pub async fn alter_rules(&self, change: &RulesChange) -> Result<Outcome, Error> {
        let request: v1::AlterRulesRequest = change.encode();
        decode(self.call(Route::Any(Repeat::Unsafe), &request).await?)
    }

    /// What [`alter_rules`](Self::alter_rules) would remove and add.
    #[boxed]
    pub async fn plan_rules(&self, change: &RulesChange) -> Result<Outcome, Error> {
        let request = v1::AlterRulesRequest {
            validate_only: true,
            ..change.encode()
        };
        decode(self.call(Route::Any(Repeat::Safe), &request).await?)
    }

    /// Whether a client with the principal, groups and address of `login` may perform an operation,
    /// and why. Any user may ask about themselves.
    pub async fn explain_access(
        &self,
        login: &Login,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<Explanation, Error> {
        let request = v1::ExplainAccessRequest {
            principal: login.principal.encode(),
            groups: login.groups.encode(),
            address: login.address.map(|address| address.to_string()),
            operation: operation.encode(),
            resource_type: resource.kind().encode(),
            resource_name: resource.name().to_owned(),
        };
        decode(self.call(Route::Any(Repeat::Safe), &request).await?)
    }

    /// All quotas, or those that name `user` or the default user. Any user may list their own.
    pub async fn quotas(&self, user: Option<&str>) -> Result<Vec<Quota>, Error> {
        let request = v1::DescribeQuotasRequest {
            user: user.map(str::to_owned),
        };
        let found = self.call(Route::Any(Repeat::Safe), &request).await?;
        decode(found.quotas)
    }

    /// Sets and removes limits of one entity.
    ///
    /// # Errors
    /// `INVALID_REQUEST` for a limit that this kind of entity cannot have.
    #[boxed]
    pub async fn alter_quota(&self, change: &QuotaChange) -> Result<Outcome, Error> {
        let request: v1::AlterQuotaRequest = change.encode();
        decode(self.call(Route::Any(Repeat::Safe), &request).await?)
    }
}

/// Hashes a password without holding up the runtime.
async fn derive(current: User, password: Secret) -> Result<Vec<Verifier>, Error> {
    if password.expose().is_empty() {
        return Err(Error::config("password", "it is empty"));
    }
    let mut salts = highwater_access::Salts::default();
    getrandom::fill(salts.as_flattened_mut()).expect("the operating system has random numbers");
    let deriving = move || current.next_verifiers(&password, salts);
    spawn_blocking(deriving).await.map_err(|_| Error::Closed)
}
