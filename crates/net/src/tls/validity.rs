//! Whether others accept a certificate: its validity period, its key usages and its issuer.

use std::time::Duration;

use highwater_auth::certificate::Names;
use highwater_auth::tls::Flaw;
use highwater_auth::tls::crypto_provider;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, Error, KeyUsage};

use super::error::{Age, Problem, Usage};

impl Usage {
    fn key_usage(self) -> KeyUsage {
        match self {
            Self::Server => KeyUsage::server_auth(),
            Self::Client => KeyUsage::client_auth(),
        }
    }
}

/// Checks that brokers that trust `authorities` accept the first certificate of `chain` at `now`,
/// for both server and client use.
pub(super) fn check_between_brokers(
    chain: &[CertificateDer<'_>],
    authorities: &[TrustAnchor<'_>],
    now: UnixTime,
) -> Result<(), Problem> {
    for usage in [Usage::Server, Usage::Client] {
        verify(chain, authorities, now, usage).map_err(|error| problem(&error, now, usage))?;
    }
    Ok(())
}

/// Checks a server certificate as far as possible without knowing its clients' trusted authorities
/// or strictness.
pub(super) fn check_for_clients(
    chain: &[CertificateDer<'_>],
    now: UnixTime,
) -> Result<(), Problem> {
    let verified = verify(chain, &[], now, Usage::Server);
    if matches!(verified, Err(Error::CaUsedAsEndEntity)) {
        return Err(Problem::Authority);
    }
    match verified.map_err(|error| problem(&error, now, Usage::Server)) {
        Ok(()) | Err(Problem::Untrusted(_)) => Ok(()),
        wrong => wrong,
    }
}

/// The last second in which `chain` is valid, since the Unix epoch. An intermediate certificate
/// that has expired by `now` does not count: files keep old cross-signatures that nobody needs.
pub(super) fn end_of(chain: &[CertificateDer<'_>], now: UnixTime) -> Option<u64> {
    let end = |one: &CertificateDer<'_>| u64::try_from(Names::of(one)?.not_after).ok();
    let (own, intermediates) = chain.split_first()?;
    let others = intermediates.iter().filter_map(end);
    Some(
        others
            .filter(|it| *it >= now.as_secs())
            .fold(end(own)?, u64::min),
    )
}

fn verify(
    chain: &[CertificateDer<'_>],
    authorities: &[TrustAnchor<'_>],
    now: UnixTime,
    usage: Usage,
) -> Result<(), Error> {
    let (certificate, intermediates) = chain.split_first().ok_or(Error::BadDer)?;
    let certificate = EndEntityCert::try_from(certificate)?;
    let algorithms = crypto_provider().signature_verification_algorithms;
    let verified = certificate.verify_for_usage(
        algorithms.all,
        authorities,
        intermediates,
        now,
        usage.key_usage(),
        None,
        None,
    );
    verified.map(drop)
}

fn problem(error: &Error, now: UnixTime, usage: Usage) -> Problem {
    let between = |earlier: UnixTime, later: UnixTime| {
        Age(Duration::from_secs(
            later.as_secs().saturating_sub(earlier.as_secs()),
        ))
    };
    match error {
        Error::CertExpired { not_after, .. } => Problem::Expired {
            ago: between(*not_after, now),
        },
        Error::CertNotValidYet { not_before, .. } => Problem::NotValidYet {
            wait: between(now, *not_before),
        },
        Error::RequiredEkuNotFoundContext(_) => Problem::OtherUsage(usage),
        Error::UnknownIssuer => Problem::Untrusted(
            "another CA issued it, or the file lacks an intermediate certificate".to_owned(),
        ),
        error => Problem::Untrusted(
            Flaw::of_webpki(error).map_or_else(|| error.to_string(), |flaw| flaw.to_string()),
        ),
    }
}
