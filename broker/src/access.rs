//! Who asks, and what they may do. Every operation asks here before it looks up what a request
//! names.
//!
//! Left out: identities and rules. Until a listener can authenticate its clients, everybody is
//! [`Principal::Anonymous`] and may do everything, and a broker listens on loopback addresses only
//! unless it is told otherwise.

mod methods;

use std::sync::Arc;

use highwater_proto::ApiError;
use tokio::time::Instant;

use crate::clients::Client;

pub(crate) use methods::access_to;
#[cfg(test)]
pub(crate) use methods::{Access, METHODS};

/// Who a client is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Principal {
    /// A client of a listener without authentication.
    Anonymous,
    /// Somebody without any right.
    #[cfg(test)]
    Nobody,
}

/// What is to be done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Permission {
    /// See that it exists and how it stands.
    Describe,
    /// Read records.
    Read,
    /// Append records.
    Write,
    /// Make a topic.
    Create,
    /// Change configuration or partitions.
    Alter,
    /// Remove topics or records.
    Delete,
}

/// What it is to be done with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resource<'a> {
    /// The cluster as a whole.
    Cluster,
    /// A topic by its name.
    Topic(&'a str),
    /// A consumer group by its id.
    Group(&'a str),
}

/// Who makes a call. The gate of a listener makes one for each call, and nobody else.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    principal: Principal,
    listener: Arc<str>,
    deadline: Option<Instant>,
    client: Option<Arc<Client>>,
}

impl Caller {
    /// A caller that came in by `listener`, and is answered until `deadline` if its call is not a
    /// stream.
    pub(crate) fn new(principal: Principal, listener: Arc<str>, deadline: Option<Instant>) -> Self {
        Self {
            principal,
            listener,
            deadline,
            client: None,
        }
    }

    /// The same caller on a connection that is listed.
    pub(crate) fn with_client(self, client: Option<Arc<Client>>) -> Self {
        Self { client, ..self }
    }

    /// A reference to its connection that dangles once that is closed.
    pub(crate) fn connection(&self) -> Option<std::sync::Weak<Client>> {
        self.client.as_ref().map(Arc::downgrade)
    }

    /// Its connection.
    pub(crate) fn client(&self) -> Option<&Client> {
        self.client.as_deref()
    }

    /// The name of the listener that it came in by.
    pub(crate) fn listener(&self) -> &str {
        &self.listener
    }

    /// When it gets `REQUEST_TIMED_OUT` at the latest.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Whether it may do this.
    ///
    /// # Errors
    /// `TOPIC_AUTHORIZATION_FAILED`, `GROUP_AUTHORIZATION_FAILED` or
    /// `CLUSTER_AUTHORIZATION_FAILED`. A topic that may not be described must be answered as if it
    /// did not exist.
    #[cfg_attr(
        not(test),
        expect(
            clippy::unnecessary_wraps,
            unused_variables,
            reason = "callers must be ready for a refusal"
        )
    )]
    pub(crate) fn may(
        &self,
        permission: Permission,
        resource: Resource<'_>,
    ) -> Result<(), ApiError> {
        match self.principal {
            Principal::Anonymous => Ok(()),
            #[cfg(test)]
            Principal::Nobody => Err(refusal(permission, resource)),
        }
    }
}

#[cfg(test)]
fn refusal(permission: Permission, resource: Resource<'_>) -> ApiError {
    use highwater_proto::Reason;
    let (reason, what) = match resource {
        Resource::Cluster => (
            Reason::ClusterAuthorizationFailed,
            "on the cluster".to_owned(),
        ),
        Resource::Topic(name) => (Reason::TopicAuthorizationFailed, format!("on topic {name}")),
        Resource::Group(id) => (Reason::GroupAuthorizationFailed, format!("on group {id}")),
    };
    let message = format!("you do not have the permission {permission:?} {what}");
    ApiError::new(reason, message)
}
