//! Client TLS: trusted authorities and the client certificate.

use std::error::Error as StdError;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use highwater_auth::tls::{self, Flaw, Form};
use highwater_proto::TLS_ONLY;
use rustls::{AlertDescription, CertificateError};
use tonic::transport::{Certificate, ClientTlsConfig, Identity};

use crate::Error;

/// Name of the setting in errors.
const SETTING: &str = "tls";

/// Settings for connections with TLS: which authorities the client trusts, and its own certificate.
///
/// The certificate of a broker must name the host at which the client reaches it.
///
/// Certificates and keys are PEM, with or without a byte-order mark and also in UTF-16, or DER. A
/// chain may be in any order. Encrypted keys and key stores must be converted first.
///
/// A running client takes up renewed files within 30 seconds, and before it connects again.
///
/// ```no_run
/// # async fn connect() -> Result<(), highwater_client::Error> {
/// use highwater_client::{Client, Tls};
///
/// let tls = Tls::new().ca_file("ca.pem")?;
/// let client = Client::builder().tls(tls).connect("broker-1.example.com:7410").await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Default)]
#[must_use]
pub struct Tls {
    authorities: Vec<Input>,
    identity: Option<(Input, Input)>,
}

/// The content of a file, and its path if the client has read it.
#[derive(Clone, PartialEq)]
struct Input {
    content: Vec<u8>,
    path: Option<PathBuf>,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}

impl Tls {
    /// Trusts the authorities that this machine trusts, and has no certificate of its own.
    pub fn new() -> Self {
        Self::default()
    }

    /// Trusts the authorities with these certificates, as PEM text, instead of those that the
    /// machine trusts.
    pub fn ca_pem(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.authorities.push(Input::given(pem));
        self
    }

    /// Reads the certificates for [`Tls::ca_pem`] from a file.
    ///
    /// # Errors
    /// [`Error::Config`] when the file cannot be read.
    pub fn ca_file(mut self, path: impl AsRef<Path>) -> Result<Self, Error> {
        self.authorities.push(Input::read(path.as_ref())?);
        Ok(self)
    }

    /// Sets the client's own certificate, followed by any intermediate ones, and its private key,
    /// for brokers that ask for them. Both are PEM text.
    pub fn identity_pem(
        mut self,
        certificate: impl Into<Vec<u8>>,
        key: impl Into<Vec<u8>>,
    ) -> Self {
        self.identity = Some((Input::given(certificate), Input::given(key)));
        self
    }

    /// Reads the certificate and the key for [`Tls::identity_pem`] from files.
    ///
    /// # Errors
    /// [`Error::Config`] when a file cannot be read.
    pub fn identity_files(
        mut self,
        certificate: impl AsRef<Path>,
        key: impl AsRef<Path>,
    ) -> Result<Self, Error> {
        self.identity = Some((
            Input::read(certificate.as_ref())?,
            Input::read(key.as_ref())?,
        ));
        Ok(self)
    }

    /// Converts the settings to tonic's type.
    pub(crate) fn config(&self) -> Result<ClientTlsConfig, Error> {
        let mut config = ClientTlsConfig::new();
        if self.authorities.is_empty() {
            config = config.with_native_roots();
        }
        for input in &self.authorities {
            let found = tls::certificates(&input.content);
            let found = found.map_err(|error| input.unusable("CA", error))?;
            config = config.ca_certificate(Certificate::from_pem(tls::encode_certificates(&found)));
        }
        let Some((certificate, key)) = &self.identity else {
            return Ok(config);
        };
        let identity = tls::Identity::parse(&certificate.content, &key.content);
        let identity = identity.map_err(|(form, error)| match form {
            Form::PrivateKey => key.unusable("key", error),
            _ => certificate.unusable("certificate", error),
        })?;
        let chain = tls::encode_certificates(&identity.chain);
        Ok(config.identity(Identity::from_pem(chain, tls::encode_key(&identity.key))))
    }

    /// The settings with what their files hold now, if that is new and usable. In the middle of a
    /// renewal the key may be that of the other certificate.
    pub(crate) fn renewed(&self) -> Option<Self> {
        let mut new = self.clone();
        let identity = new
            .identity
            .iter_mut()
            .flat_map(|(one, other)| [one, other]);
        for input in new.authorities.iter_mut().chain(identity) {
            // A pipe cannot be read again.
            if let Some(path) = input.path.clone().filter(|path| path.is_file()) {
                *input = Input::read(&path).ok()?;
            }
        }
        let is_same = new.authorities == self.authorities && new.identity == self.identity;
        (!is_same && new.check().is_ok()).then_some(new)
    }

    /// Validates the settings as far as possible without connecting.
    pub(crate) fn check(&self) -> Result<(), Error> {
        self.config().map(drop)
    }
}

impl Input {
    fn given(content: impl Into<Vec<u8>>) -> Self {
        Self {
            content: content.into(),
            path: None,
        }
    }

