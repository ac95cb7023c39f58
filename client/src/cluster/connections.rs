//! The shared connections to brokers.
//!
//! A connection is driven by the runtime that made it, and stalls or ends with that. So each
//! runtime has its own. A broker also limits the concurrent calls on a connection, so long-lived
//! calls are spread over several: each holds a [`Slot`].

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_proto::task::spawn_on;
use tokio::runtime::{self, Handle};
use tokio_util::task::AbortOnDropHandle;

use crate::line::Line;
use crate::{Error, Tls};

/// Long-lived calls per connection. Brokers allow 256 calls by default; short calls use the rest.
pub(crate) const LASTING_CALLS: usize = 100;
/// How often the files of certificates are read again while brokers answer.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(30);

/// Reserves room for a long-lived call on one of the connections to a broker. The default one is
/// for short calls, which use the first connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct Slot(Arc<usize>);

/// Hands out slots. Dropping one frees it.
#[derive(Debug, Default)]
pub(super) struct Slots(Vec<Slot>);

impl Slots {
    pub(super) fn take(&mut self) -> Slot {
        let has_room = |slot: &&Slot| Arc::strong_count(&slot.0) <= LASTING_CALLS;
        if let Some(slot) = self.0.iter().find(has_room) {
            return slot.clone();
        }
        let slot = Slot(Arc::new(self.0.len()));
        self.0.push(slot.clone());
        slot
    }
}

/// See the module.
#[derive(Default)]
pub(super) struct Connections {
    runtimes: HashMap<runtime::Id, OfRuntime>,
    /// For streams, by the broker's address.
    pub(super) streams: HashMap<String, Slots>,
    /// For the heartbeats of group members, whichever broker they go to.
    pub(super) members: Slots,
    /// What new connections are made with, and when its files were read.
    tls: Option<(Tls, Instant)>,
}

struct OfRuntime {
    lines: HashMap<(String, usize), Line>,
    /// A task that ends only when the runtime does.
    sentinel: AbortOnDropHandle<()>,
}

impl Connections {
    pub(super) fn new(tls: Option<Tls>) -> Self {
        Self {
            tls: tls.map(|tls| (tls, Instant::now())),
            ..Self::default()
        }
    }

    pub(super) fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref().map(|(tls, _)| tls)
    }

    /// Takes up renewed certificates, if it is time to look or a broker `is_lost`. A connection
    /// reconnects with those that it was made with, so later calls get new ones.
    pub(super) fn renew_tls(&mut self, is_lost: impl FnOnce() -> bool) {
        let Some((tls, read_at)) = &mut self.tls else {
            return;
        };
        if read_at.elapsed() < RENEWAL_INTERVAL && !is_lost() {
            return;
        }
        *read_at = Instant::now();
        if let Some(renewed) = tls.renewed() {
            *tls = renewed;
            self.runtimes.clear();
        }
    }

    /// The current runtime's connection for a slot. `open` makes it if there is none.
    pub(super) fn line(
        &mut self,
        address: &str,
        slot: &Slot,
        open: impl FnOnce(Option<&Tls>) -> Result<Line, Error>,
    ) -> Result<Line, Error> {
        let runtime = current_runtime()?;
        self.runtimes.retain(|_, of| !of.sentinel.is_finished());
        let own = self
            .runtimes
            .entry(runtime.id())
            .or_insert_with(|| OfRuntime {
                lines: HashMap::new(),
                sentinel: AbortOnDropHandle::new(spawn_on(&runtime, std::future::pending())),
            });
        let key = (address.to_owned(), *slot.0);
        let tls = self.tls.as_ref().map(|(tls, _)| tls);
        match own.lines.get(&key) {
            Some(line) => Ok(line.clone()),
            None => Ok(own.lines.entry(key).or_insert(open(tls)?).clone()),
        }
    }
}

/// The Tokio runtime of the caller.
pub(crate) fn current_runtime() -> Result<Handle, Error> {
    Handle::try_current().map_err(|error| Error::config("runtime", error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_connection_is_used_again_when_a_call_has_ended() {
        let mut slots = Slots::default();
        let mut taken: Vec<_> = (0..LASTING_CALLS).map(|_| slots.take()).collect();
        assert_eq!(*slots.take().0, 1);
        assert_eq!(*taken.pop().unwrap().0, 0);
        assert_eq!(*slots.take().0, 0);
    }
}
