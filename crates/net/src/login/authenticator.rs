//! The code that all login methods share: opening, refusing and monitoring sessions.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use highwater_access::Method;
use highwater_auth::certificate::{Mapping, Names};
use highwater_auth::scram::Hash;
use highwater_config::{AuthMethod, Config};
use highwater_consensus::Clock;
use highwater_controller::ClusterView;
use highwater_proto::{ApiError, Reason, boxed};
use highwater_storage::mutex::lock;
use rustls::pki_types::CertificateDer;

use super::failures::{Failure, Penalties};
use super::origin::Origin;
use super::passwords::{Account, PlainPasswords};
use super::sessions::{Identity, Session};
use super::tokens::Tokens;
use crate::audit::{Audit, Event};
use crate::health::Health;
use crate::metrics;

/// How often open sessions are checked: the longest that a stream outlives its login.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The name of local clients in the audit log. A user of this name gains nothing by it.
const LOCAL_USER: &str = "local";

/// What an [`Authenticator`] works with.
pub struct Sources {
    pub config: Arc<Config>,
    pub cluster: Arc<ClusterView>,
    pub clock: Clock,
    pub audit: Audit,
    pub metrics: metrics::Logins,
}

/// Checks the credentials of a broker's clients.
pub struct Authenticator {
    pub(super) sources: Sources,
    pub(super) methods: Vec<AuthMethod>,
    pub(super) passwords: PlainPasswords,
    pub(super) tokens: Tokens,
    /// By the fingerprint of the session token.
    pub(super) sessions_by_token: Mutex<HashMap<[u8; 32], Arc<Session>>>,
    sessions: Mutex<Vec<Weak<Session>>>,
    certificate_name: Mapping,
    penalties: Mutex<Penalties>,
}

impl Authenticator {
    pub fn new(sources: Sources) -> Self {
        let auth = &sources.config.auth;
        Self {
            methods: auth.methods(),
            passwords: PlainPasswords::new(),
            tokens: Tokens::new(&auth.token, sources.clock.clone()),
            sessions_by_token: Mutex::default(),
            sessions: Mutex::default(),
            certificate_name: auth
                .certificate_name
                .parse()
                .expect("the configuration is valid"),
            penalties: Mutex::default(),
            sources,
        }
    }

    /// Whether clients must authenticate.
    pub fn is_on(&self) -> bool {
        !self.methods.is_empty()
    }

    /// Ends sessions and refreshes the keys of tokens, until it is dropped.
    pub async fn run(self: Arc<Self>, health: Arc<Health>) {
        let refreshing = async {
            if self.methods.contains(&AuthMethod::Token) {
                self.tokens
                    .refresh(&health, &self.sources.metrics.token_keys_age)
                    .await;
            }
        };
        let checking = async {
            let mut images = self.sources.cluster.watch();
            while self.is_on() {
                drop(tokio::time::timeout(CHECK_INTERVAL, images.changed()).await);
                // Locked first, so that no session is newer than the image.
                let mut sessions = lock(&self.sessions);
                let (image, now_ms) = (self.sources.cluster.image(), self.now_ms());
                let goes_on = |session: Arc<Session>| session.check(image.policy(), now_ms);
                sessions.retain(|session| session.upgrade().is_some_and(goes_on));
            }
        };
        tokio::join!(refreshing, checking);
    }

    /// Whether a session may begin another request.
    pub fn is_valid(&self, session: &Session) -> bool {
        session.check(self.sources.cluster.image().policy(), self.now_ms())
    }

    /// The time that a session has left; 0: no limit.
    pub fn lifetime_ms(&self, session: &Session) -> i64 {
        session.lifetime_ms(self.now_ms())
    }

    /// Decides on a request without a login.
    ///
    /// # Errors
    /// `AUTHENTICATION_FAILED` if logins are enforced.
    pub fn admit_anonymous(&self, origin: &Origin) -> Result<(), ApiError> {
        if !self.is_on() {
            return Ok(());
        }
        if !self.sources.config.auth.enforce {
            self.sources.metrics.anonymous_requests.inc();
            self.sources
                .audit
                .record_repeated(event("anonymous", Method::None, origin));
            return Ok(());
        }
        let methods = &self.sources.config.auth.methods;
        let message =
            format!("this broker requires authentication, by one of these methods: {methods}");
        Err(self.refuse(origin, Method::None, Failure::new("no_credential", message)))
    }

    /// The session that a connection gets by being local, or by its certificate.
    ///
    /// # Errors
    /// `AUTHENTICATION_FAILED` for a certificate without a user who may log in.
    #[boxed]
    pub async fn by_connection(&self, origin: &Origin) -> Result<Option<Arc<Session>>, ApiError> {
        let (method, identity) = match (origin.address, &origin.certificate) {
            (None, _) => (Method::Local, Identity::user(LOCAL_USER)),
            (_, Some(certificate)) if self.methods.contains(&AuthMethod::Certificate) => {
                (Method::Certificate, self.check_certificate(certificate))
            }
            _ => return Ok(None),
        };
        self.conclude(origin, method, identity).await.map(Some)
    }

