//! A cluster, the clients around it and what they saw.

use highwater_client::{Admin, Client};
use highwater_kit::cluster::Cluster;
use highwater_kit::process::Setup;
use highwater_kit::wait_for;
use highwater_kit::{quick_or_thorough, setting};
use highwater_proto::TopicId;
use highwater_tests::checker::Circumstances;
use highwater_tests::stamp::Place;
use highwater_tests::workload::api::Api;
use highwater_tests::workload::router::Router;
use highwater_tests::workload::{Load, Sizes, places};
use tokio::runtime::Runtime;

/// Rounds of the tests that repeat a fault, with `THOROUGH=all`.
const THOROUGH_ROUNDS: u32 = 4;
/// Brokers of the cluster, and replicas of each partition.
pub(crate) const BROKERS: u32 = 3;

/// A broker's program of this build, with so little room that segments and journals roll all the
/// time. Retention is checked less often than with one broker: few tests of a cluster wait for it,
/// and each check wakes every broker.
pub(crate) fn setup() -> Setup {
    Setup::new(env!("CARGO_BIN_EXE_broker-under-test"))
        .tiny()
        .set("upkeep.retention_check_ms", 250)
}

/// How often a test repeats its fault. `quick` applies unless the environment asks for more.
pub(crate) fn rounds(quick: u32) -> u32 {
    let default = quick_or_thorough(quick, THOROUGH_ROUNDS);
    setting("HIGHWATER_TEST_ROUNDS", default)
}

/// A cluster and the runtime of its clients. The test itself runs outside the runtime and may
/// block.
pub(crate) struct Scene {
    pub(crate) cluster: Cluster,
    pub(crate) runtime: Runtime,
}

impl Scene {
    /// A cluster that serves, and whose brokers connect to each other directly.
    pub(crate) fn new() -> Self {
        Self::around(Cluster::started(&setup().direct(), BROKERS).unwrap())
    }

    /// A cluster that serves, with a network between its brokers that the test can break.
    pub(crate) fn with_network() -> Self {
        Self::around(Cluster::started(&setup(), BROKERS).unwrap())
    }

    /// A cluster whose brokers see each other as up and are slow to suspect each other. For tests
    /// that count on an even placement: new replicas avoid brokers that seem to be down.
    pub(crate) fn steady(brokers: u32) -> Self {
        Self::steady_with(setup(), brokers)
    }

    /// The same with other settings.
    pub(crate) fn steady_with(setup: Setup, brokers: u32) -> Self {
        let setup = setup.direct().set("cluster.missed_heartbeats", 15);
        let scene = Self::around(Cluster::started(&setup, brokers).unwrap());
        for address in scene.cluster.addresses() {
            let api = scene.runtime.block_on(async { Api::new(address) });
            wait_for("all brokers to be up", || {
                let known = scene.runtime.block_on(api.metadata()).ok()?.brokers;
                let up = known.iter().filter(|broker| broker.alive).count();
                (up == brokers as usize).then_some(())
            });
        }
        scene
    }

    /// A cluster that serves already.
    pub(crate) fn around(cluster: Cluster) -> Self {
        let runtime = Runtime::new().unwrap();
        Self { cluster, runtime }
    }

    /// Finds the leaders of partitions.
    pub(crate) fn router(&self) -> Router {
        let _context = self.runtime.enter();
        Router::new(&self.cluster.addresses())
    }

    /// Makes a topic with a replica on each broker and returns its partitions, once each has a
    /// leader.
    pub(crate) fn topic(&self, name: &str, partitions: u32) -> Vec<Place> {
        self.topic_with(name, partitions, BROKERS, &[])
    }

    /// The same, with a number of replicas and more configured.
    pub(crate) fn topic_with(
        &self,
        name: &str,
        partitions: u32,
        replicas: u32,
        configs: &[(&str, &str)],
    ) -> Vec<Place> {
        let configs = [&[("segment.bytes", "65536")], configs].concat();
        let mut router = self.router();
        let created = wait_for("a topic", || {
            let api = router.any();
            let creating = api.create_topic(name, partitions, replicas, &configs);
            match self.runtime.block_on(creating) {
                Ok(id) => Some(id),
                Err(failure) if failure.retriable => None,
                // An earlier attempt, whose answer did not come in time.
                Err(failure) if failure.reason == "TOPIC_ALREADY_EXISTS" => {
                    let topics = self.runtime.block_on(api.metadata()).ok()?.topics;
                    let topic = topics.iter().find(|topic| topic.name == name)?;
                    TopicId::from_slice(&topic.topic_id)
                }
                Err(failure) => panic!("{failure:?}"),
            }
        });
        self.led(created, partitions)
    }

    fn led(&self, topic: TopicId, partitions: u32) -> Vec<Place> {
        let places = places(topic, partitions);
        for place in &places {
            self.leader(*place);
        }
        places
    }

    /// The number of the broker that leads a partition.
    pub(crate) fn leader(&self, place: Place) -> u32 {
        // One router throughout: it asks another broker each time, and one may be frozen.
        let mut router = self.router();
        wait_for("a leader", || {
            let address = self.runtime.block_on(router.leader_address(place))?;
            self.cluster.number_at(address)
        })
    }

    /// Administers the cluster.
    pub(crate) fn admin(&self) -> Admin {
        let addresses = self.cluster.addresses();
        let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
        let addresses = addresses.join(",");
        let client = self.runtime.block_on(Client::connect(&addresses));
        client.unwrap().admin()
    }

    /// Every kind of client at work.
    pub(crate) fn load(&self, places: Vec<Place>) -> Load {
        self.load_with(places, Sizes::default())
    }

    /// The same with large records, which fill segments with few requests.
    pub(crate) fn bulk_load(&self, places: Vec<Place>) -> Load {
        let sizes = Sizes {
            max_filler_bytes: 4_000,
            ..Sizes::default()
        };
        self.load_with(places, sizes)
    }

    fn load_with(&self, places: Vec<Place>, sizes: Sizes) -> Load {
        let addresses = self.cluster.addresses();
        Load::new(self.runtime.handle(), addresses, places, sizes).everything()
    }
}

/// No broker was frozen or cut off.
pub(crate) fn calm() -> Circumstances {
    Circumstances::default()
}

/// Leaders were frozen or cut off.
pub(crate) fn lingering() -> Circumstances {
    Circumstances {
        lingering_leaders: true,
        ..Circumstances::default()
    }
}

/// Waits until so many more records of each of the partitions are acknowledged.
pub(crate) fn wait_for_acks_in(load: &Load, places: &[Place], records: u64) {
    let wanted: Vec<_> = load.history().note(|ledger| {
        let acked = places.iter().map(|place| ledger.acked_records_of(*place));
        acked.map(|acked| acked + records).collect()
    });
    let what = format!("{records} more acknowledged records in each partition");
    load.wait_for(&what, |ledger| {
        let mut places = places.iter().zip(&wanted);
        places.all(|(place, wanted)| ledger.acked_records_of(*place) >= *wanted)
    })
    .unwrap();
}
