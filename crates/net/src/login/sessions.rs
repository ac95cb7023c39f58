//! Sessions: a login lasts until it expires, its password is no longer valid, or its user
//! is blocked or deleted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use highwater_access::{Login, Method, Policy, Principal};
use highwater_auth::scram::Verifier;
use highwater_proto::task::spawn;
use highwater_proto::{ApiError, Reason};
use prometheus::IntGauge;
use rustls::pki_types::CertificateDer;
use tokio_util::sync::CancellationToken;

use super::failures::Failure;
use super::origin::Origin;

const NEVER_MS: i64 = i64::MAX;
/// Longer than a change of a user waits for the other brokers.
const LINGER: Duration = Duration::from_secs(10);

/// What an accepted credential proves.
#[derive(Debug)]
pub(super) struct Identity {
    pub(super) principal: Principal,
    pub(super) groups: Vec<Principal>,
    /// In milliseconds since the Unix epoch.
    pub(super) expiry_ms: i64,
    /// The verifier that the password fitted.
    pub(super) verifier: Option<Verifier>,
    /// Whether the connection's certificate is the credential, or a part of it.
    pub(super) needs_certificate: bool,
}

impl Identity {
    /// A user without groups, for an unlimited time.
    pub(super) fn user(name: &str) -> Result<Self, Failure> {
        Ok(Self {
            principal: Principal::user(name)
                .map_err(|error| Failure::new("invalid_name", error))?,
            groups: Vec::new(),
            expiry_ms: NEVER_MS,
            verifier: None,
            needs_certificate: false,
        })
    }
}

/// A client that is logged in. Its connection and its calls share it.
#[derive(Debug)]
pub struct Session {
    pub login: Arc<Login>,
    /// The one that its password fitted.
    pub(crate) verifier: Option<Arc<Verifier>>,
    /// Where the credential was shown.
    listener: Arc<str>,
    /// Present if the credential needs it.
    certificate: Option<CertificateDer<'static>>,
    expiry_ms: AtomicI64,
    ended: CancellationToken,
    close_connection: CancellationToken,
    lingers: AtomicBool,
    is_closing: AtomicBool,
    open_sessions: IntGauge,
}

impl Session {
    pub(super) fn new(identity: Identity, method: Method, origin: &Origin, open: IntGauge) -> Self {
        open.inc();
        Self {
            login: Arc::new(Login {
                principal: identity.principal,
                groups: identity.groups,
                address: origin.address,
                method,
                is_admin: method == Method::Local,
            }),
            verifier: identity.verifier.map(Arc::new),
            listener: Arc::clone(&origin.listener),
            certificate: (origin.certificate.clone()).filter(|_| identity.needs_certificate),
            expiry_ms: AtomicI64::new(identity.expiry_ms),
            ended: CancellationToken::new(),
            close_connection: origin.close.clone(),
            lingers: AtomicBool::new(false),
            is_closing: AtomicBool::new(false),
            open_sessions: open,
        }
    }

    /// The login of a call on this connection. A token can move to another address, and rules and
    /// the audit log are about the one that a call comes from.
    pub fn login_at(&self, origin: &Origin) -> Arc<Login> {
        if self.login.address == origin.address {
            return Arc::clone(&self.login);
        }
        Arc::new(Login {
            address: origin.address,
            ..Login::clone(&self.login)
        })
    }

    /// Whether the connection lacks the certificate that this session stands for. Revocation lists
    /// apply to connections, so the session would otherwise escape a revocation.
    pub(super) fn misses_certificate_at(&self, origin: &Origin) -> bool {
        self.certificate.is_some() && self.certificate != origin.certificate
    }

    /// Guards changes of users, and their keys. The console keeps its token in a browser, and
    /// whoever takes it from there must not trade it for a password.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if the session began at another listener.
    pub fn check_access_to_passwords(&self, origin: &Origin) -> Result<(), ApiError> {
        if self.listener == origin.listener {
            return Ok(());
        }
        let message = format!(
            "a token of the listener `{}` changes no user and reads no keys: log in at this port",
            self.listener
        );
        Err(ApiError::new(Reason::PolicyViolation, message))
    }

    /// Cancelled when the session ends. Its calls must end with it.
    pub fn ended(&self) -> &CancellationToken {
        &self.ended
    }

    /// Delays the closing of the connection when the session ends, because it may be this client
    /// who deletes or blocks the user, and awaits the answer. No other request is served meanwhile.
    pub fn linger(&self) {
        self.lingers.store(true, Ordering::Relaxed);
    }

    /// The time that is left, as both protocols state it: 0 stands for no limit.
    pub(super) fn lifetime_ms(&self, now_ms: i64) -> i64 {
        match self.expiry_ms.load(Ordering::Relaxed) {
            NEVER_MS => 0,
            expiry_ms => expiry_ms.saturating_sub(now_ms).max(1),
        }
    }

    /// Takes over the expiry of `newer` if both have the same rights and password, and ends
    /// otherwise. Returns whether this session continues.
    pub(super) fn extend_by(&self, newer: &Self) -> bool {
        // A rotation gives a verifier an expiry, and it is still the same password.
        let [old, new] = [self, newer].map(|one| Some(&one.verifier.as_ref()?.stored_key));
        if self.login == newer.login && old == new {
            self.expiry_ms
                .store(newer.expiry_ms.load(Ordering::Relaxed), Ordering::Relaxed);
        } else {
            self.ended.cancel();
        }
        !self.ended.is_cancelled()
    }

    /// Ends the session if that is due. Returns whether it is still valid.
    pub(super) fn check(&self, policy: &Policy, now_ms: i64) -> bool {
        if self.login.method == Method::Local {
            return true;
        }
        let is_expired = now_ms >= self.expiry_ms.load(Ordering::Relaxed);
        let user = policy.user(self.login.principal.name());
        let lost_password = user.zip(self.verifier.as_ref()).is_some_and(|(user, own)| {
            let mut valid = user.valid_verifiers(own.mechanism, now_ms);
            !valid.any(|stored| stored.stored_key == own.stored_key)
        });
        let lost_user = match user {
            Some(user) => user.is_blocked,
            // Certificates and tokens need no stored user.
            None => self.verifier.is_some(),
        };
        if lost_user || lost_password || is_expired {
            self.ended.cancel();
        }
        // A certificate can be shown again only on a new connection.
        if lost_user || (is_expired && self.login.method == Method::Certificate) {
            self.close();
        }
        !self.ended.is_cancelled()
    }

    fn close(&self) {
        if !self.lingers.load(Ordering::Relaxed) {
            self.close_connection.cancel();
        } else if !self.is_closing.swap(true, Ordering::Relaxed) {
            let close = self.close_connection.clone();
            spawn(async move {
                close.run_until_cancelled(tokio::time::sleep(LINGER)).await;
                close.cancel();
            });
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.open_sessions.dec();
    }
}

/// What the calls of a session get after its end.
pub fn session_expired() -> ApiError {
    let message = "the login has expired or was ended: log in again, then repeat the call";
    ApiError::new(Reason::SessionExpired, message)
}
