//! The files of TLS as people have them, and why a certificate is refused, in plain words.
//!
//! Left out: encrypted keys and key stores. They are recognized, and the error says how to convert
//! them.

mod flaw;
pub(crate) mod pem;

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use webpki::EndEntityCert;

use crate::file::{self, Content};

pub use flaw::Flaw;
pub use pem::{Form, certificates, encode_certificates, encode_key, private_key};

/// Far above the bundle of all public authorities; a revocation list may have 400,000 entries.
const MAX_FILE_BYTES: usize = 32 << 20;

/// The cryptography of every TLS configuration. It is never the default of the process, which a
/// program that embeds a broker may have changed.
#[must_use]
#[expect(
    deprecated,
    reason = "for lack of post-quantum algorithms; see docs/decisions/0006-ring-for-tls.md"
)]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// What is wrong with the content of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// It holds nothing that is recognized.
    #[error("it contains no {}", .0.name())]
    Missing(Form),
    /// It holds something else.
    #[error(
        "it contains a {} where a {} is needed: {}",
        found.name(), wanted.name(), found.cure(*wanted)
    )]
    OtherForm {
        /// What it should hold.
        wanted: Form,
        /// What it holds.
        found: Form,
    },
    /// A block lacks its first or last line, or is not Base64.
    #[error("its PEM block {block} is cut off or corrupt: copy the file again from its source")]
    Damaged {
        /// Counted from 1.
        block: usize,
    },
    /// It has both PEM and binary data.
    #[error(
        "it mixes PEM and binary data: convert each list with `openssl crl -inform DER -in FILE` \
         before joining them"
    )]
    Mixed,
    /// The key is of a type or size that cannot be used.
    #[error(
        "its key is corrupt or of an unsupported type: use RSA with 2048 to 4096 bits, ECDSA with \
         P-256 or P-384, or Ed25519"
    )]
    UnsupportedKey,
    /// No certificate in it is for the key.
    #[error("it does not belong to the key")]
    OtherKey,
    /// The certificate cannot be used.
    #[error("{0}")]
    Flawed(Flaw),
}

/// Reads a file with certificates, a key or revocation lists.
///
/// # Errors
/// The file cannot be read, or is larger than 32 MiB.
pub fn read(path: &Path) -> io::Result<Content> {
    file::read(path, MAX_FILE_BYTES)
}

/// A certificate with its key.
#[derive(Debug)]
pub struct Identity {
    /// The certificate of the key, then its issuers in order, then any others of the file.
    pub chain: Vec<CertificateDer<'static>>,
    /// The private key.
    pub key: PrivateKeyDer<'static>,
}

impl Identity {
    /// Takes the contents of two files, which may be the same. The certificates may be in any
    /// order.
    ///
    /// # Errors
    /// What is wrong, after the form that the file at fault should have: [`Form::Certificate`] or
    /// [`Form::PrivateKey`].
    pub fn parse(certificate: &[u8], key: &[u8]) -> Result<Self, (Form, Error)> {
        let of_certificate = |error| (Form::Certificate, error);
        let of_key = |error| (Form::PrivateKey, error);
        let mut others = certificates(certificate).map_err(of_certificate)?;
        let key = private_key(key).map_err(of_key)?;
        let signer = any_supported_type(&key).ok();
        let public = signer.as_ref().and_then(|signer| signer.public_key());
        let public = public.ok_or(of_key(Error::UnsupportedKey))?;
        let is_own = |certificate: &CertificateDer<'_>| {
            let parsed = webpki::anchor_from_trusted_cert(certificate);
            parsed.is_ok_and(|parsed| *webpki::spki_for_anchor(&parsed) == *public)
        };
        let own = others.iter().position(is_own);
        let mut chain = vec![others.remove(own.unwrap_or_default())];
        if let Err(error) = EndEntityCert::try_from(&chain[0]) {
            let flaw = Flaw::of_webpki(&error).unwrap_or(Flaw::Unreadable);
            return Err(of_certificate(Error::Flawed(flaw)));
        }
        own.ok_or(of_certificate(Error::OtherKey))?;
        while let Some(issuer) = chain.last().and_then(|last| find_issuer(last, &others)) {
            chain.push(others.remove(issuer));
        }
        chain.append(&mut others);
        Ok(Self { chain, key })
    }
}

fn find_issuer(certificate: &CertificateDer<'_>, among: &[CertificateDer<'_>]) -> Option<usize> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    among.iter().position(|other| {
        let other = webpki::anchor_from_trusted_cert(other);
        other.is_ok_and(|other| *other.subject == *certificate.issuer())
    })
}

#[cfg(test)]
pub(crate) mod tests;
