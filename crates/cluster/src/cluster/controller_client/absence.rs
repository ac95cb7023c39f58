//! Which brokers are missing, and for how long.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_config::Balancing;
use highwater_controller::{AWAY_AFTER, Absence, Broker, BrokerState, Command, Registration};
use highwater_proto::{ApiError, BrokerId, CollectTree as _, boxed};
use tracing::{debug, info};

use super::ControllerClient;
use crate::peer::describe;

/// How long a broker that is back may take to say which process it is.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);
/// How long a broker that has just started may take to count as up. That takes a connection and
/// heartbeats in both directions.
const ARRIVAL_LIMIT: Duration = Duration::from_secs(3);

impl ControllerClient {
    /// Whether the cluster moves replicas unasked, by this broker's configuration.
    pub fn is_balancing(&self) -> bool {
        match self.config().cluster.balancing {
            Balancing::Auto => self.cluster.image().was_founded_balancing(),
            set => set == Balancing::On,
        }
    }

    /// The brokers that are down, and those that are to be replaced.
    pub fn absence(&self) -> Absence {
        let (down, image) = (self.brokers_down(), self.cluster.image());
        let patience = Duration::from_millis(self.config().cluster.replace_dead_after_ms);
        let replaces = self.is_balancing() && !patience.is_zero();
        let is_dead = |id: &BrokerId| {
            let mut useless_for = self.peers.crash_loop(*id);
            if down.contains(id) {
                useless_for = useless_for.max(self.peers.outage(*id));
            }
            replaces && useless_for >= patience && !image.is_in_maintenance(*id)
        };
        let dead = image
            .brokers()
            .map(|it| it.id)
            .filter(is_dead)
            .collect_tree();
        Absence { down, dead }
    }

    /// Like [`absence`](Self::absence), but first waits briefly for brokers that have just started.
    /// A broker is ready a few heartbeats before its peers count it as up, and an operator's
    /// command that follows the start at once must not take it for down.
    #[boxed]
    pub async fn absence_after_arrivals(&self) -> Absence {
        let mut liveness = self.peers.liveness();
        let is_arriving = |id: &BrokerId| self.peers.outage(*id) < ARRIVAL_LIMIT;
        let arrivals = async {
            while self.brokers_down().iter().any(is_arriving) {
                if liveness.changed().await.is_err() {
                    break;
                }
            }
        };
        if tokio::time::timeout(ARRIVAL_LIMIT, arrivals).await.is_err() {
            debug!("a broker that was heard recently is still down");
        }
        self.absence()
    }

    /// Makes the replaceable brokers that are up active again, if this broker leads the controller.
    /// One that was only cut off or paused does not start, so it does not register by itself.
    pub async fn reinstate_returned(&self) {
        let image = self.cluster.image();
        let is_given_up = |it: &&Arc<Broker>| it.state == BrokerState::Replaceable;
        for broker in Vec::from_iter(image.brokers().filter(is_given_up)) {
            if !self.brokers_down().contains(&broker.id)
                && let Err(error) = self.reinstate(broker).await
            {
                debug!(broker = %broker.id, %error, "a broker that is back stays replaceable");
            }
        }
    }

    /// Repeats a broker's registration if the process that made it still runs.
    async fn reinstate(&self, broker: &Broker) -> Result<(), ApiError> {
        let mut run_id = Some(self.peers.me().run_id);
        if broker.id != self.peers.me().broker {
            let described = describe(&self.peers, broker.id, ANSWER_LIMIT).await?;
            run_id = described.map(|it| it.run_id);
        }
        if run_id != Some(broker.start.run_id) {
            return Ok(());
        }
        let registration = Registration {
            id: broker.id,
            incarnation_id: broker.incarnation_id,
            listeners: broker.listeners.clone(),
            rack: broker.rack.clone(),
            start: broker.start,
            lost_controller_replica: None,
            is_set_back: false,
        };
        self.execute_here(Command::RegisterBroker(registration))
            .await?;
        info!(broker = %broker.id, "a broker that was to be replaced is back with its data");
        Ok(())
    }

    /// Brokers that are down as far as this one knows.
    pub(super) fn brokers_down(&self) -> BTreeSet<BrokerId> {
        let up = self.peers.liveness();
        let up = up.borrow();
        let image = self.cluster.image();
        let is_down = |id: &BrokerId| *id != self.peers.me().broker && !up.contains(id);
        image
            .brokers()
            .map(|broker| broker.id)
            .filter(is_down)
            .collect_tree()
    }

    /// Brokers that have been silent or stalled for too long to be merely slow.
    pub fn brokers_away(&self) -> BTreeSet<BrokerId> {
        let image = self.cluster.image();
        let ids = image.brokers().map(|broker| broker.id);
        ids.filter(|id| self.peers.outage(*id) >= AWAY_AFTER)
            .collect_tree()
    }
}
