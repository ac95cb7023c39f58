//! Verifies the certificates of clients and of other brokers, and consults the revocation lists.

use std::sync::Arc;

use highwater_auth::revocation::{Refusal, RevocationLists};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::ring;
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
        let (authorities, provider) = (Arc::new(authorities), ring::default_provider().into());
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

    fn check_revocation(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Refusal> {
        if self.lists.is_empty() {
            return Ok(());
        }
        // The inner verifier does not tell which path it has found.
        let certificate = EndEntityCert::try_from(certificate).map_err(|_| Refusal::Unknown)?;
        let path = certificate.verify_for_usage(
            ring::default_provider()
                .signature_verification_algorithms
                .all,
            &self.authorities.roots,
            intermediates,
            now,
            KeyUsage::client_auth(),
            None,
            None,
        );
        self.lists.check(&path.map_err(|_| Refusal::Unknown)?)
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
        match self.check_revocation(certificate, intermediates, now) {
            Ok(()) => Ok(verified),
            Err(Refusal::Revoked) => Err(CertificateError::Revoked.into()),
            Err(Refusal::Unknown) => Err(CertificateError::UnknownRevocationStatus.into()),
        }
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
