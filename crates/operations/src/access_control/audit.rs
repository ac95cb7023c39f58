//! Audit lines for changes of users, rules and quotas.

use highwater_access::{Change, QuotaChange};
use highwater_net::access::Caller;
use highwater_net::audit::Audit;
use highwater_proto::ApiError;

use super::ChangedRules;

/// Records a change that was made, or that may have been: then with the `error`.
pub(super) fn record(
    audit: &Audit,
    caller: &Caller,
    change: &Change,
    stored: &Result<ChangedRules, ApiError>,
) {
    let error = stored.as_ref().err();
    if error.is_some_and(ApiError::is_definite) {
        return;
    }
    let event = |name| {
        caller
            .event(name)
            .with_some("error", error.map(|error| error.reason))
    };
    match change {
        Change::User(name, action) => {
            audit.record(
                event("user_changed")
                    .with("user", name)
                    .with("action", action.name()),
            );
        }
        Change::Quota(QuotaChange { set, remove }) => {
            let mut event = event("quota_changed").with("entity", &set.entity);
            for (kind, limit) in &set.limits {
                event = event.with(kind.name(), limit.get());
            }
            audit.record(
                remove
                    .iter()
                    .fold(event, |event, kind| event.with(kind.name(), "none")),
            );
        }
        Change::Rules(_) if error.is_some() => audit.record(event("rules_changed")),
        Change::Rules(_) => {}
    }
    if let Ok((removed, added)) = stored {
        for (name, rules) in [("rule_removed", removed), ("rule_added", added)] {
            rules
                .iter()
                .for_each(|rule| audit.record(event(name).with("rule", rule)));
        }
    }
}
