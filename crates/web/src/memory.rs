//! The memory of requests and answers.

use bytes::Bytes;
use highwater_net::budget::{Budget, Charge};

use crate::error::Error;

/// Pays from the broker's budget, but never takes more than half of it: each request needs the
/// other half for the calls that it makes.
pub(crate) struct Memory {
    broker: Budget,
    share: Budget,
    /// The part of the share that this user may hold.
    own: Budget,
}

/// Memory that is given back when this is dropped.
#[derive(Default)]
pub(crate) struct Paid(Option<[Charge; 3]>);

impl Memory {
    pub(crate) fn new(broker: Budget) -> Self {
        let share = Budget::new(broker.total_bytes() / 2);
        let own = Budget::new(share.total_bytes());
        Self { broker, share, own }
    }

    /// The same memory, of which an eighth is left to other users. The largest body needs the rest.
    pub(crate) fn for_one_user(&self) -> Self {
        Self {
            broker: self.broker.clone(),
            share: self.share.clone(),
            own: Budget::new(self.share.total_bytes() / 8 * 7),
        }
    }

    pub(crate) fn is_in_use(&self) -> bool {
        self.own.free_bytes() < self.own.total_bytes()
    }

    /// The most that one request can get.
    pub(crate) fn most_bytes(&self) -> usize {
        usize::try_from(self.own.total_bytes()).unwrap_or(usize::MAX)
    }

    /// Adds `bytes` to `paid`, if they are free now.
    pub(crate) fn pay(&self, bytes: usize, paid: &mut Paid) -> Result<(), Error> {
        let charge = |budget: &Budget| budget.try_charge(bytes as u64);
        let all = || {
            Some([
                charge(&self.own)?,
                charge(&self.share)?,
                charge(&self.broker)?,
            ])
        };
        let charges = all().ok_or_else(|| Error::from(self.broker.exhausted()))?;
        match &mut paid.0 {
            Some(earlier) => {
                for (earlier, charge) in earlier.iter_mut().zip(charges) {
                    earlier.merge(charge);
                }
            }
            None => paid.0 = Some(charges),
        }
        Ok(())
    }
}

impl Paid {
    /// Keeps the memory until the last of these bytes is sent.
    pub(crate) fn holding(self, bytes: Vec<u8>) -> Bytes {
        struct Held {
            bytes: Vec<u8>,
            _paid: Paid,
        }
        impl AsRef<[u8]> for Held {
            fn as_ref(&self) -> &[u8] {
                &self.bytes
            }
        }
        Bytes::from_owner(Held { bytes, _paid: self })
    }
}
