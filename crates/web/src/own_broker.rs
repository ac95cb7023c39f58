//! Lets the client of a login call this broker's services directly.

use std::sync::{Mutex, MutexGuard, PoisonError};

use highwater_client::{DirectCall, Shortcut};
use highwater_net::DirectCalls;

/// The connections of one client to this broker.
#[derive(Debug)]
pub(crate) struct OwnBroker {
    address: String,
    /// The oldest is used, because the client keeps its first connection for as long as it can.
    connections: Mutex<Vec<DirectCalls>>,
}

impl OwnBroker {
    pub(crate) fn new(address: String) -> Self {
        Self {
            address,
            connections: Mutex::default(),
        }
    }

    pub(crate) fn add_connection(&self, calls: DirectCalls) {
        let mut connections = self.connections();
        connections.retain(|connection| !connection.has_ended());
        connections.push(calls);
    }

    fn connections(&self) -> MutexGuard<'_, Vec<DirectCalls>> {
        self.connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl Shortcut for OwnBroker {
    fn to(&self, address: &str) -> Option<DirectCall> {
        if address != self.address {
            return None;
        }
        let target = self.connections().iter().find_map(DirectCalls::target)?;
        Some(Box::new(move |request| target.call(request)))
    }
}
