//! What each user does, on a page of its own: the main page names no user.

use std::collections::HashMap;
use std::sync::{PoisonError, RwLock};

use highwater_access::Principal;
use prometheus::{Counter, CounterVec, IntCounter, IntCounterVec};

use super::catalog::Catalog;

/// Users with series of their own. Tokens and certificates can name any number of users.
const MAX_USERS: usize = 1_000;
/// The label of all further users. No principal has this form.
const OTHERS: &str = "other";

/// The counters of all users.
#[derive(Debug)]
pub struct Users {
    pub catalog: Catalog,
    produced_bytes: IntCounterVec,
    fetched_bytes: IntCounterVec,
    refused: IntCounterVec,
    throttled_seconds: CounterVec,
    known: RwLock<HashMap<Principal, UserCounters>>,
}

/// The counters of one user.
#[derive(Debug)]
pub struct UserCounters {
    pub(crate) produced_bytes: IntCounter,
    pub(crate) fetched_bytes: IntCounter,
    pub refused: IntCounter,
    pub(crate) throttled_seconds: Counter,
}

impl Users {
    pub(super) fn new() -> Self {
        let mut catalog = Catalog::default();
        catalog.section("Users");
        Self {
            produced_bytes: catalog.counters(
                "highwater_user_produced_bytes_total",
                "Bytes that the user produced, as counted for the producer_byte_rate quota",
                &["principal"],
            ),
            fetched_bytes: catalog.counters(
                "highwater_user_fetched_bytes_total",
                "Bytes that the user fetched, as counted for the consumer_byte_rate quota",
                &["principal"],
            ),
            refused: catalog.counters(
                "highwater_user_refused_operations_total",
                "Operations of the user that the ACLs did not allow, including operations that \
                 were served because auth.enforce is false",
                &["principal"],
            ),
            throttled_seconds: catalog.real_counters(
                "highwater_user_throttled_seconds_total",
                "Time for which the user was delayed for exceeding a quota",
                &["principal"],
            ),
            catalog,
            known: RwLock::default(),
        }
    }

    /// Calls `count` with the counters of a user.
    pub fn count(&self, user: &Principal, count: impl FnOnce(&UserCounters)) {
        let known = self.known.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(counters) = known.get(user) {
            return count(counters);
        }
        if known.len() >= MAX_USERS {
            return count(&self.counters(OTHERS));
        }
        drop(known);
        self.add(user);
        self.count(user, count);
    }

    fn add(&self, user: &Principal) {
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        if known.len() < MAX_USERS {
            known.insert(user.clone(), self.counters(&user.to_string()));
        }
    }

    fn counters(&self, label: &str) -> UserCounters {
        UserCounters {
            produced_bytes: self.produced_bytes.with_label_values(&[label]),
            fetched_bytes: self.fetched_bytes.with_label_values(&[label]),
            refused: self.refused.with_label_values(&[label]),
            throttled_seconds: self.throttled_seconds.with_label_values(&[label]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_beyond_the_limit_share_a_series_and_names_are_escaped() {
        let users = Users::new();
        for number in (0..MAX_USERS + 3).chain([0]) {
            let user = Principal::user(&format!("\"{number}")).unwrap();
            users.count(&user, |user| user.refused.inc());
        }
        let page = users.catalog.render();
        assert_eq!(page.matches("operations_total{").count(), MAX_USERS + 1);
        assert!(page.contains(r#"{principal="User:\"0"} 2"#));
        assert!(page.contains(r#"{principal="other"} 3"#));
    }
}
