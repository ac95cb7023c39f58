//! Health findings about this broker's certificate and its other TLS files.

use std::time::Duration;

use highwater_proto::FindingReason;

use super::{HealthFinding, HealthState, finding};
use crate::tls::{Age, Part, Tls};

/// How long before its expiry a certificate is reported: enough time to renew it manually.
const NOTICE: Duration = Duration::from_secs(14 * 86_400);

/// The findings at `now`, in seconds since the Unix epoch.
pub(super) fn findings(tls: &Tls, now: u64) -> Vec<HealthFinding> {
    let mut findings = Vec::from_iter(tls.certificate_end().and_then(|end| expiry(end, now)));
    for (part, problem) in tls.unused() {
        let (state, effect) = match part {
            Part::Revocations | Part::PeerRevocations => (
                HealthState::Critical,
                "The previous lists stay in use, so a certificate that was revoked since is \
                 accepted",
            ),
            Part::ClientAuthorities | Part::Own => (
                HealthState::Warning,
                "The previous files stay in use, and a restart may fail",
            ),
        };
        let message = format!("{problem}. {effect}");
        findings.push(finding(state, FindingReason::TlsFileNotUsed, message));
    }
    for message in tls.kept_lists() {
        findings.push(finding(
            HealthState::Critical,
            FindingReason::TlsFileNotUsed,
            message,
        ));
    }
    for message in tls.unverified_lists() {
        findings.push(finding(
            HealthState::Warning,
            FindingReason::RevocationListUnverified,
            message,
        ));
    }
    for message in tls.overdue_lists(now) {
        findings.push(finding(
            HealthState::Warning,
            FindingReason::RevocationListExpired,
            message,
        ));
    }
    findings
}

/// The finding, if any, that a certificate valid until `end` expires soon or has expired. Both
/// times are seconds since the Unix epoch.
fn expiry(end: u64, now: u64) -> Option<HealthFinding> {
    const REMEDY: &str = "Replace the file that server.tls.certificate names, and the key with it: \
        the broker reads them without a restart. Intermediate certificates in it count too";
    if now > end {
        let ago = Age(Duration::from_secs(now - end));
        let message = format!(
            "the certificate of this broker expired {ago} ago: clients and brokers that check it \
             cannot connect. {REMEDY}"
        );
        return Some(finding(
            HealthState::Critical,
            FindingReason::CertificateExpired,
            message,
        ));
    }
    let left = Duration::from_secs(end - now);
    (left < NOTICE).then(|| {
        let message = format!(
            "the certificate of this broker expires in {}. {REMEDY}",
            Age(left)
        );
        finding(
            HealthState::Warning,
            FindingReason::CertificateExpires,
            message,
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_certificate_is_told_two_weeks_before_and_is_worse_after_it() {
        const DAY: u64 = 86_400;
        let told = |now| expiry(100 * DAY, now).map(|told| (told.state, told.message));
        assert_eq!(told(86 * DAY), None);
        let (state, message) = told(97 * DAY).unwrap();
        assert_eq!(state, HealthState::Warning);
        assert!(message.contains("expires in 3 days. "), "{message}");
        assert_eq!(told(100 * DAY).unwrap().0, HealthState::Warning);
        let (state, message) = told(102 * DAY).unwrap();
        assert_eq!(state, HealthState::Critical);
        assert!(message.contains("expired 2 days ago"), "{message}");
    }
}
