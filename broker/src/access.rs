//! Callers, authorization and quotas.
//!
//! Every operation asks its [`Caller`] before it looks up what a request names. Each question is
//! decided on this broker's newest image, so a change also holds for streams that are open.

mod authorizer;
mod caller;
mod methods;
mod quotas;

pub(crate) use authorizer::Authorizer;
pub(crate) use caller::Caller;
pub(crate) use highwater_access::{Operation as Permission, QuotaKind, Resource};
pub(crate) use methods::method_at;
#[cfg(test)]
pub(crate) use methods::{Access, METHODS};
