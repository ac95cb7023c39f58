//! Tracks when each health finding first appeared. Pure.

use std::collections::BTreeMap;

use highwater_proto::FindingReason;
use highwater_storage::LogId;

use super::HealthFinding;

/// Which log a finding is about, or the data directory; and its reason.
type Subject = (Option<LogId>, FindingReason);

/// When each current finding first appeared, in milliseconds since the Unix epoch.
#[derive(Debug, Default)]
pub(super) struct FirstFound(BTreeMap<Subject, i64>);

impl FirstFound {
    /// Stamps a finding with the time it was first seen.
    pub(super) fn date(&mut self, log: Option<LogId>, finding: &mut HealthFinding, now_ms: i64) {
        let subject = (log, finding.reason);
        finding.since_ms = Some(*self.0.entry(subject).or_insert(now_ms));
    }

    /// Stamps each finding with the time it was first seen. A finding that clears and returns gets
    /// a new time.
    pub(super) fn date_all<'a>(
        &mut self,
        found: impl IntoIterator<Item = &'a mut (Option<LogId>, HealthFinding)>,
        now_ms: i64,
    ) {
        let before = std::mem::take(&mut self.0);
        for (log, finding) in found {
            let subject = (*log, finding.reason);
            let since_ms = before.get(&subject).copied().unwrap_or(now_ms);
            finding.since_ms = Some(since_ms);
            self.0.insert(subject, since_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::{HealthState, finding};

    fn of(log: Option<u64>, reason: FindingReason) -> (Option<LogId>, HealthFinding) {
        let finding = finding(HealthState::Critical, reason, String::new());
        (log.map(LogId), finding)
    }

    #[test]
    fn what_goes_on_keeps_its_date_and_what_comes_back_gets_another() {
        let mut first_found = FirstFound::default();
        let mut look = |now_ms, found: &[(Option<u64>, FindingReason)]| {
            let mut found: Vec<_> = found
                .iter()
                .map(|(log, reason)| of(*log, *reason))
                .collect();
            first_found.date_all(&mut found, now_ms);
            let since = found.iter().map(|(_, finding)| finding.since_ms.unwrap());
            since.collect::<Vec<_>>()
        };
        let (full, failed) = (
            (None, FindingReason::DiskFull),
            (Some(1), FindingReason::LogFailed),
        );
        assert_eq!(look(10, &[full]), [10]);
        assert_eq!(
            look(20, &[full, failed, (Some(2), FindingReason::LogFailed)]),
            [10, 20, 20]
        );
        assert_eq!(look(30, &[failed]), [20]);
        assert_eq!(look(40, &[failed, full]), [20, 40]);
        assert_eq!(look(50, &[(Some(1), FindingReason::LogDamaged)]), [50]);
    }

    #[test]
    fn what_is_found_alone_has_the_same_date() {
        let mut first_found = FirstFound::default();
        let (log, mut finding) = of(Some(1), FindingReason::LogFailed);
        first_found.date(log, &mut finding, 10);
        assert_eq!(finding.since_ms, Some(10));
        let mut all = [of(Some(1), FindingReason::LogFailed)];
        first_found.date_all(&mut all, 20);
        assert_eq!(all[0].1.since_ms, Some(10));
        first_found.date(log, &mut finding, 30);
        assert_eq!(finding.since_ms, Some(10));
    }
}
