//! Brokers that run the program of the release or that of this build: each has a link, which leads
//! to the other one while it is down.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use highwater_client::{Admin, Client, FindingReason, NewTopic, Record};
use highwater_kit::cluster::Cluster;
use highwater_kit::process::Setup;
use highwater_tests::stamp::Place;
use highwater_tests::workload::places;
use tempfile::TempDir;
use tokio::runtime::Runtime;

const BROKERS: u32 = 3;

/// Whose program a broker runs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Version {
    Released,
    Today,
}

pub(crate) struct Scene {
    pub(crate) cluster: Cluster,
    pub(crate) runtime: Arc<Runtime>,
    admin: Admin,
    released: PathBuf,
    links: TempDir,
}

impl Scene {
    /// A cluster that serves, all of the release, whose programs are in the folder `released`.
    pub(crate) fn new(released: PathBuf) -> Self {
        let links = tempfile::tempdir().unwrap();
        for number in 1..=BROKERS {
            symlink(released.join("highwater-broker"), link(&links, number)).unwrap();
        }
        let setup = |number| Setup::new(link(&links, number)).tiny();
        let mut cluster = Cluster::of_each(BROKERS, setup).unwrap();
        for number in cluster.numbers() {
            cluster.spawn(number).unwrap();
        }
        cluster.wait_ready().unwrap();
        let runtime = Arc::new(Runtime::new().unwrap());
        let client = runtime.block_on(Client::connect(&addresses(&cluster)));
        Self {
            admin: client.unwrap().admin(),
            cluster,
            runtime,
            released,
            links,
        }
    }

    /// Starts a broker that is down, with the program of a version.
    pub(crate) fn start(&mut self, number: u32, version: Version) {
        self.try_start(number, version).unwrap();
        println!("broker {number} runs {version:?}");
    }

    /// The same for a start that may fail.
    pub(crate) fn try_start(&mut self, number: u32, version: Version) -> anyhow::Result<()> {
        self.install(number, version);
        self.cluster.start(number)
    }

    /// Starts all brokers, which are down.
    pub(crate) fn start_all(&mut self, version: Version) {
        for number in self.cluster.numbers() {
            self.install(number, version);
            self.cluster.spawn(number).unwrap();
        }
        self.cluster.wait_ready().unwrap();
    }

    fn install(&self, number: u32, version: Version) {
        let program = match version {
            Version::Released => self.released.join("highwater-broker"),
            Version::Today => Path::new(env!("CARGO_BIN_EXE_broker-under-test")).to_owned(),
        };
        let link = link(&self.links, number);
        std::fs::remove_file(&link).unwrap();
        symlink(program, link).unwrap();
    }

    /// Stores values of these lengths, one after the other.
    pub(crate) fn send(&self, topic: &str, lengths: &[usize]) {
        self.runtime.block_on(async {
            let client = Client::connect(&self.addresses()).await.unwrap();
            let producer = client.producer().build().unwrap();
            for value in lengths.iter().map(|length| "x".repeat(*length)) {
                let sent = producer.send(Record::to(topic).value(&value)).await;
                sent.unwrap().await.unwrap();
            }
        });
    }

    /// The lengths of the first values of a topic, as the release's command line reads them.
    pub(crate) fn read(&self, topic: &str, count: usize) -> Vec<usize> {
        let arguments = format!(
            "--brokers {} consume {topic} -o start -n {count}",
            self.addresses()
        );
        let mut command = Command::new(self.command_line());
        let output = command.args(arguments.split(' ')).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        text.lines().map(str::len).collect()
    }

    /// The command line of the release.
    pub(crate) fn command_line(&self) -> PathBuf {
        self.released.join("highwater")
    }

    /// Where clients find the brokers.
    pub(crate) fn addresses(&self) -> String {
        addresses(&self.cluster)
    }

    /// Makes a topic with a replica on each broker. Its partitions.
    pub(crate) fn topic(&self, name: &str, partitions: u32) -> Vec<Place> {
        let topic = NewTopic::new(name)
            .partitions(partitions)
            .replication_factor(BROKERS)
            .config("segment.bytes", 65_536);
        let created = self.runtime.block_on(self.admin.create_topic(topic));
        places(created.unwrap().id.unwrap(), partitions)
    }

    /// Asks a broker for a compacted topic.
    pub(crate) fn compacted_topic(
        &self,
        number: u32,
        name: &str,
    ) -> Result<(), highwater_client::Error> {
        self.create_at(
            number,
            NewTopic::new(name).config("cleanup.policy", "compact"),
        )
    }

    /// Asks the broker `number` to create a topic.
    pub(crate) fn create_at(
        &self,
        number: u32,
        topic: NewTopic,
    ) -> Result<(), highwater_client::Error> {
        let address = self.cluster.broker(number).address().to_string();
        self.runtime.block_on(async {
            let admin = Client::connect(&address).await?.admin();
            admin.create_topic(topic).await.map(drop)
        })
    }

    /// Commits an empty transaction under `id`. Asks `broker` first.
    pub(crate) fn transact(&self, broker: u32, id: &str) -> Result<(), highwater_client::Error> {
        let address = self.cluster.broker(broker).address().to_string();
        self.runtime.block_on(async {
            let client = Client::connect(&address).await?;
            let producer = client.producer().transactional(id).await?;
            producer.transaction().await?.commit().await.map(drop)
        })
    }

    /// Asks for the latest feature level.
    pub(crate) fn upgrade(&self) -> Result<u32, highwater_client::Error> {
        self.runtime.block_on(self.admin.upgrade_cluster())
    }

    /// The message of the finding that the upgrade is unfinished, if a broker reports it.
    pub(crate) async fn find_upgrade_advice(&self) -> Option<String> {
        for broker in self.admin.topology(&[]).await.unwrap().brokers {
            let status = self.admin.broker_status(&broker).await;
            let mut findings = status
                .into_iter()
                .flat_map(|status| status.cluster.findings);
            if let Some(finding) = findings.find(|it| it.is(FindingReason::UpgradeUnfinished)) {
                return Some(finding.message);
            }
        }
        None
    }

    pub(crate) fn feature_level(&self) -> u32 {
        let cluster = self.runtime.block_on(self.admin.cluster());
        cluster.unwrap().feature_level
    }

    /// What a group has committed, by partition.
    pub(crate) fn committed(&self, group: &str) -> Vec<u64> {
        let offsets = self.runtime.block_on(self.admin.committed_offsets(group));
        offsets.unwrap().values().map(|offset| offset.0).collect()
    }
}

fn link(links: &TempDir, number: u32) -> PathBuf {
    links.path().join(format!("broker-{number}"))
}

fn addresses(cluster: &Cluster) -> String {
    let addresses = cluster.addresses();
    let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    addresses.join(",")
}