    fn read(path: &Path) -> Result<Self, Error> {
        let content = tls::read(path);
        let content =
            content.map_err(|error| wrong(format!("cannot read {}: {error}", path.display())))?;
        Ok(Self {
            content: content.to_vec(),
            path: Some(path.to_owned()),
        })
    }

    fn unusable(&self, role: &str, error: tls::Error) -> Error {
        let path = self
            .path
            .as_ref()
            .map(|path| format!(" {}", path.display()));
        let path = path.unwrap_or_default();
        wrong(format!("cannot use the {role} file{path}: {error}"))
    }
}

fn wrong(problem: impl Into<String>) -> Error {
    Error::config(SETTING, problem.into())
}

/// The alerts with which a broker rejects a client certificate, or the lack of one.
const OF_CERTIFICATES: &[AlertDescription] = &[
    AlertDescription::CertificateRequired,
    AlertDescription::UnknownCA,
    AlertDescription::DecryptError,
    AlertDescription::BadCertificate,
    AlertDescription::CertificateUnknown,
    AlertDescription::CertificateExpired,
    AlertDescription::CertificateRevoked,
    AlertDescription::UnsupportedCertificate,
    AlertDescription::AccessDenied,
];

/// The TLS problem that prevented a connection.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TlsProblem {
    /// The client began without TLS.
    #[error("the broker requires TLS, and the client connected without it")]
    Needed,
    /// The broker does not speak TLS.
    #[error("the broker responded without TLS")]
    NotSpoken,
    /// The broker's certificate is not signed by an authority that the client trusts.
    #[error("the broker's certificate is not signed by a trusted CA")]
    Untrusted,
    /// The broker's certificate has expired.
    #[error("the broker's certificate has expired")]
    Expired,
    /// The broker's certificate is not valid yet.
    #[error("the broker's certificate is not valid yet: are the clocks right?")]
    NotYetValid,
    /// The broker's certificate is not valid for the host that the client connected to.
    #[error("the broker's certificate is for another host: {0}")]
    OtherHost(String),
    /// The broker's certificate is of a kind that the client cannot use, whoever issued it.
    #[error("the broker's certificate cannot be used: {0}")]
    Unsupported(String),
    /// The broker requires a client certificate.
    #[error("the broker requires a client certificate, and none is configured")]
    CertificateWanted,
    /// The broker refuses the client's certificate.
    #[error("the broker refused the client's certificate")]
    CertificateRefused,
    /// The broker refuses the client's certificate as one of the wrong kind.
    #[error(
        "the broker refused the client's certificate, which probably lacks the extended key usage \
         clientAuth"
    )]
    CertificateNotForClients,
    /// Something else.
    #[error("TLS failed: {0}")]
    Other(String),
}

impl TlsProblem {
    /// The TLS problem that caused an error, including a lack of TLS.
    pub(crate) fn of(error: &(dyn StdError + 'static)) -> Option<Self> {
        let mut next = Some(error);
        while let Some(error) = next {
            if let Some(problem) = rustls_error(error) {
                return Some(Self::of_rustls(problem));
            }
            let text = error.to_string();
            if text.contains(TLS_ONLY) {
                return Some(Self::Needed);
            }
            // HTTP/2 keeps only the text of a certificate alert that arrives after the handshake.
            let said = |alert: &AlertDescription| {
                text.contains(&rustls::Error::AlertReceived(*alert).to_string())
            };
            if let Some(alert) = OF_CERTIFICATES.iter().find(|alert| said(alert)) {
                return Some(Self::of_alert(*alert));
            }
            next = error.source();
        }
        None
    }

    fn of_rustls(error: &rustls::Error) -> Self {
        match error {
            rustls::Error::InvalidCertificate(problem) => Self::of_certificate(problem),
            // The first bytes of a server that does not speak TLS.
            rustls::Error::InvalidMessage(_) => Self::NotSpoken,
            rustls::Error::AlertReceived(alert) if OF_CERTIFICATES.contains(alert) => {
                Self::of_alert(*alert)
            }
            error => Self::Other(error.to_string()),
        }
    }

    fn of_alert(alert: AlertDescription) -> Self {
        match alert {
            AlertDescription::CertificateRequired => Self::CertificateWanted,
            AlertDescription::UnsupportedCertificate => Self::CertificateNotForClients,
            _ => Self::CertificateRefused,
        }
    }

    fn of_certificate(problem: &CertificateError) -> Self {
        match problem {
            // The latter: an authority of the same name with another key.
            CertificateError::UnknownIssuer | CertificateError::BadSignature => Self::Untrusted,
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => Self::Expired,
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                Self::NotYetValid
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                Self::OtherHost(problem.to_string())
            }
            problem => match Flaw::of(problem) {
                Some(flaw) => Self::Unsupported(flaw.to_string()),
                None => Self::Other(problem.to_string()),
            },
        }
    }
}

/// Finds a rustls error, even inside an I/O error.
fn rustls_error<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a rustls::Error> {
    let inside = || error.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref();
    error.downcast_ref().or_else(inside)
}
