//! Certificates that OpenSSL or Java accept and rustls refuses.

use rustls::CertificateError;

/// Why a certificate cannot be used, whoever issued it. The message says how to get one that can.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Flaw {
    /// It is not of X.509 version 3.
    #[error(
        "the certificate is of X.509 version 1, and version 3 is required: issue it again with an \
         extension such as subjectAltName (`openssl x509 -req -extfile FILE`)"
    )]
    Version,
    /// It is marked as that of an authority.
    #[error(
        "the certificate is marked as a CA (CA:TRUE), which a server or client must not show as \
         its own: issue it again with `-addext basicConstraints=critical,CA:FALSE`"
    )]
    Authority,
    /// It or one of its issuers has a key or a signature that cannot be verified.
    #[error(
        "the certificate or its issuer uses an unsupported algorithm, such as P-521, Ed448 or \
         SHA-1: use RSA with at least 2048 bits, P-256, P-384 or Ed25519, and SHA-256 or SHA-384"
    )]
    Algorithm,
    /// It has a critical extension that is not understood.
    #[error(
        "the certificate has a critical extension that is not supported: issue it again without \
         that extension, or with it not marked critical"
    )]
    CriticalExtension,
    /// It cannot be parsed.
    #[error("the certificate is corrupt: check it with `openssl x509 -text -in FILE`")]
    Unreadable,
}

impl Flaw {
    /// The flaw behind an error of a handshake, if it is one.
    pub fn of(error: &CertificateError) -> Option<Self> {
        match error {
            CertificateError::Other(other) => Self::of_webpki(other.0.downcast_ref()?),
            CertificateError::BadEncoding => Some(Self::Unreadable),
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
                Some(Self::Algorithm)
            }
            _ => None,
        }
    }

    /// The flaw behind an error of a verification, if it is one.
    pub fn of_webpki(error: &webpki::Error) -> Option<Self> {
        use webpki::Error;
        Some(match error {
            Error::UnsupportedCertVersion => Self::Version,
            Error::CaUsedAsEndEntity => Self::Authority,
            Error::UnsupportedSignatureAlgorithmContext(_)
            | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => Self::Algorithm,
            Error::UnsupportedCriticalExtension => Self::CriticalExtension,
            Error::BadDer | Error::BadDerTime | Error::TrailingData(_) => Self::Unreadable,
            _ => return None,
        })
    }
}
