//! Users, access rules and quotas, for the methods of [`Admin`](crate::Admin) that manage them.

pub use highwater_access::{
    Effect, Error, Explanation, Host, Limit, Limits, Login, Mechanism, Method, Operation, Outcome,
    Pattern, Principal, Quota, QuotaChange, QuotaEntity, QuotaKind, Resource, ResourceType, Rule,
    RuleFilter, RulesChange, User, UserAction, Verdict, Verifier,
};
pub use highwater_auth::Secret;

pub use crate::admin::NewUser;
