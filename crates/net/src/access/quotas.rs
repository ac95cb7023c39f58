//! What callers have used of their quotas on this broker. Protocols turn the delays into waits.
//!
//! A caller without a quota takes no exclusive lock here.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use highwater_access::{AppliedQuota, BURST, Buckets, QuotaEntity, QuotaKind, Requester};
use highwater_proto::{ApiError, Reason};
use highwater_storage::mutex::lock;
use tokio::time::Instant;

use super::Caller;
use crate::clients::Client;

/// The retry delay sent to a client that has too many connections.
const RETRY_CONNECTION: Duration = Duration::from_secs(1);

/// The state behind the quotas of one broker.
#[derive(Debug, Default)]
pub(super) struct Usage {
    buckets: Mutex<Buckets>,
    /// Each connection that counts against an entity holds one strong reference.
    connections: Mutex<HashMap<QuotaEntity, Weak<QuotaEntity>>>,
}

impl Caller {
    /// Counts `amount` against a rate, and returns how long the caller is to wait.
    pub fn charge(&self, kind: QuotaKind, amount: u64) -> Duration {
        if amount > 0 && matches!(kind, QuotaKind::Produce | QuotaKind::Consume) {
            self.authorizer().count(self.login(), |user| match kind {
                QuotaKind::Produce => user.produced_bytes.inc_by(amount),
                _ => user.fetched_bytes.inc_by(amount),
            });
        }
        self.quota(kind)
            .map_or(Duration::ZERO, |quota| self.charge_to(quota, amount))
    }

    /// How long the caller is to wait for what it has used already.
    pub fn debt(&self, kind: QuotaKind) -> Duration {
        self.charge(kind, 0)
    }

    /// Counts a request that is never delayed, unless the caller is in debt: nothing slows such
    /// requests down, so their debt would grow without bound.
    pub fn count_urgent_request(&self) {
        if self.debt(QuotaKind::Requests).is_zero() {
            self.charge(QuotaKind::Requests, 1);
        }
    }

    /// As [`charge`](Self::charge), for a caller that is made to wait: the delay is in the metrics.
    pub fn throttle(&self, kind: QuotaKind, amount: u64) -> Duration {
        let delay = self.charge(kind, amount);
        if !delay.is_zero() {
            self.count_delay(kind, delay);
        }
        delay
    }

    /// As [`throttle`](Self::throttle), for a call that has not begun.
    ///
    /// # Errors
    /// `THROTTLED`, and nothing is counted, if the caller cannot wait as long as its debt requires.
    pub fn reserve(&self, kind: QuotaKind, amount: u64) -> Result<Duration, ApiError> {
        let Some(quota) = self.quota(kind) else {
            return Ok(Duration::ZERO);
        };
        match self.charge_to(quota.clone(), 0) {
            delay if delay > self.patience() || delay >= BURST => Err(exceeded(&quota, delay)),
            _ => Ok(self.throttle(kind, amount)),
        }
    }

    /// Whether a quota of this kind applies to the caller.
    pub fn has_quota(&self, kind: QuotaKind) -> bool {
        self.quota(kind).is_some()
    }

    /// Counts `amount` as soon as the caller has no debt. Looking and counting are one step, so
    /// that of many changes at once only one can go into debt (KIP-599).
    ///
    /// # Errors
    /// `THROTTLED`, and nothing is counted, if the caller cannot wait that long.
    pub async fn spend(&self, kind: QuotaKind, amount: u64) -> Result<(), ApiError> {
        let (authorizer, began) = (self.authorizer(), Instant::now());
        let waits_until = self.waits_until.unwrap_or_else(|| began + self.patience());
        while let Some(quota) = self.quota(kind).filter(|_| amount > 0) {
            let now = authorizer.started.elapsed();
            let spent = lock(&authorizer.usage.buckets).spend(quota.clone(), amount, now);
            let Err(delay) = spent else {
                break;
            };
            if delay >= BURST || Instant::now() + delay > waits_until {
                return Err(exceeded(&quota, delay));
            }
            self.count_delay(kind, delay);
            tokio::time::sleep(delay).await;
        }
        Ok(())
    }

