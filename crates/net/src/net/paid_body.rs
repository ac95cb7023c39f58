//! The memory of answers: each message's is held until the transport has sent the bytes of it, or
//! dropped them.
//!
//! hyper polls a body as soon as it has passed the previous data to HTTP/2, whether or not the
//! client reads it. So neither a poll nor a drop shows that data was sent, and the memory charge is
//! attached to the bytes themselves.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use highwater_storage::mutex::lock;
use http_body_util::BodyExt as _;
use tonic::body::Body;

use crate::budget::Charge;

/// The memory of the messages of an answer that were given out and are not encoded yet. Put a clone
/// into the extensions of the response.
#[derive(Clone, Debug, Default)]
pub struct AnswerCharges(Arc<Mutex<Option<Charge>>>);

impl AnswerCharges {
    /// The memory of a message that is given out right after. All that is added must come from one
    /// budget.
    pub fn add(&self, charge: Charge) {
        let mut charges = self.lock();
        match &mut *charges {
            Some(charges) => charges.merge(charge),
            None => *charges = Some(charge),
        }
    }

    fn take(&self) -> Option<Charge> {
        self.lock().take()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<Charge>> {
        lock(&self.0)
    }
}

/// A body whose bytes hold the memory of their messages.
pub(super) fn paid(body: Body, charges: AnswerCharges) -> Body {
    // The encoder's output contains all messages that it has received so far.
    let pay = move |bytes: Bytes| match charges.take() {
        Some(charge) => Bytes::from_owner(Paid {
            bytes,
            _charge: charge,
        }),
        None => bytes,
    };
    Body::new(body.map_frame(move |frame| frame.map_data(&pay)))
}

/// Bytes with the memory charge of their messages.
struct Paid {
    bytes: Bytes,
    /// Held for its drop.
    _charge: Charge,
}

impl AsRef<[u8]> for Paid {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::Budget;

    #[tokio::test]
    async fn memory_is_held_until_the_bytes_are_gone_and_no_longer() {
        let budget = Budget::new(100);
        let charges = AnswerCharges::default();
        charges.add(budget.try_charge(20).unwrap());
        charges.add(budget.try_charge(10).unwrap());
        let full = Body::new(http_body_util::Full::new(Bytes::from_static(b"answer")));
        let mut body = paid(full, charges);
        let frame = body.frame().await.unwrap().unwrap();
        let mut bytes = frame.into_data().unwrap();
        assert_eq!(bytes, &b"answer"[..]);
        assert!(body.frame().await.is_none());
        drop(body);
        let part = bytes.split_off(3);
        drop(bytes);
        assert_eq!(budget.free_bytes(), 70);
        drop(part);
        assert_eq!(budget.free_bytes(), 100);
    }

    #[tokio::test]
    async fn memory_of_what_is_never_sent_is_given_back() {
        let budget = Budget::new(100);
        let charges = AnswerCharges::default();
        charges.add(budget.try_charge(20).unwrap());
        drop(paid(Body::empty(), charges));
        assert_eq!(budget.free_bytes(), 100);
    }
}
