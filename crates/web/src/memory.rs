//! The memory of requests and answers.

use bytes::Bytes;
use highwater_net::budget::{Budget, Charge};

use crate::error::Error;

/// Pays from the broker's budget, but never takes more than half of it: each request needs the
/// other half for the calls that it makes.
pub(crate) struct Memory {
    broker: Budget,
    share: Budget,
}

/// Memory that is given back when this is dropped.
#[derive(Default)]
pub(crate) struct Paid(Option<(Charge, Charge)>);

impl Memory {
    pub(crate) fn new(broker: Budget) -> Self {
        let share = Budget::new(broker.total_bytes() / 2);
        Self { broker, share }
    }

    /// The most that one request can get.
    pub(crate) fn most_bytes(&self) -> usize {
        usize::try_from(self.share.total_bytes()).unwrap_or(usize::MAX)
    }

    /// Adds `bytes` to `paid`, if they are free now.
    pub(crate) fn pay(&self, bytes: usize, paid: &mut Paid) -> Result<(), Error> {
        let charge = |budget: &Budget| budget.try_charge(bytes as u64);
        let Some((own, of_broker)) = charge(&self.share).zip(charge(&self.broker)) else {
            return Err(self.broker.exhausted().into());
        };
        match &mut paid.0 {
            Some(earlier) => {
                earlier.0.merge(own);
                earlier.1.merge(of_broker);
            }
            None => paid.0 = Some((own, of_broker)),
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
