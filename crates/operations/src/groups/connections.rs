//! The connections on which gRPC members send their heartbeats.
//!
//! They show that two processes use one member id, and that the process of a static member has
//! ended. Nothing of this is stored: a new coordinator learns it from the next heartbeats.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use highwater_net::clients::Client;
use highwater_storage::mutex::lock;

type Table = HashMap<(Arc<str>, Arc<str>), Senders>;

/// The connections of members, by group and member id. Times are of the coordinator's clock.
#[derive(Clone, Default)]
pub struct MemberConnections(Arc<Mutex<Table>>);

/// A connection that sent a heartbeat.
#[derive(Clone, Default)]
pub(super) struct Sender {
    pub(super) connection: Weak<Client>,
    /// When the heartbeat is too old to count.
    pub(super) expires_at: Duration,
}

#[derive(Default)]
struct Senders {
    first: Sender,
    /// The latest of all others.
    other: Sender,
    /// `first` was heard after another one, so the member did not simply reconnect.
    alternate: bool,
}

impl MemberConnections {
    /// Notes a heartbeat that the coordinator accepted.
    pub(super) fn heard(&self, group: &Arc<str>, member: &Arc<str>, by: Sender, now: Duration) {
        let mut table = self.table();
        if table.len() == table.capacity() {
            table.retain(|_, senders| senders.is_recent(now));
            let kept = table.len();
            table.reserve(kept);
        }
        let senders = table.entry(key(group, member)).or_default();
        if !senders.first.is_active(now) {
            senders.first = std::mem::take(&mut senders.other);
        }
        let has_other = senders.other.is_active(now);
        if !senders.first.is_active(now) || senders.first.connection.ptr_eq(&by.connection) {
            senders.first = by;
            senders.alternate = has_other;
        } else {
            senders.other = by;
            senders.alternate &= has_other;
        }
    }

    /// Forgets a member that has left.
    pub(super) fn forget(&self, group: &Arc<str>, member: &Arc<str>) {
        self.table().remove(&key(group, member));
    }

    /// Whether several open connections use the member id.
    pub(super) fn is_shared(&self, group: &Arc<str>, member: &Arc<str>, now: Duration) -> bool {
        self.table()
            .get(&key(group, member))
            .is_some_and(|senders| {
                senders.alternate && senders.first.is_active(now) && senders.other.is_active(now)
            })
    }

    /// Whether the member was heard here lately, on connections that are closed by now.
    pub(super) fn is_closed(&self, group: &Arc<str>, member: &Arc<str>, now: Duration) -> bool {
        self.table()
            .get(&key(group, member))
            .is_some_and(|senders| {
                senders.is_recent(now)
                    && !senders.first.is_active(now)
                    && !senders.other.is_active(now)
            })
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        lock(&self.0)
    }
}

impl Sender {
    fn is_active(&self, now: Duration) -> bool {
        now < self.expires_at && self.connection.strong_count() > 0
    }
}

impl Senders {
    fn is_recent(&self, now: Duration) -> bool {
        now < self.first.expires_at.max(self.other.expires_at)
    }
}

fn key(group: &Arc<str>, member: &Arc<str>) -> (Arc<str>, Arc<str>) {
    (Arc::clone(group), Arc::clone(member))
}
