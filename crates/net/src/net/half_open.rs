//! Accepted connections that have not completed the TLS handshake or sent the first bytes of the
//! protocol.
//!
//! They have their own slots. When all are taken, the oldest connection of the address with the
//! most connections is closed. Active clients need a slot only briefly, so silent clients evict
//! only each other.

use std::collections::{HashMap, VecDeque};
use std::future::Future;
use std::net::IpAddr;
use std::task::{Context, Poll};

use tokio::task::{AbortHandle, JoinSet};

/// See the module's documentation. Its connections end when it is dropped.
#[derive(Debug)]
pub(super) struct HalfOpen<T> {
    most: usize,
    beginnings: JoinSet<Option<T>>,
    /// The one that has waited longest comes first.
    waiting: VecDeque<Waiting>,
}

#[derive(Debug)]
struct Waiting {
    address: IpAddr,
    beginning: AbortHandle,
}

impl<T: Send + 'static> HalfOpen<T> {
    /// With places for `most` connections.
    pub(super) fn new(most: usize) -> Self {
        Self {
            most,
            beginnings: JoinSet::new(),
            waiting: VecDeque::new(),
        }
    }

    /// Waits for the start of a connection from `address`, which yields `None` if it fails.
    pub(super) fn admit(
        &mut self,
        address: IpAddr,
        beginning: impl Future<Output = Option<T>> + Send + 'static,
    ) {
        if self.waiting.len() >= self.most {
            self.push_out();
        }
        let beginning = self.beginnings.spawn(beginning);
        self.waiting.push_back(Waiting { address, beginning });
    }

    fn push_out(&mut self) {
        let mut counts: HashMap<IpAddr, usize> = HashMap::new();
        for waiting in &self.waiting {
            *counts.entry(waiting.address).or_default() += 1;
        }
        let most = counts.values().copied().max();
        let has_most = |waiting: &Waiting| counts.get(&waiting.address).copied() == most;
        let oldest = self.waiting.iter().position(has_most);
        if let Some(pushed_out) = oldest.and_then(|at| self.waiting.remove(at)) {
            pushed_out.beginning.abort();
        }
    }

    /// The next connection that has begun.
    pub(super) fn poll_begun(&mut self, cx: &mut Context<'_>) -> Poll<T> {
        while let Poll::Ready(Some(ended)) = self.beginnings.poll_join_next_with_id(cx) {
            let (id, begun) = match ended {
                Ok((id, begun)) => (id, begun),
                Err(error) => (error.id(), None),
            };
            self.waiting.retain(|waiting| waiting.beginning.id() != id);
            if let Some(begun) = begun {
                return Poll::Ready(begun);
            }
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, poll_fn, ready};

    use tokio::sync::oneshot;

    use super::*;

    /// A connection that says nothing, and how to see that it has ended.
    fn silent(half_open: &mut HalfOpen<u32>, address: [u8; 4]) -> oneshot::Receiver<()> {
        let (held, ended) = oneshot::channel::<()>();
        half_open.admit(address.into(), async move {
            let _held = held;
            pending().await
        });
        ended
    }

    #[tokio::test]
    async fn silent_connections_push_out_the_oldest_of_the_address_that_has_most() {
        let mut half_open = HalfOpen::new(3);
        let (one, other) = ([10, 0, 0, 1], [10, 0, 0, 2]);
        let mut rare = silent(&mut half_open, other);
        let first = silent(&mut half_open, one);
        let mut second = silent(&mut half_open, one);
        let mut third = silent(&mut half_open, one);
        assert!(first.await.is_err(), "it gave its place to the third");

        half_open.admit(other.into(), ready(Some(7)));
        assert_eq!(poll_fn(|cx| half_open.poll_begun(cx)).await, 7);
        assert!((&mut second).await.is_err());
        assert!(rare.try_recv() == Err(oneshot::error::TryRecvError::Empty));
        assert!(third.try_recv() == Err(oneshot::error::TryRecvError::Empty));
        assert_eq!(half_open.waiting.len(), 2);
    }

    #[tokio::test]
    async fn a_beginning_that_fails_gives_its_place_free() {
        let mut half_open: HalfOpen<u32> = HalfOpen::new(8);
        half_open.admit([10, 0, 0, 1].into(), ready(None));
        let failed = poll_fn(|cx| {
            let begun = half_open.poll_begun(cx);
            assert!(begun.is_pending(), "there is no connection");
            if half_open.waiting.is_empty() {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        });
        failed.await;
    }
}
