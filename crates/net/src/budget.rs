//! The memory budget for client requests.
//!
//! A request is charged its size before it is decoded and an answer before it is read; both give
//! the bytes back when the last copy is gone. A charge that does not fit is refused or waits; the
//! budget never grows.

use std::sync::Arc;
use std::time::Duration;

use highwater_proto::{ApiError, Reason};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The retry delay suggested when the budget is exhausted.
const RETRY_SOON: Duration = Duration::from_millis(200);
/// How often a huge request looks for memory.
const POLL: Duration = Duration::from_millis(10);

/// The bytes that all requests and answers may hold at once. Clones share them.
#[derive(Clone, Debug)]
pub struct Budget {
    free: Arc<Semaphore>,
    total_bytes: u64,
}

/// Bytes taken from a [`Budget`]; dropping it gives them back.
#[derive(Debug)]
pub struct Charge {
    permit: OwnedSemaphorePermit,
}

impl Budget {
    /// A budget of `total_bytes`.
    pub fn new(total_bytes: u64) -> Self {
        let total = usize::try_from(total_bytes).unwrap_or(usize::MAX);
        Self {
            free: Arc::new(Semaphore::new(total.min(Semaphore::MAX_PERMITS))),
            total_bytes,
        }
    }

    /// All bytes of the budget.
    pub fn total_bytes(&self) -> u64 {
        self.total_bytes
    }

    /// Bytes that nothing holds now.
    pub fn free_bytes(&self) -> u64 {
        self.free.available_permits() as u64
    }

    /// Takes `bytes` if they are free now.
    pub fn try_charge(&self, bytes: u64) -> Option<Charge> {
        let bytes = u32::try_from(bytes).ok()?;
        let permit = Arc::clone(&self.free).try_acquire_many_owned(bytes).ok()?;
        Some(Charge { permit })
    }

    /// Waits in FIFO order until `bytes` are free. `None` if they exceed the whole budget.
    pub async fn charge(self, bytes: u64) -> Option<Charge> {
        if bytes > self.total_bytes {
            return None;
        }
        let bytes = u32::try_from(bytes).ok()?;
        let permit = self.free.acquire_many_owned(bytes).await.ok()?;
        Some(Charge { permit })
    }

    /// Waits outside the queue until `bytes` and a quarter of the budget are free. A few huge
    /// requests must not hold up all others.
    pub async fn charge_last(&self, bytes: u64) -> Charge {
        loop {
            if self.free_bytes() >= bytes + self.total_bytes / 4
                && let Some(charge) = self.try_charge(bytes)
            {
                return charge;
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// The error for a request that does not fit now.
    pub fn exhausted(&self) -> ApiError {
        ApiError::new(
            Reason::Throttled,
            format!(
                "the broker's memory for requests is full ({} of requests.memory_bytes): try \
                 again shortly",
                self.total_bytes
            ),
        )
        .with("limit", "requests.memory_bytes")
        .retry_after(RETRY_SOON)
    }
}

impl Charge {
    /// Takes `bytes`, or all that is there if that is less, out of this charge into one of its own.
    pub fn split(&mut self, bytes: u64) -> Self {
        let bytes = usize::try_from(bytes)
            .unwrap_or(usize::MAX)
            .min(self.permit.num_permits());
        let permit = self
            .permit
            .split(bytes)
            .expect("the part is not larger than the whole");
        Self { permit }
    }

    /// Adds `other` to this charge. Both must come from one budget.
    pub fn merge(&mut self, other: Self) {
        self.permit.merge(other.permit);
    }

    /// Bytes held.
    pub fn bytes(&self) -> u64 {
        self.permit.num_permits() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn charges_come_back_when_dropped() {
        let budget = Budget::new(100);
        let first = budget.try_charge(60).unwrap();
        assert!(budget.try_charge(41).is_none());
        let mut second = budget.try_charge(40).unwrap();
        assert_eq!(budget.free_bytes(), 0);
        let part = second.split(30);
        drop(second);
        assert_eq!(budget.free_bytes(), 10);
        drop(part);
        drop(first);
        assert_eq!(budget.free_bytes(), 100);
    }

    #[tokio::test]
    async fn waiting_ends_when_bytes_come_back() {
        let budget = Budget::new(100);
        let held = budget.try_charge(80).unwrap();
        let mut waiting = std::pin::pin!(budget.clone().charge(50));
        assert!(futures::poll!(&mut waiting).is_pending());
        drop(held);
        assert_eq!(waiting.await.unwrap().bytes(), 50);
        assert!(budget.clone().charge(101).await.is_none());
    }
}
