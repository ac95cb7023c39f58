//! Connections that have not logged in yet.
//!
//! They take none of a listener's places, so they cannot keep others out. Their number, their time,
//! their bytes and their calls are limited.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Context;
use std::time::Duration;

use highwater_config::AuthConfig;
use highwater_proto::{ApiError, Reason};
use highwater_storage::mutex::lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use super::half_open::HalfOpen;
use super::listener::Connections;
use crate::metrics;

/// After so many bytes a connection is not read until it has logged in.
pub(super) const MAX_BYTES_BEFORE_LOGIN: usize = 128 << 10;
/// Calls at once, on one connection, of the methods that need no login.
const MAX_ANONYMOUS_CALLS: usize = 8;

/// A connection's place among `max_connections`.
#[derive(Debug)]
pub struct Place {
    state: Mutex<State>,
    /// Cancelled when the connection is no longer pending.
    pub(super) settled: CancellationToken,
}

#[derive(Debug)]
enum State {
    Pending {
        places: Connections,
        calls: Arc<Semaphore>,
    },
    Taken {
        _permit: OwnedSemaphorePermit,
    },
    Closed,
}

impl Place {
    pub(super) fn taken(permit: OwnedSemaphorePermit) -> Arc<Self> {
        let place = Self::new(State::Taken { _permit: permit });
        place.settled.cancel();
        place
    }

    fn new(state: State) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(state),
            settled: CancellationToken::new(),
        })
    }

    /// Takes the place after a login.
    ///
    /// # Errors
    /// `THROTTLED` if none is free.
    pub(super) fn claim(&self) -> Result<(), ApiError> {
        let mut state = self.state();
        if let State::Pending { places, .. } = &*state {
            let message = "the listener has reached max_connections: try again later";
            let permit = places
                .take()
                .ok_or_else(|| ApiError::new(Reason::Throttled, message))?;
            *state = State::Taken { _permit: permit };
            self.settled.cancel();
        }
        Ok(())
    }

    /// The permit that a call without a login must hold while the connection is pending.
    pub(super) fn begin_anonymous_call(&self) -> Result<Option<OwnedSemaphorePermit>, ApiError> {
        let State::Pending { calls, .. } = &*self.state() else {
            return Ok(None);
        };
        let message = "the connection has too many calls before its login: finish one first";
        let permit = Arc::clone(calls).try_acquire_owned();
        permit
            .map(Some)
            .map_err(|_| ApiError::new(Reason::Throttled, message))
    }

    /// Frees the place when the connection closes, though calls may still refer to it.
    pub(super) fn release(&self) {
        *self.state() = State::Closed;
        self.settled.cancel();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

/// The pending connections of a listener.
#[derive(Debug)]
pub(super) struct Pending {
    waiting: HalfOpen<()>,
    timeout: Duration,
    metrics: metrics::Logins,
}

impl Pending {
    pub(super) fn new(config: &AuthConfig, metrics: metrics::Logins) -> Self {
        Self {
            waiting: HalfOpen::new(config.max_pending),
            timeout: Duration::from_millis(config.login_timeout_ms.into()),
            metrics,
        }
    }

    /// Adds a connection, which `close` closes unless it claims its place in time.
    pub(super) fn admit(
        &mut self,
        from: IpAddr,
        places: Connections,
        close: CancellationToken,
    ) -> Arc<Place> {
        let calls = Arc::new(Semaphore::new(MAX_ANONYMOUS_CALLS));
        let place = Place::new(State::Pending { places, calls });
        self.metrics.pending.inc();
        let wait = Wait {
            settled: place.settled.clone(),
            close,
            metrics: self.metrics.clone(),
        };
        let timeout = self.timeout;
        self.waiting.admit(from, async move {
            let settled = tokio::time::timeout(timeout, wait.settled.cancelled()).await;
            drop(wait);
            settled.ok()
        });
        place
    }

    /// Forgets the connections that no longer wait.
    pub(super) fn poll_settled(&mut self, cx: &mut Context<'_>) {
        while self.waiting.poll_begun(cx).is_ready() {}
    }
}

/// Dropped when a connection has logged in, has run out of time, or is pushed out.
struct Wait {
    settled: CancellationToken,
    close: CancellationToken,
    metrics: metrics::Logins,
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.metrics.pending.dec();
        if !self.settled.is_cancelled() {
            self.metrics.pending_dropped.inc();
            self.close.cancel();
        }
    }
}
