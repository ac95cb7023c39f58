//! Token buckets that can go into debt, because a batch is taken whole or not at all.

use std::collections::HashMap;
use std::time::Duration;

use crate::{AppliedQuota, Limit, QuotaEntity, QuotaKind};

/// An idle client saves up this much of its rate. It is also the longest single delay.
pub const BURST: Duration = Duration::from_secs(10);
/// Clients invent their ids, so the number of buckets needs a bound.
const MAX_BUCKETS: usize = 10_000;
/// How often a full table is searched for idle buckets.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// What the clients of one broker have used of their rates. Times count from any fixed moment.
#[derive(Debug, Default)]
pub struct Buckets {
    buckets: HashMap<(QuotaKind, QuotaEntity), Bucket>,
    swept_at: Duration,
}

#[derive(Debug)]
struct Bucket {
    /// Tokens that were missing from a full bucket at `at`.
    used: f64,
    at: Duration,
    rate: Limit,
}

impl Bucket {
    fn used_at(&self, now: Duration) -> f64 {
        let refilled = now.saturating_sub(self.at).as_secs_f64() * self.rate.get();
        (self.used - refilled).max(0.0)
    }
}

impl Buckets {
    /// Takes `amount` tokens, which may be 0, and returns how long the client must wait.
    ///
    /// When the table is full, further clients of a default quota share one bucket.
    pub fn charge(&mut self, quota: AppliedQuota, amount: u64, now: Duration) -> Duration {
        let mut key = (quota.kind, quota.shared_by);
        if !self.has_room(now) && !self.buckets.contains_key(&key) {
            key.1 = quota.set_for;
        }
        let rate = quota.limit;
        let bucket = self.buckets.entry(key).or_insert(Bucket {
            used: 0.0,
            at: now,
            rate,
        });
        // Usage under another limit does not count against this one.
        let before = if bucket.rate == rate {
            bucket.used_at(now)
        } else {
            0.0
        };
        *bucket = Bucket {
            used: before + amount as f64,
            at: now.max(bucket.at),
            rate,
        };
        let burst = BURST.as_secs_f64();
        Duration::from_secs_f64((bucket.used / rate.get() - burst).clamp(0.0, burst))
    }

    /// Takes `amount` tokens unless the client is in debt.
    ///
    /// # Errors
    /// How long the client must wait first. Nothing is taken.
    pub fn spend(
        &mut self,
        quota: AppliedQuota,
        amount: u64,
        now: Duration,
    ) -> Result<(), Duration> {
        let debt = self.charge(quota.clone(), 0, now);
        if !debt.is_zero() {
            return Err(debt);
        }
        self.charge(quota, amount, now);
        Ok(())
    }

    fn has_room(&mut self, now: Duration) -> bool {
        if self.buckets.len() >= MAX_BUCKETS && now >= self.swept_at + SWEEP_INTERVAL {
            self.buckets.retain(|_, bucket| bucket.used_at(now) > 0.0);
            self.swept_at = now;
        }
        self.buckets.len() < MAX_BUCKETS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The delay in seconds.
    fn charge(buckets: &mut Buckets, user: &str, rate: f64, amount: u64, now_s: u64) -> u64 {
        let quota = AppliedQuota {
            kind: QuotaKind::Produce,
            limit: Limit::new(rate).unwrap(),
            set_for: QuotaEntity::user(QuotaEntity::DEFAULT),
            shared_by: QuotaEntity::user(user),
        };
        buckets
            .charge(quota, amount, Duration::from_secs(now_s))
            .as_secs()
    }

    #[test]
    fn the_delay_is_the_debt_divided_by_the_rate() {
        let buckets = &mut Buckets::default();
        assert_eq!(charge(buckets, "ada", 100.0, 1000, 0), 0);
        assert_eq!(charge(buckets, "ada", 100.0, 300, 0), 3);
        assert_eq!(charge(buckets, "bob", 100.0, 300, 0), 0);
        assert_eq!(charge(buckets, "ada", 100.0, 0, 2), 1);
        // A long pause saves up one burst, and debt beyond the longest delay is kept.
        assert_eq!(charge(buckets, "ada", 100.0, 2500, 1000), 10);
        assert_eq!(charge(buckets, "ada", 100.0, 0, 1010), 5);
        assert_eq!(charge(buckets, "ada", 1.0, 0, 1010), 0);
    }

    #[test]
    fn clients_beyond_the_table_share_a_bucket_until_others_are_idle() {
        let buckets = &mut Buckets::default();
        for user in 0..MAX_BUCKETS {
            charge(buckets, &user.to_string(), 1.0, 1, 0);
        }
        assert_eq!(charge(buckets, "ada", 1.0, 10, 0), 0);
        assert_eq!(charge(buckets, "bob", 1.0, 5, 0), 5);
        assert_eq!(charge(buckets, "bob", 1.0, 5, 2), 0);
        assert_eq!(buckets.buckets.len(), 2);
    }
}