    /// The pause that a stream must make before it continues, if any.
    pub fn pause(&self, kind: QuotaKind) -> Option<BoxFuture<'static, ()>> {
        let mut delay = Some(self.throttle(kind, 0)).filter(|delay| !delay.is_zero())?;
        let caller = self.clone();
        Some(Box::pin(async move {
            while delay >= BURST {
                tokio::time::sleep(delay).await;
                delay = caller.throttle(kind, 0);
            }
            tokio::time::sleep(delay).await;
        }))
    }

    /// Bytes of records that one response should have at most: a second of the quota, and none
    /// while the debt is more than one delay pays off.
    #[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
    pub fn fetch_allowance(&self) -> u64 {
        self.quota(QuotaKind::Consume).map_or(u64::MAX, |quota| {
            let rate = quota.limit.get().ceil() as u64;
            if self.charge_to(quota, 0) < BURST {
                rate
            } else {
                0
            }
        })
    }

    /// Counts the caller's connection against the rate of its address, once. Returns the delay.
    ///
    /// # Errors
    /// As [`reserve`](Self::reserve).
    pub fn count_new_connection(&self) -> Result<Duration, ApiError> {
        let is_counted = self.client().map(|client| &client.quotas.is_counted);
        let Some(is_counted) = is_counted.filter(|flag| !flag.load(Ordering::Relaxed)) else {
            return Ok(Duration::ZERO);
        };
        let delay = self.reserve(QuotaKind::ConnectionRate, 1)?;
        is_counted.store(true, Ordering::Relaxed);
        Ok(delay)
    }

    /// Counts the caller's connection against `max_connections` until it closes. Administrators are
    /// exempt, so that they can always lift the limit.
    ///
    /// # Errors
    /// `THROTTLED` if other connections have used up the limit.
    pub fn count_open_connection(&self) -> Result<(), ApiError> {
        let (Some(quota), Some(client)) = (self.quota(QuotaKind::Connections), self.client())
        else {
            return Ok(());
        };
        let mut held = lock(&client.quotas.counted_for);
        if held.iter().any(|(_, entity)| **entity == quota.shared_by)
            || self.authorizer().is_admin(self.login())
        {
            return Ok(());
        }
        let mut all = lock(&self.authorizer().usage.connections);
        if all.len() == all.capacity() {
            all.retain(|_, open| open.strong_count() > 0);
        }
        let open = all.entry(quota.shared_by.clone()).or_default();
        if open.strong_count() as f64 >= quota.limit.get() {
            return Err(exceeded(&quota, RETRY_CONNECTION));
        }
        let entity = open.upgrade().unwrap_or_else(|| Arc::new(quota.shared_by));
        *open = Arc::downgrade(&entity);
        // At its login, the connection may not have had its client id yet.
        let principal = &self.login().principal;
        held.retain(|(of, _)| of != principal);
        held.push((principal.clone(), entity));
        Ok(())
    }

    /// How long a call may wait for a quota. The call itself keeps half of its time.
    fn patience(&self) -> Duration {
        self.deadline()
            .map_or(BURST, |end| (end - Instant::now()) / 2)
    }

    fn count_delay(&self, kind: QuotaKind, delay: Duration) {
        let (authorizer, seconds) = (self.authorizer(), delay.as_secs_f64());
        authorizer.metrics.access.throttled(kind, delay);
        authorizer.count(self.login(), |user| user.throttled_seconds.inc_by(seconds));
    }

    fn quota(&self, kind: QuotaKind) -> Option<AppliedQuota> {
        self.authorizer().cluster.with_policy(|policy| {
            let login = self.login();
            if policy.quotas().is_empty() || login.is_admin {
                return None;
            }
            let client = Requester {
                user: login.principal.name(),
                client_id: self.client().map_or("", Client::name),
                address: self.client().and_then(|client| Some(client.address?.ip())),
            };
            policy.quotas().applied(kind, client)
        })
    }

    fn charge_to(&self, quota: AppliedQuota, amount: u64) -> Duration {
        let authorizer = self.authorizer();
        lock(&authorizer.usage.buckets).charge(quota, amount, authorizer.started.elapsed())
    }
}

fn exceeded(quota: &AppliedQuota, delay: Duration) -> ApiError {
    let (who, kind, limit) = (&quota.shared_by, quota.kind, quota.limit.get());
    let message = format!(
        "{who} has used up its quota {kind}={limit} on this broker: try again in {:.1} s",
        delay.as_secs_f64()
    );
    ApiError::new(Reason::Throttled, message)
        .with("quota", kind)
        .retry_after(delay)
}
