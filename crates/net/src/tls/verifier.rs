//! Verifies the certificates of clients and of other brokers, and consults the revocation lists.

use std::sync::Arc;

use highwater_auth::revocation::{Refusal, RevocationLists};
use highwater_auth::tls::crypto_provider;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use webpki::{EndEntityCert, KeyUsage};

use super::error::Problem;
use super::refusal;

/// Accepts unrevoked certificates from the authorities.
#[derive(Debug)]
pub(super) struct Verifier {
    /// Does all but the revocation: it would take the first list of an issuer, and none of
    /// version 1.
    inner: Arc<dyn ClientCertVerifier>,
    authorities: Arc<RootCertStore>,
    lists: Arc<RevocationLists>,
}

impl Verifier {
    /// With `is_optional`, it also accepts clients without a certificate.
    pub(super) fn new(
        authorities: RootCertStore,
        lists: Arc<RevocationLists>,
        is_optional: bool,
    ) -> Result<Self, Problem> {
        let authorities = Arc::new(authorities);
        let provider = crypto_provider();
        let mut inner = WebPkiClientVerifier::builder_with_provider(authorities.clone(), provider);
        if is_optional {
            inner = inner.allow_unauthenticated();
        }
        let inner = inner.build();
        Ok(Self {
            inner: inner.map_err(|error| Problem::Unusable(error.to_string()))?,
            authorities,
            lists,
        })
    }
}

/// What `lists` say of a certificate; `None` if it is from none of the authorities.
pub(super) fn revocation_of(
    (authorities, lists): (&RootCertStore, &RevocationLists),
    certificate: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    now: UnixTime,
) -> Option<Result<(), Refusal>> {
    if lists.is_empty() {
        return Some(Ok(()));
    }
    // The verifiers of rustls do not tell which path they have found.
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    let path = certificate.verify_for_usage(
        crypto_provider().signature_verification_algorithms.all,
        &authorities.roots,
        intermediates,
        now,
        KeyUsage::client_auth(),
        None,
        None,
    );
    Some(lists.check(&path.ok()?))
}

/// The same as the outcome of a handshake.
pub(super) fn check(revocation: Option<Result<(), Refusal>>) -> Result<(), Error> {
    match revocation {
        Some(Ok(())) => Ok(()),
        Some(Err(Refusal::Revoked)) => Err(CertificateError::Revoked.into()),
        None | Some(Err(Refusal::Unknown)) => Err(CertificateError::UnknownRevocationStatus.into()),
    }
}

impl ClientCertVerifier for Verifier {
    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        refusal::note_shown(certificate);
        let verified = self
            .inner
            .verify_client_cert(certificate, intermediates, now)?;
        let trust = (&*self.authorities, &*self.lists);
        check(revocation_of(trust, certificate, intermediates, now)).map(|()| verified)
    }

    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
