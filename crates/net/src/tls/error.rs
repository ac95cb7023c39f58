//! Why TLS files cannot be used.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use highwater_auth::tls::Flaw;
use highwater_auth::{revocation, tls};

/// A TLS file that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{key} names {}: {problem}", path.display())]
pub struct Error {
    /// The key of the configuration that names the file.
    pub key: &'static str,
    /// The file.
    pub path: PathBuf,
    /// What is wrong with it.
    pub problem: Problem,
}

/// What is wrong with a file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// It cannot be read.
    #[error("it cannot be read: {0}")]
    Unreadable(io::Error),
    /// Never reported: see [`Content`](Self::Content). Programs may name it.
    #[error("it is not a PEM file: {0}")]
    Pem(rustls::pki_types::pem::Error),
    /// It contains no item of the required kind.
    #[error("it contains no {0}")]
    Missing(&'static str),
    /// Its content is damaged or of another form. The text says what to do.
    #[error("{0}")]
    Content(String),
    /// The TLS library rejects it.
    #[error("it cannot be used: {0}")]
    Unusable(String),
    /// The certificate is that of an authority. Some clients accept it, and Highwater's do not.
    #[error("{}", Flaw::Authority)]
    Authority,
    /// The certificate does not fit the key.
    #[error("it does not belong to the key that server.tls.key names")]
    OtherKey,
    /// The certificate is not this broker's.
    #[error(
        "other brokers accept only a certificate for the name {wanted}, and this one is for {}",
        if names.is_empty() { "none".to_owned() } else { names.join(", ") }
    )]
    OtherBroker {
        /// The name of this broker.
        wanted: String,
        /// The names in the certificate.
        names: Vec<String>,
    },
    /// The certificate has expired.
    #[error(
        "it expired {ago} ago and is refused. Renew it, with any intermediate certificate in its \
         file; the broker reads a replaced file automatically"
    )]
    Expired {
        /// Since then.
        ago: Age,
    },
    /// The certificate is not valid yet.
    #[error("it becomes valid only in {wait}: is the clock of this machine right?")]
    NotValidYet {
        /// Until then.
        wait: Age,
    },
    /// The certificate lacks the required key usage.
    #[error(
        "it is not for {0}. A broker shows it to others as a server and as a client: its extended \
         key usages must be both serverAuth and clientAuth, or none at all"
    )]
    OtherUsage(Usage),
    /// The certificate is from another authority, or an intermediate certificate is missing or
    /// wrong.
    #[error("brokers that trust what server.tls.peer_ca names would not accept it: {0}")]
    Untrusted(String),
    /// A renewed certificate lacks a host that the broker advertises.
    #[error("it is not for {0}, which this broker advertises: issue it for that name too")]
    LostHost(String),
}

impl Problem {
    /// Whether the problem holds regardless of this machine's clock and of the authorities that
    /// other brokers trust.
    pub(super) fn is_certain(&self) -> bool {
        !matches!(self, Self::NotValidYet { .. } | Self::Untrusted(_))
    }
}

impl From<tls::Error> for Problem {
    fn from(error: tls::Error) -> Self {
        match error {
            tls::Error::Missing(form) => Self::Missing(form.name()),
            tls::Error::OtherKey => Self::OtherKey,
            error => Self::Content(error.to_string()),
        }
    }
}

impl From<revocation::Error> for Problem {
    fn from(error: revocation::Error) -> Self {
        match error {
            revocation::Error::File(error) => error.into(),
            error => Self::Content(error.to_string()),
        }
    }
}

/// The role in which a certificate is presented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// As a server.
    Server,
    /// As a client.
    Client,
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Server => "servers (serverAuth)",
            Self::Client => "clients (clientAuth)",
        })
    }
}

/// A span of time in the largest unit that fills it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Age(pub Duration);

impl fmt::Display for Age {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const UNITS: [(u64, &str); 3] = [(86_400, "day"), (3_600, "hour"), (60, "minute")];
        let seconds = self.0.as_secs();
        let unit = UNITS.iter().find(|(length, _)| seconds >= *length);
        let (length, name) = unit.copied().unwrap_or((1, "second"));
        let count = seconds / length;
        write!(f, "{count} {name}{}", if count == 1 { "" } else { "s" })
    }
}
