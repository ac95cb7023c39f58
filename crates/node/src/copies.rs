//! Keeps a process that runs on a copy of a data directory away from the original cluster.
//!
//! A start asks who answers at the addresses that it knows, before it counts itself or joins its
//! peers. The questions change nothing, and brokers of every version answer them. A copy that this
//! misses is refused by the brokers that it calls (`peer::duplicates`), and ends then.

mod verdict;

use std::time::Duration;

use futures::future::join_all;
use highwater_cluster::peer::{Address, Peers};
use highwater_config::Config;
use highwater_consensus::machine::Role;
use highwater_controller::ClusterView;
use highwater_proto::BrokerId;
use uuid::Uuid;

use self::verdict::{Mistake, Myself, Process, Sighting};
use super::Error;
use super::data_directory::Recovered;

/// How long the process at this broker's own address may take to answer. An address where nothing
/// runs fails sooner.
const OWN_TIMEOUT: Duration = Duration::from_secs(3);
/// The same for other brokers.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// Time between two looks at the seeds while a start finds no controller.
const INTERVAL: Duration = Duration::from_secs(3);

/// The checks of one start.
pub(super) struct CopyCheck<'a> {
    config: &'a Config,
    peers: &'a Peers,
    /// `None` for a data directory without a cluster.
    me: Option<Myself>,
    /// The brokers that the controller's log names, this one among them.
    brokers: Vec<Recorded>,
}

/// A broker as the controller's log has it.
struct Recorded {
    id: BrokerId,
    directory: Uuid,
    address: Option<Address>,
}

impl<'a> CopyCheck<'a> {
    pub(super) fn new(config: &'a Config, peers: &'a Peers, recovered: &Recovered) -> Self {
        let registrations = &recovered.controller.registrations;
        let me = recovered.identity.cluster.map(|cluster_id| Myself {
            cluster_id,
            last_start: registrations.last_start(recovered.identity.incarnation),
            is_forking: recovered.new_cluster_id.is_some_and(|new| new.is_fork),
        });
        let brokers = registrations.brokers().map(|broker| Recorded {
            id: broker.id,
            directory: broker.incarnation_id,
            address: Address::of(broker),
        });
        Self {
            config,
            peers,
            me,
            brokers: brokers.collect(),
        }
    }

    /// Lets this broker talk to its peers, unless it is a copy that would disturb them.
    ///
    /// # Errors
    /// [`Error::Duplicate`], [`Error::MixedWithCopies`].
    pub(super) async fn enter_cluster(&self) -> Result<(), Error> {
        let Some(me) = &self.me else {
            return Ok(());
        };
        if me.is_forking || !self.is_at_recorded_address(me).await? {
            let others = self.survey(!me.is_forking).await;
            if let Some(mistake) = verdict::before_start(me, &others) {
                return Err(self.error(&mistake));
            }
        }
        // The addresses in the log of a fork are those of the original.
        for broker in self.brokers.iter().filter(|_| !me.is_forking) {
            if let Some(address) = &broker.address {
                self.peers.routes().set_address(broker.id, address.clone());
            }
        }
        self.peers.enter_cluster(me.cluster_id);
        Ok(())
    }

    /// Waits until it is clear that this start cannot end, because of a copy.
    pub(super) async fn refused(&self, cluster: &ClusterView) -> Error {
        tokio::select! {
            address = self.peers.refused_as_duplicate() => Error::duplicate(self.config, address),
            mistake = self.seeds_left(cluster) => self.error(&mistake),
        }
    }

    /// Whether this process answers where its broker last ran.
    async fn is_at_recorded_address(&self, me: &Myself) -> Result<bool, Error> {
        let Some(own) = self.brokers.iter().find(|broker| self.is_own(broker)) else {
            return Ok(false);
        };
        let Some(process) = self.ask(own, own.address.as_ref(), OWN_TIMEOUT).await else {
            return Ok(false);
        };
        let is_me = process.run_id == self.peers.me().run_id;
        // A process names no cluster until it is through this check.
        if !is_me && process.cluster_id.is_none_or(|id| id == me.cluster_id) {
            return Err(Error::duplicate(self.config, process.address.to_string()));
        }
        Ok(is_me)
    }

    /// Waits until there is no controller, and the seeds show why.
    async fn seeds_left(&self, cluster: &ClusterView) -> Mistake {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let has_controller = match cluster.role() {
                Some(Role::Leader { .. }) => true,
                Some(Role::Follower { leader, .. }) => leader.is_some(),
                Some(Role::Quarantined) | None => false,
            };
            if let Some(me) = self.me.as_ref().filter(|_| !has_controller)
                && let Some(mistake) = verdict::while_waiting(me, &self.survey(false).await)
            {
                return mistake;
            }
        }
    }

    /// Asks the other brokers at their seed addresses, and if wanted at the recorded ones.
    async fn survey(&self, with_recorded: bool) -> Vec<Sighting> {
        let others = self.brokers.iter().filter(|broker| !self.is_own(broker));
        join_all(others.map(|broker| self.see(broker, with_recorded))).await
    }

    async fn see(&self, broker: &Recorded, with_recorded: bool) -> Sighting {
        let seeds = self.config.cluster.seeds();
        let seed = seeds.iter().find(|seed| seed.broker == broker.id);
        let seed = seed.map(Address::from);
        let recorded = broker.address.as_ref().filter(|_| with_recorded);
        let (at_seed, at_recorded) = tokio::join!(
            self.ask(broker, seed.as_ref(), ANSWER_TIMEOUT),
            self.ask(broker, recorded, ANSWER_TIMEOUT)
        );
        Sighting {
            broker: broker.id,
            is_seed_elsewhere: seed.is_some() && seed != broker.address,
            at_seed,
            at_recorded,
        }
    }

    /// The process at `address`, if it has the data directory of `broker` or a copy of it.
    async fn ask(
        &self,
        broker: &Recorded,
        address: Option<&Address>,
        timeout: Duration,
    ) -> Option<Process> {
        let address = address?;
        let asking = self.peers.describe_at(broker.id, address);
        let described = tokio::time::timeout(timeout, asking).await.ok()??;
        (described.incarnation_id == broker.directory.as_bytes()[..]).then(|| Process {
            address: address.clone(),
            run_id: described.run_id,
            cluster_id: Uuid::from_slice(&described.cluster_id).ok(),
            known_start: match described.is_start_of_directory {
                true => described.known_start_number,
                false => 0,
            },
        })
    }

    fn is_own(&self, broker: &Recorded) -> bool {
        broker.directory == self.peers.me().incarnation_id
    }

    fn error(&self, mistake: &Mistake) -> Error {
        Error::MixedWithCopies {
            data_dir: self.config.data_dir.display().to_string(),
            reason: mistake.to_string(),
        }
    }
}

/// Waits until the peers have taken another process for this running broker, and returns its
/// address. A broker that still has a peer stays: those that refuse it may be copies themselves.
pub(super) async fn displaced(peers: &Peers) -> String {
    loop {
        let address = peers.refused_as_duplicate().await;
        if peers.liveness().borrow().is_empty() {
            return address;
        }
    }
}
