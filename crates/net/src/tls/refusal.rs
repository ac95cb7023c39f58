//! Handshakes that fail over the other end's certificate: whose it was, and why it was refused.

use std::cell::Cell;
use std::fmt;
use std::io;
use std::net::IpAddr;

use futures::FutureExt as _;
use highwater_access::Method;
use highwater_auth::certificate::Names;
use highwater_auth::tls::Flaw;
use prometheus::IntCounterVec;
use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error};

use crate::audit::{Audit, Event};

tokio::task_local! {
    /// The certificate in the handshake that is being polled. The verifier is shared by all
    /// connections, and rustls keeps nothing of a certificate that it refuses.
    static SHOWN: Cell<Option<CertificateDer<'static>>>;
}

/// Runs a handshake, and also returns the certificate that the other end showed in it.
///
/// An `async` function or block would hold the handshake twice, for each half-open connection.
pub(crate) fn noting_certificate<T>(
    handshake: impl Future<Output = T>,
) -> impl Future<Output = (T, Option<CertificateDer<'static>>)> {
    let noting = handshake.map(|ended| (ended, SHOWN.with(Cell::take)));
    SHOWN.scope(Cell::new(None), noting)
}

pub(super) fn note_shown(certificate: &CertificateDer<'_>) {
    let note = |shown: &Cell<_>| shown.set(Some(certificate.clone().into_owned()));
    // Outside of `noting_certificate` nobody asks.
    SHOWN.try_with(note).unwrap_or_default();
}

/// A certificate that is refused, or the lack of one.
#[derive(Debug)]
pub struct Refusal {
    /// As in the other failed logins.
    cause: &'static str,
    /// Which check failed, where the cause leaves that open.
    check: Option<&'static str>,
    /// The same for people.
    problem: String,
    /// What the certificate claims. Anybody can make one that claims anything.
    names: Option<Names>,
}

impl Refusal {
    /// `None` if the handshake failed for another reason.
    pub fn of(error: &io::Error, shown: Option<&CertificateDer<'_>>) -> Option<Self> {
        let (cause, check, problem) = match error.get_ref()?.downcast_ref::<Error>() {
            Some(Error::NoCertificatesPresented) => {
                let problem = "the client shows no certificate: it has none, or one from another \
                    CA or with an unsupported key";
                ("no_credential", None, problem.to_owned())
            }
            Some(Error::InvalidCertificate(error)) => classify(error),
            None if error.kind() == io::ErrorKind::PermissionDenied => {
                ("invalid_name", None, error.to_string())
            }
            _ => return None,
        };
        Some(Self {
            cause,
            check,
            problem,
            names: shown.and_then(Names::of),
        })
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.names {
            Some(names) => write!(f, "{} (subject {:.256})", self.problem, names.distinguished),
            None => f.write_str(&self.problem),
        }
    }
}

fn classify(error: &CertificateError) -> (&'static str, Option<&'static str>, String) {
    let invalid = |check, problem: String| ("invalid_certificate", Some(check), problem);
    if let Some(flaw) = Flaw::of(error) {
        let check = match flaw {
            Flaw::Version => "version",
            Flaw::Authority => "usage",
            Flaw::Algorithm => "algorithm",
            _ => "format",
        };
        return invalid(check, flaw.to_string());
    }
    match error {
        CertificateError::Revoked => {
            let problem = "the certificate or its issuer is in server.tls.client_revoked, or for \
                a broker in server.tls.peer_revoked";
            ("revoked", None, problem.to_owned())
        }
        CertificateError::UnknownRevocationStatus => {
            let problem = "no list of its issuer in server.tls.client_revoked, or for a broker in \
                server.tls.peer_revoked, has that issuer's signature: get the list \
                again from the CA";
            invalid("revocation", problem.to_owned())
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            ("expired", None, error.to_string())
        }
        CertificateError::NotValidYetContext { .. } => invalid("not_before", error.to_string()),
        CertificateError::InvalidPurposeContext { .. } => invalid("usage", error.to_string()),
        CertificateError::UnknownIssuer => {
            let problem = "the certificate is from a CA that is not trusted, or comes without its \
                intermediate certificates";
            invalid("issuer", problem.to_owned())
        }
        CertificateError::BadSignature => invalid("signature", error.to_string()),
        _ => invalid("other", error.to_string()),
    }
}

/// Where refusals are recorded.
#[derive(Debug)]
pub(super) struct Recorder {
    pub(super) audit: Audit,
    /// By method and cause.
    pub(super) failures: IntCounterVec,
}

impl Recorder {
    pub(super) fn record(&self, refusal: &Refusal, listener: &str, from: IpAddr) {
        let (method, names) = (Method::Certificate.name(), refusal.names.as_ref());
        self.failures
            .with_label_values(&[method, refusal.cause])
            .inc();
        let event = Event::new("login_failed")
            .with("from", from.to_canonical())
            .with("listener", listener)
            .with("method", method)
            .with_some("subject", names.map(|names| &names.distinguished))
            .with_some("issuer", names.map(|names| &names.issuer))
            .with_some("serial", names.map(|names| &names.serial))
            .with("cause", refusal.cause)
            .with_some("check", refusal.check);
        self.audit.record_repeated(event);
    }
}
