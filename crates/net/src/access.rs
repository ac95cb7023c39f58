//! Callers, authorization and quotas.
//!
//! Every operation asks its [`Caller`] before it looks up what a request names. Each question is
//! decided on this broker's newest image, so a change also holds for streams that are open.

mod authorizer;
mod caller;
mod methods;
mod quotas;

pub use authorizer::Authorizer;
pub use caller::Caller;
pub use highwater_access::{Operation as Permission, QuotaKind, Resource};
pub use methods::{Access, METHODS};
pub(crate) use methods::{carries_records, method_at};
