//! Announces this broker's stop.
//!
//! A broker that has ended counts as up until its heartbeats are missed. The announcement keeps
//! leaderships and new replicas away from it in that time.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_proto::boxed;
use highwater_proto::{BrokerId, CollectTree as _};
use tokio::time::{sleep, timeout};
use tracing::debug;

use super::Peers;

/// How long a stop waits for a peer that counts as up and does not answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Peers {
    /// Tells the other brokers that this one is about to stop, and waits until they know. That
    /// takes a heartbeat in each direction. Only the first call waits.
    #[boxed]
    pub async fn announce_stop(&self) {
        if self.shared.is_stopping.swap(true, Ordering::Relaxed) {
            return;
        }
        let known = async {
            while !self.shared.liveness().is_stop_known() {
                sleep(POLL_INTERVAL).await;
            }
        };
        if timeout(ANSWER_LIMIT, known).await.is_err() {
            debug!("not every broker has confirmed this one's stop");
        }
    }

    /// The brokers that have announced their stop. This one may be among them.
    pub(crate) fn stopping(&self) -> BTreeSet<BrokerId> {
        let is_stopping = self.shared.is_stopping.load(Ordering::Relaxed);
        let me = is_stopping.then_some(self.me().broker);
        self.shared.liveness().stopping().chain(me).collect_tree()
    }
}
