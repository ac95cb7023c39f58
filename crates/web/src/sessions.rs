//! Who asks, and the tokens that spare the console from keeping a password.

use std::cell::RefCell;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_access::{Login, Method};
use highwater_auth::Secret;
use highwater_client::Reason;
use highwater_net::access::Authorizer;
use highwater_net::login::{Session, SessionToken, session_expired};
use highwater_net::{ConnectionInfo, WebClient};
use http::StatusCode;
use http::header::AUTHORIZATION;
use http::request::Parts;
use serde_json::json;

use crate::Sources;
use crate::answer::Document;
use crate::clients::REQUEST_TIMEOUT;
use crate::error::Error;

const MAX_TOKENS: usize = 4096;
/// A further one of the same user replaces the one that has been idle the longest.
const MAX_TOKENS_OF_A_USER: usize = 32;

/// The sender of a request.
#[derive(Clone)]
pub(crate) struct Visitor {
    pub(crate) client: WebClient,
    /// Held, because a session that nothing holds is not watched for its end.
    session: Option<Arc<Session>>,
    has_session_token: bool,
    authorizer: Arc<Authorizer>,
}

impl Visitor {
    /// Guards changes of users. Whoever steals a token from a browser must not be able to trade it
    /// for a password.
    pub(crate) fn check_own_credential(&self) -> Result<(), Error> {
        if !self.has_session_token {
            return Ok(());
        }
        let message = "a session token cannot change users: send your password, token or \
                       certificate with this request";
        let refusal = Error::new(Reason::PolicyViolation, message);
        Err(refusal.with_status(StatusCode::FORBIDDEN).without_effect())
    }

    /// Checks a password against the cluster's newest policy. The brokers that make a change check
    /// the rights by that, but take this one's word for the login.
    pub(crate) async fn confirm(&self, sources: &Sources) -> Result<(), Error> {
        let is_by_password =
            |it: &&Arc<Session>| matches!(it.login.method, Method::Plain | Method::Scram);
        let session = self.session.as_ref().filter(is_by_password);
        let Some(session) = session.filter(|_| self.authorizer.is_enforcing()) else {
            return Ok(());
        };
        let refused = |error| Error::from(error).without_effect();
        let controller = sources.controller.with_timeout(REQUEST_TIMEOUT);
        controller.read_barrier().await.map_err(refused)?;
        match sources.authenticator.is_valid(session) {
            true => Ok(()),
            false => Err(refused(session_expired())),
        }
    }

    /// Does `work` until the login ends, or this broker's rules are too old to tell. The brokers
    /// that serve its calls look at neither.
    pub(crate) async fn during_login<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let Some(session) = &self.session else {
            return work.await;
        };
        let end = tokio::select! {
            biased;
            () = session.ended().cancelled() => session_expired(),
            error = self.authorizer.rules_too_old_for(&self.client.login) => error,
            outcome = work => return outcome,
        };
        Err(Error::from(end).perhaps_done(true))
    }
}

/// The sessions that have a token.
#[derive(Default)]
pub(crate) struct Sessions(RefCell<Vec<Held>>);

struct Held {
    session: Arc<Session>,
    used_at: Instant,
    _token: SessionToken,
}

impl Sessions {
    /// What a client needs to know before it logs in.
    pub(crate) fn describe(sources: &Sources) -> Document {
        let config = &sources.config;
        let described = json!({
            "requires_login": config.auth.requires_login(),
            "methods": Vec::from_iter(config.auth.methods().iter().map(|it| it.name())),
            "read_only": config.server.web.read_only,
        });
        Document::new(&described, Vec::new())
    }

    /// Checks the credential of a request.
    pub(crate) async fn admit(
        &self,
        sources: &Sources,
        connection: &ConnectionInfo,
        request: &Parts,
    ) -> Result<Visitor, Error> {
        let admitted = self.identify(sources, connection, request).await;
        admitted.map_err(Error::without_effect)
    }

    async fn identify(
        &self,
        sources: &Sources,
        connection: &ConnectionInfo,
        request: &Parts,
    ) -> Result<Visitor, Error> {
        let (authenticator, origin) = (&sources.authenticator, &connection.origin);
        let header = request.headers.get(AUTHORIZATION);
        let header = header.map(|it| Secret::from(&*String::from_utf8_lossy(it.as_bytes())));
        let has_session_token = header.as_ref().and_then(SessionToken::in_header).is_some();
        let session = match authenticator.is_on() {
            true => authenticator.by_header(origin, header).await?,
            false => None,
        };
        let login = match &session {
            Some(session) => {
                // So that a tail can say why it ends.
                session.linger();
                session.login_at(origin)
            }
            None => {
                authenticator.admit_anonymous(origin)?;
                Arc::clone(&origin.anonymous)
            }
        };
        let_in(sources, connection, &login)?;
        for held in self.0.borrow_mut().iter_mut() {
            if session
                .as_ref()
                .is_some_and(|it| Arc::ptr_eq(it, &held.session))
            {
                held.used_at = Instant::now();
            }
        }
        // Its requests share a client with those of its other connections, so no port is named.
        let address = SocketAddr::new(login.address.unwrap_or(Ipv4Addr::UNSPECIFIED.into()), 0);
        Ok(Visitor {
            client: WebClient { address, login },
            session,
            has_session_token,
            authorizer: Arc::clone(&sources.authorizer),
        })
    }

    /// Makes a token that stands for the visitor's login.
    pub(crate) fn open(&self, sources: &Sources, visitor: &Visitor) -> Result<Document, Error> {
        let Some(session) = &visitor.session else {
            return Err(Error::invalid(
                "a session needs a login: send a password or a token, if the broker has \
                 authentication",
            ));
        };
        let mut all = self.0.borrow_mut();
        let is_own = |held: &Held| held.session.login.principal == session.login.principal;
        let own = Vec::from_iter((0..all.len()).filter(|at| is_own(&all[*at])));
        match own.iter().min_by_key(|at| all[**at].used_at) {
            Some(oldest) if own.len() >= MAX_TOKENS_OF_A_USER => drop(all.swap_remove(*oldest)),
            _ if all.len() >= MAX_TOKENS => {
                return Err(Error::busy("sessions", "server.web.session_idle_ms"));
            }
            _ => {}
        }
        let token = SessionToken::new(Arc::clone(&sources.authenticator));
        let opened = json!({
            "token": token.bind(Arc::clone(session)),
            "principal": session.login.principal.to_string(),
        });
        all.push(Held {
            session: Arc::clone(session),
            used_at: Instant::now(),
            _token: token,
        });
        Ok(Document::new(&opened, Vec::new()))
    }

    /// Ends the visitor's login, with its tokens and its tails.
    pub(crate) fn close(&self, visitor: &Visitor) {
        if let Some(session) = &visitor.session {
            session.ended().cancel();
        }
        self.sweep(Duration::MAX);
    }

    /// Drops the tokens of logins that have ended, and those that have been `idle`.
    pub(crate) fn sweep(&self, idle: Duration) {
        let mut all = self.0.borrow_mut();
        all.retain(|held| held.used_at.elapsed() < idle && !held.session.ended().is_cancelled());
    }
}

fn let_in(sources: &Sources, connection: &ConnectionInfo, login: &Arc<Login>) -> Result<(), Error> {
    let authorizer = &sources.authorizer;
    // Other brokers take this one's word, which is worth no more than its list of users.
    authorizer.check_rule_age_for(login)?;
    let login = Some(Arc::clone(login));
    let caller = highwater_net::caller(authorizer, Some(connection), login, None, None);
    Ok(connection.take_place(&caller)?)
}
