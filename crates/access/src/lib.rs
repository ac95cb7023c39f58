//! Users, access rules and quotas, and the decisions that follow from them.
//!
//! A [`Policy`] holds all three. The controller changes it ([`Policy::plan`], [`Policy::apply`]),
//! and each broker asks its own copy ([`Policy::decide`]). Rules and quotas have the semantics of
//! Kafka's ACLs and client quotas. The crate is pure: time and randomness are arguments.
//!
//! Left out: checking credentials. A [`Login`] is the result of that.

mod bucket;
mod change;
mod error;
mod named_enum;
mod pattern;
mod policy;
mod principal;
mod quota;
mod resource;
mod rule;
mod rule_set;
mod user;
mod wire;

pub use bucket::{BURST, Buckets};
pub use change::{Actor, Change, Delta, Outcome, QuotaChange, RulesChange};
pub use error::Error;
pub use highwater_auth::scram::{Hash as Mechanism, Verifier};
pub use pattern::{Pattern, Scope};
pub use policy::{Decision, Explanation, Policy, Verdict};
pub use principal::{Login, Method, Principal};
pub use quota::{AppliedQuota, Limit, Limits, Quota, QuotaEntity, QuotaKind, Quotas, Requester};
pub use resource::{Operation, Resource, ResourceType};
pub use rule::{Effect, Host, Rule, RuleFilter};
pub use rule_set::RuleSet;
pub use user::{Salts, User, UserAction};
