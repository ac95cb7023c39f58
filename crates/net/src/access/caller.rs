//! The caller of a request, and the access checks that operations make on it.

use std::sync::{Arc, Weak};

use highwater_access::{Login, Scope, Verifier};
use highwater_proto::ApiError;
use highwater_storage::mutex::lock;
use tokio::time::Instant;

use super::{Authorizer, Permission, Resource};
use crate::audit::{Change, Event};
use crate::clients::{Client, Readable};
use crate::login::Session;

/// The identity behind a call. Only a listener's gate creates one, once per call.
#[derive(Clone, Debug)]
pub struct Caller {
    authorizer: Arc<Authorizer>,
    login: Arc<Login>,
    password: Option<Arc<Verifier>>,
    listener: Arc<str>,
    deadline: Option<Instant>,
    client: Option<Arc<Client>>,
    method: Option<&'static str>,
    pub(super) waits_until: Option<Instant>,
}

impl Caller {
    /// A caller that came in by `listener`, and is answered until `deadline` if its call is not a
    /// stream.
    pub fn new(
        authorizer: Arc<Authorizer>,
        login: Arc<Login>,
        listener: Arc<str>,
        deadline: Option<Instant>,
    ) -> Self {
        Self {
            authorizer,
            login,
            password: None,
            listener,
            deadline,
            client: None,
            method: None,
            waits_until: None,
        }
    }

    /// The same caller with another deadline.
    #[must_use]
    pub fn answered_by(self, deadline: Instant) -> Self {
        let deadline = Some(deadline);
        Self { deadline, ..self }
    }

    /// The same caller on a connection that is listed.
    pub(crate) fn with_client(self, client: Option<Arc<Client>>) -> Self {
        Self { client, ..self }
    }

    /// The same caller with the password of its session, if that has one.
    #[must_use]
    pub fn with_password_of(self, session: Option<&Session>) -> Self {
        let password = session.and_then(|session| session.verifier.clone());
        Self { password, ..self }
    }

    /// The same caller in a call of this gRPC method or Kafka API, which audit lines name.
    pub fn with_method(self, method: &'static str) -> Self {
        Self {
            method: Some(method),
            ..self
        }
    }

    /// The same caller, whose changes of topics wait for their quota until `end` at most.
    pub fn waiting_until(self, end: Instant) -> Self {
        Self {
            waits_until: Some(end),
            ..self
        }
    }

    /// The caller's authenticated identity.
    pub fn login(&self) -> &Login {
        &self.login
    }

    /// The verifier that its password fitted at this broker. A relayed caller has none.
    pub fn password(&self) -> Option<&Verifier> {
        self.password.as_deref()
    }

    /// The authorizer for its requests.
    pub fn authorizer(&self) -> &Authorizer {
        &self.authorizer
    }

    /// A reference to its connection that dangles once that is closed.
    pub fn connection(&self) -> Option<Weak<Client>> {
        self.client.as_ref().map(Arc::downgrade)
    }

    /// Its connection.
    pub fn client(&self) -> Option<&Client> {
        self.client.as_deref()
    }

    /// The name of the listener that it came in by.
    pub fn listener(&self) -> &str {
        &self.listener
    }

    /// When it gets `REQUEST_TIMED_OUT` at the latest.
    pub fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Checks that it may do this. A refusal is counted and audited.
    ///
    /// # Errors
    /// The `..._AUTHORIZATION_FAILED` of the resource's type, whether or not the resource exists;
    /// `BROKER_NOT_AVAILABLE` while this broker's rules are too old.
    pub fn may(&self, permission: Permission, resource: Resource<'_>) -> Result<(), ApiError> {
        self.authorizer
            .check(&self.login, permission, resource, |name| self.event(name))
    }

    /// Whether it may do this, for filtering what it is shown. Does not count or audit.
    pub fn can(&self, permission: Permission, resource: Resource<'_>) -> bool {
        !self.authorizer.is_enforcing() || self.authorizer.allows(&self.login, permission, resource)
    }

    /// Checks that it may create or delete a topic, by a right on that or on the cluster.
    pub fn may_for_whole_topic(&self, permission: Permission, name: &str) -> Result<(), ApiError> {
        match self.can_through_cluster(permission, name) {
            true => self.may(permission, Resource::Cluster),
            false => self.may(permission, Resource::Topic(name)),
        }
    }

    /// Whether a right on the cluster lets it create or delete this topic.
    pub fn can_through_cluster(&self, permission: Permission, name: &str) -> bool {
        self.authorizer
            .allows_through_cluster(&self.login, permission, name)
    }

    /// Checks that it has Write on some topic, or IdempotentWrite on the cluster (KIP-679).
    pub fn may_get_producer_id(&self) -> Result<(), ApiError> {
        match self.authorizer.topics(&self.login, Permission::Write) {
            Some(topics) if !topics.is_empty() => self.authorizer.check_rule_age(),
            _ => self
                .may(Permission::IdempotentWrite, Resource::Cluster)
                .map_err(|mut error| {
                    if !error.is_retriable() {
                        let who = &self.login.principal;
                        error.message = format!(
                            "{who} has no write permission on any topic: an administrator can \
                             grant it"
                        );
                    }
                    error
                }),
        }
    }

    /// The topics that it may read; `None` if no rule restricts it.
    /// Every heartbeat asks, so the connection keeps the answer until the policy changes.
    pub fn readable_topics(&self) -> Option<Arc<Scope>> {
        if !self.authorizer.is_enforcing() {
            return None;
        }
        let find = || {
            self.authorizer
                .topics(&self.login, Permission::Read)
                .map(Arc::new)
        };
        let Some(client) = self.client() else {
            return find();
        };
        let policy = Arc::downgrade(&self.authorizer.policy());
        let mut kept = lock(&client.readable);
        kept.take_if(|kept| !kept.policy.ptr_eq(&policy) || kept.login != self.login);
        let kept = kept.get_or_insert_with(|| Readable {
            policy,
            login: Arc::clone(&self.login),
            topics: find(),
        });
        kept.topics.clone()
    }

    /// Begins the audit of a change that it asks for. `describe` adds what is changed.
    pub fn change(&self, name: &'static str, describe: impl FnOnce(Event) -> Event) -> Change {
        Change::begin(&self.authorizer.audit, describe(self.event(name)))
    }

    /// An audit event about it.
    pub fn event(&self, name: &'static str) -> Event {
        Event::new(name)
            .with("principal", &self.login.principal)
            .with_some("from", self.login.address)
            .with("listener", &self.listener)
            .with_some("client_id", self.client().map(Client::name))
            .with_some("method", self.method)
    }
}
