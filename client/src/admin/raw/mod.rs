//! Queries that return the protocol's messages. [`Admin`] makes its own types from them.

mod cluster;
mod groups;
mod moves;
mod topics;

use std::sync::Arc;

use super::Admin;
use crate::cluster::Cluster;

/// The queries of [`Admin`] in the protocol's messages, for the deprecated methods and for
/// tests. It is not a stable interface.
#[derive(Clone, Copy)]
pub struct RawAdmin<'a> {
    cluster: &'a Arc<Cluster>,
}

impl Admin {
    /// The queries in the protocol's messages.
    #[doc(hidden)]
    #[must_use]
    pub fn raw(&self) -> RawAdmin<'_> {
        RawAdmin {
            cluster: &self.cluster,
        }
    }
}