    /// Refuses a local call that is addressed to another broker. A client of the local socket has
    /// no other connection, and must not take this broker's answer for that one's.
    ///
    /// # Errors
    /// `BROKER_NOT_AVAILABLE`.
    pub(crate) fn check_addressee(&self, origin: &Origin, uri: &http::Uri) -> Result<(), ApiError> {
        let (None, Some(host), Some(port)) = (origin.address, uri.host(), uri.port_u16()) else {
            return Ok(());
        };
        let (image, own_id) = (self.sources.cluster.image(), self.sources.config.broker_id);
        let others = image.brokers().filter(|broker| broker.id.0 != own_id);
        let mut listeners = others.flat_map(|broker| &broker.listeners);
        if listeners.any(|other| other.host == host.trim_matches(['[', ']']) && other.port == port)
        {
            let message = format!(
                "a local connection reaches broker {own_id} only: log in to reach {host}:{port}"
            );
            return Err(ApiError::new(Reason::BrokerNotAvailable, message));
        }
        Ok(())
    }

    /// Ends an attempt to log in, with a session or with the error for the client.
    pub(super) async fn conclude(
        &self,
        origin: &Origin,
        method: Method,
        outcome: Result<Identity, Failure>,
    ) -> Result<Arc<Session>, ApiError> {
        let outcome = outcome
            .and_then(|identity| self.open(origin, method, identity))
            .map_err(|failure| self.refuse(origin, method, failure));
        let now_ms = self.sources.clock.read().steady_ms;
        let is_wrong = outcome.as_ref().is_err_and(|error| !error.is_retriable());
        let attempt = |address| lock(&self.penalties).attempt(address, is_wrong, now_ms);
        if let Some(delay) = origin.address.and_then(attempt) {
            tokio::time::sleep(delay).await;
        }
        outcome
    }

    pub(super) fn account(&self, name: &str, hashes: &[Hash]) -> Account {
        Account::find(
            self.sources.cluster.image().policy(),
            name,
            hashes,
            self.now_ms(),
        )
    }

    fn check_certificate(&self, certificate: &CertificateDer<'_>) -> Result<Identity, Failure> {
        let Some(names) = Names::of(certificate) else {
            return Err(Failure::new(
                "malformed",
                "the broker cannot parse the certificate",
            ));
        };
        let Some(user) = self.certificate_name.user(&names) else {
            let subject = names.distinguished;
            let message =
                format!("auth.certificate_name finds no user in the certificate {subject}");
            return Err(Failure::new("invalid_name", message));
        };
        let expiry_ms = (names.not_after + 1) * 1000;
        if self.now_ms() >= expiry_ms {
            let message = "the certificate has expired: connect again with a new one";
            return Err(Failure::new("expired", message).of_user(&user));
        }
        Ok(Identity {
            expiry_ms,
            needs_certificate: true,
            ..Identity::user(&user)?
        })
    }

    fn open(
        &self,
        origin: &Origin,
        method: Method,
        mut identity: Identity,
    ) -> Result<Arc<Session>, Failure> {
        let Sources {
            config,
            cluster,
            audit,
            metrics,
            ..
        } = &self.sources;
        let name = identity.principal.name();
        let is_blocked = cluster
            .image()
            .policy()
            .user(name)
            .is_some_and(|user| user.is_blocked);
        if is_blocked && method != Method::Local {
            let message = format!("user {name} is blocked: ask an administrator");
            return Err(Failure::new("blocked", message).of_user(name));
        }
        if config.auth.login_lifetime_ms > 0 {
            let limit_ms = self.now_ms() + i64::from(config.auth.login_lifetime_ms);
            identity.expiry_ms = identity.expiry_ms.min(limit_ms);
        }
        audit
            .record_repeated(event("login", method, origin).with("principal", &identity.principal));
        let open = metrics.open.with_label_values(&[method.name()]);
        let session = Arc::new(Session::new(identity, method, origin, open));
        lock(&self.sessions).push(Arc::downgrade(&session));
        Ok(session)
    }

    pub(super) fn refuse(&self, origin: &Origin, method: Method, failure: Failure) -> ApiError {
        let Sources { audit, metrics, .. } = &self.sources;
        metrics
            .failures
            .with_label_values(&[method.name(), failure.cause])
            .inc();
        let principal = failure.user.map(|name| format!("User:{name}"));
        let event = event("login_failed", method, origin).with_some("principal", principal);
        let event = event.with("cause", failure.cause);
        audit.record_repeated(event.with_some("check", failure.check));
        *failure.error
    }

    fn now_ms(&self) -> i64 {
        self.sources.clock.now_ms()
    }
}

fn event(name: &'static str, method: Method, origin: &Origin) -> Event {
    Event::new(name)
        .with_some("from", origin.address)
        .with("listener", &origin.listener)
        .with("method", method.name())
}
