//! Logins and the audit log.

use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec};

use super::catalog::Catalog;

/// Metrics of current logins and of login attempts.
#[derive(Clone, Debug)]
pub struct Logins {
    pub open: IntGaugeVec,
    pub failures: IntCounterVec,
    pub(crate) anonymous_requests: IntCounter,
    pub pending: IntGauge,
    pub(crate) pending_dropped: IntCounter,
    pub(crate) token_keys_age: IntGauge,
    pub audit_dropped: IntCounter,
}

impl Logins {
    pub(super) fn new(catalog: &mut Catalog) -> Self {
        catalog.section("Logins");
        Self {
            open: catalog.gauges(
                "highwater_logins",
                "Authenticated logins that are currently in use",
                &["method"],
            ),
            failures: catalog.counters(
                "highwater_login_failures_total",
                "Failed authentication attempts. The audit log has the user and the address",
                &["method", "cause"],
            ),
            anonymous_requests: catalog.counter(
                "highwater_anonymous_requests_total",
                "Unauthenticated requests that were served only because auth.enforce is false",
            ),
            pending: catalog.gauge(
                "highwater_pending_connections",
                "Connections that have sent data and have not authenticated yet",
            ),
            pending_dropped: catalog.counter(
                "highwater_pending_dropped_total",
                "Connections that were closed because of auth.login_timeout_ms or auth.max_pending",
            ),
            token_keys_age: catalog.gauge(
                "highwater_token_keys_age_seconds",
                "Time since the key set in auth.token.keys was last read. When the key set is \
                 older than 24 hours, tokens are rejected",
            ),
            audit_dropped: catalog.counter(
                "highwater_audit_dropped_total",
                "Audit log lines that were dropped because they arrived faster than they could be \
                 written",
            ),
        }
    }
}
