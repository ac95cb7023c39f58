//! Monitors whether this broker's disk has space for records.
//!
//! Shards check for space themselves before accepting records. This task reports a full disk in the
//! log and the health findings, frees the space kept for reuse, and notifies the peers.
//! [`leadership`](super::leadership) then transfers leaderships to brokers with free space.

use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::peer::Peers;
use highwater_consensus::Shards;
use highwater_machines::GroupMachine;
use highwater_net::health::Health;
use highwater_proto::task::spawn_blocking;
use highwater_storage::{Pressure, Space};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::tasks::every;

/// How long a disk must have had free space before the broker gets leaderships again. Prevents
/// flapping on a disk that fills repeatedly, since each transfer is a pause.
const ROOM_LASTS: Duration = Duration::from_secs(30);

/// The disk space monitor.
pub(super) struct Room {
    pub(super) period: Duration,
    pub(super) health: Arc<Health>,
    pub(super) shards: Shards<GroupMachine>,
    pub(super) peers: Peers,
}

impl Room {
    /// Works until `stop`.
    pub(super) async fn run(self, stop: CancellationToken) {
        let mut looks = every(self.period);
        let mut fullness = Fullness::default();
        let mut was_refusing = false;
        while stop.run_until_cancelled(looks.tick()).await.is_some() {
            let mut space = self.health.store().space();
            if space.refusing || space.free_bytes < space.floor_bytes {
                self.make_room().await;
                space = self.health.store().space();
            }
            tell_of_change(space, was_refusing);
            was_refusing = space.refusing;
            let was_full = fullness.observe(space.refusing, Instant::now());
            self.peers.set_full(space.refusing, was_full);
            self.health.look_at_store();
        }
    }

    /// Frees all space that is not needed.
    async fn make_room(&self) {
        let health = Arc::clone(&self.health);
        let tending = spawn_blocking(move || health.store().tend_space());
        match tending.await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => warn!(%error, "cannot free the space of unused files"),
            Err(error) => warn!(%error, "the task that frees disk space failed"),
        }
        if self.health.store().checkpoint_pressure() > Pressure::None {
            self.shards.request_checkpoint();
        }
    }
}

fn tell_of_change(space: Space, was_refusing: bool) {
    if space.refusing && !was_refusing {
        warn!(
            free_bytes = space.free_bytes,
            floor_bytes = space.floor_bytes,
            "the disk is full down to its reserve: records are refused until there is free space \
             again"
        );
    }
    if !space.refusing && was_refusing {
        info!(
            free_bytes = space.free_bytes,
            "the disk has free space again: records are accepted"
        );
    }
}

/// Whether the disk counts as full.
#[derive(Debug, Default)]
struct Fullness {
    is_full: bool,
    /// Since when there has been free space again.
    room_since: Option<Instant>,
}

impl Fullness {
    /// Records the result of a check.
    fn observe(&mut self, is_refusing: bool, now: Instant) -> bool {
        if is_refusing {
            self.is_full = true;
            self.room_since = None;
        } else if self.is_full {
            let since = *self.room_since.get_or_insert(now);
            self.is_full = now - since < ROOM_LASTS;
        }
        self.is_full
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_is_full_at_once_and_has_room_when_that_lasts() {
        let start = Instant::now();
        let mut fullness = Fullness::default();
        assert!(!fullness.observe(false, start));
        assert!(fullness.observe(true, start));
        assert!(fullness.observe(false, start));
        // In between it was full again.
        assert!(fullness.observe(true, start + ROOM_LASTS / 2));
        let freed = start + ROOM_LASTS;
        assert!(fullness.observe(false, freed));
        assert!(fullness.observe(false, freed + ROOM_LASTS / 2));
        assert!(!fullness.observe(false, freed + ROOM_LASTS));
        assert!(fullness.observe(true, freed + ROOM_LASTS));
    }
}
