//! Health findings about the clock. Pure.

use highwater_net::health::{HealthFinding, HealthState, finding};
use highwater_proto::FindingReason;

use super::judgement::{Cause, Doubt, Vote, is_usual};

/// What the broker does while its clock is in doubt.
const KEPT: &str = "removes no records, committed offsets or producers by their age";

/// The clock finding, if any. `notable_lead_ms` is how far the clock is ahead of the other brokers'
/// clocks.
pub fn clock_finding(doubt: Option<Doubt>, notable_lead_ms: Option<i64>) -> Option<HealthFinding> {
    let message = match doubt {
        Some(doubt) => of_doubt(doubt),
        None => None,
    };
    let of_difference = |lead_ms: i64| {
        format!(
            "this broker's clock is {} most brokers that respond. Up to 5 minutes do no harm. \
             Check the time service of its machine",
            against(lead_ms, "that of"),
        )
    };
    let message = message.or_else(|| notable_lead_ms.map(of_difference))?;
    Some(finding(
        HealthState::Warning,
        FindingReason::ClockSkew,
        message,
    ))
}

fn of_doubt(doubt: Doubt) -> Option<String> {
    if let Vote::Against {
        ahead_ms,
        is_outvoted,
    } = doubt.vote
    {
        return Some(if is_outvoted {
            format!(
                "this broker's clock is {} most brokers. Until the clock is corrected, the broker \
                 {KEPT}, and others lead in its place if they can. Set the clock, and check the \
                 time service of the machine",
                against(ahead_ms, "that of")
            )
        } else {
            format!(
                "this broker's clock is {} another broker, and there is no majority that knows \
                 which of them is right. Until they agree the broker {KEPT}. Set the wrong clock, \
                 and check the time services of the machines",
                against(ahead_ms, "that of")
            )
        });
    }
    if doubt.vote == Vote::For {
        return None;
    }
    let minutes = doubt.ends_in_ms.unwrap_or_default().div_ceil(60_000);
    let then = format!(
        "The broker {KEPT} for another {minutes} min. If the time is right, no action is needed; \
         to keep records that have expired meanwhile, raise their retention.ms. If it is wrong, \
         set the clock before that"
    );
    match doubt.cause {
        Cause::LastTime { ahead_ms } => {
            let ahead_ms = ahead_ms.filter(|ahead_ms| !is_usual(*ahead_ms))?;
            let by = against(ahead_ms, "the time at which this broker ran last");
            Some(format!("the clock is {by}. {then}"))
        }
        Cause::Jump { ahead_ms } if is_usual(ahead_ms) => None,
        Cause::Jump { ahead_ms } => {
            let (by, way) = (in_words(ahead_ms), way(ahead_ms));
            Some(format!(
                "the clock jumped {by} {way}: it was set, or the machine slept. {then}"
            ))
        }
        Cause::Others { ahead_ms } => {
            let by = against(ahead_ms, "that of other brokers");
            Some(format!(
                "the clock was {by} when they were heard last. {then}"
            ))
        }
    }
}

/// `2 hours ahead of ...`, `3 minutes behind ...`.
fn against(ahead_ms: i64, what: &str) -> String {
    let side = if ahead_ms < 0 { "behind" } else { "ahead of" };
    format!("{} {side} {what}", in_words(ahead_ms))
}

fn way(ahead_ms: i64) -> &'static str {
    if ahead_ms < 0 { "back" } else { "ahead" }
}

/// A duration, rounded, in the largest unit that fits at least twice.
fn in_words(span_ms: i64) -> String {
    let seconds = (span_ms.unsigned_abs() + 500) / 1_000;
    let units = [(86_400, "days"), (3_600, "hours"), (60, "minutes")];
    let unit = units.iter().find(|(unit, _)| seconds >= 2 * unit);
    let (unit, name) = unit.copied().unwrap_or((1, "seconds"));
    format!("{} {name}", (seconds + unit / 2) / unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    fn told(cause: Cause, vote: Vote) -> Option<String> {
        let doubt = Doubt {
            cause,
            vote,
            ends_in_ms: Some(3_500_000),
        };
        clock_finding(Some(doubt), None).map(|finding| finding.message)
    }

    #[test]
    fn who_is_outvoted_is_told_by_how_much_and_what_to_do() {
        let ahead_ms = 8 * 24 * HOUR_MS;
        let vote = |is_outvoted| Vote::Against {
            ahead_ms,
            is_outvoted,
        };
        let outvoted = told(Cause::Others { ahead_ms }, vote(true)).unwrap();
        assert!(outvoted.contains("8 days ahead of that of most brokers"));
        assert!(outvoted.contains("others lead in its place"));
        let undecided = told(Cause::Others { ahead_ms }, vote(false)).unwrap();
        assert!(undecided.contains("which of them is right"));
    }

    #[test]
    fn a_night_without_the_broker_is_not_worth_telling_and_a_month_is() {
        let last = |hours: i64| {
            let ahead_ms = Some(hours * HOUR_MS);
            told(Cause::LastTime { ahead_ms }, Vote::Unheard)
        };
        let jump = |hours: i64| {
            let ahead_ms = hours * HOUR_MS;
            told(Cause::Jump { ahead_ms }, Vote::Unheard)
        };
        for none in [last(10), jump(10)] {
            assert_eq!(none, None);
        }
        assert_eq!(in_words(30 * 24 * HOUR_MS - 70), "30 days");
        let month = last(30 * 24).unwrap();
        assert!(month.contains("30 days ahead of the time"), "{month}");
        assert!(month.contains("for another 59 min"), "{month}");
        assert!(last(-1).unwrap().contains("60 minutes behind"));
        assert!(jump(-3).unwrap().contains("jumped 3 hours back"));
        assert_eq!(
            told(Cause::LastTime { ahead_ms: None }, Vote::Unheard),
            None
        );
        let agreed = Cause::Jump {
            ahead_ms: 99 * HOUR_MS,
        };
        assert_eq!(told(agreed, Vote::For), None);
    }

    #[test]
    fn a_difference_that_does_no_harm_is_told() {
        assert_eq!(clock_finding(None, None), None);
        let finding = clock_finding(None, Some(-45_000)).unwrap();
        assert_eq!(finding.reason, FindingReason::ClockSkew);
        assert!(finding.message.contains("45 seconds behind that of most"));
    }

    #[test]
    fn a_doubt_either_lets_delays_end_or_is_a_finding() {
        let restart = |ahead_ms| Cause::LastTime {
            ahead_ms: Some(ahead_ms),
        };
        let against = Vote::Against {
            ahead_ms: 320_000,
            is_outvoted: true,
        };
        for (cause, vote, allows) in [
            (restart(320_000), Vote::For, true),
            (restart(320_000), Vote::Unheard, true),
            (restart(320_000), against, false),
            (restart(-320_000), Vote::Unheard, false),
            (restart(i64::MAX), Vote::Unheard, false),
            (restart(i64::MAX), Vote::For, true),
            (Cause::Jump { ahead_ms: 320_000 }, Vote::Unheard, true),
            (Cause::Others { ahead_ms: 320_000 }, Vote::Unheard, false),
        ] {
            let doubt = Doubt {
                cause,
                vote,
                ends_in_ms: Some(1),
            };
            assert_eq!(doubt.allows_delays(), allows, "{doubt:?}");
            assert_eq!(clock_finding(Some(doubt), None).is_none(), allows);
        }
    }
}
