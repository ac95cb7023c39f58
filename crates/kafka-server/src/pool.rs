//! A limited amount, divided among users.
//!
//! A user gets a [`fair_share`]. Clients without a login cannot be told apart, and may use all of
//! it. Nothing is taken back.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use highwater_access::Principal;
use highwater_net::fair_share;
use highwater_storage::mutex::lock;

/// What portions are taken from.
pub(super) struct Pool(Arc<Mutex<Ledger>>);

/// A part of a pool. Dropping it gives it back.
pub(super) struct Portion {
    ledger: Arc<Mutex<Ledger>>,
    user: Option<Principal>,
    amount: u64,
}

/// Why a portion cannot grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shortage {
    /// Too little is free.
    OfAll,
    /// What is free is left to other users.
    OfUser,
}

struct Ledger {
    free: u64,
    /// Only those who hold something.
    by_user: HashMap<Option<Principal>, u64>,
}

impl Pool {
    pub(super) fn new(total: u64) -> Self {
        Self(Arc::new(Mutex::new(Ledger {
            free: total,
            by_user: HashMap::new(),
        })))
    }

    /// An empty portion of a user, or with `None` of a client without a login.
    pub(super) fn portion(&self, user: Option<Principal>) -> Portion {
        Portion {
            ledger: Arc::clone(&self.0),
            user,
            amount: 0,
        }
    }
}

impl Portion {
    /// Gives it another size, or changes nothing. Only growing can fail.
    pub(super) fn resize(&mut self, amount: u64) -> Result<(), Shortage> {
        if amount == self.amount {
            return Ok(());
        }
        let mut ledger = lock(&self.ledger);
        let before = ledger.by_user.get(&self.user).copied().unwrap_or(0);
        let (after, left) = (before - self.amount + amount, before + ledger.free);
        if after > left {
            return Err(Shortage::OfAll);
        }
        if self.user.is_some() && after > before.max(fair_share(left)) {
            return Err(Shortage::OfUser);
        }
        (ledger.free, self.amount) = (left - after, amount);
        if after == 0 {
            ledger.by_user.remove(&self.user);
        } else {
            ledger.by_user.insert(self.user.clone(), after);
        }
        Ok(())
    }
}

impl Drop for Portion {
    fn drop(&mut self) {
        self.resize(0).expect("only growing can fail");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(pool: &Pool, user: &str) -> Portion {
        pool.portion(Some(Principal::user(user).unwrap()))
    }

    fn all_of(pool: &Pool, user: &str) -> Vec<Portion> {
        let one = || {
            let mut portion = of(pool, user);
            portion.resize(1).ok().map(|()| portion)
        };
        std::iter::from_fn(one).collect()
    }

    #[test]
    fn each_user_leaves_a_quarter_of_what_it_finds() {
        let pool = Pool::new(64);
        let taken = ["a", "b", "c", "d", "e"].map(|user| all_of(&pool, user));
        assert_eq!(taken.each_ref().map(Vec::len), [48, 12, 3, 1, 0]);
        drop(taken);
        assert!(lock(&pool.0).by_user.is_empty());
        let mut without_login = pool.portion(None);
        assert_eq!(without_login.resize(64), Ok(()));
        assert_eq!(without_login.resize(65), Err(Shortage::OfAll));
    }

    #[test]
    fn a_user_keeps_what_it_has_when_others_come() {
        let pool = Pool::new(100);
        let (mut ada, mut bob) = (of(&pool, "ada"), of(&pool, "bob"));
        assert_eq!(ada.resize(76), Err(Shortage::OfUser));
        assert_eq!(ada.resize(75), Ok(()));
        assert_eq!(bob.resize(18), Ok(()));
        assert_eq!(ada.resize(75), Ok(()));
        assert_eq!(ada.resize(70), Ok(()));
        assert_eq!(ada.resize(71), Err(Shortage::OfUser));
        drop(bob);
        assert_eq!(ada.resize(75), Ok(()));
    }
}
