//! The cluster and its clients: starts them, injects one fault after another, and checks the
//! result.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use highwater_kit::ReservedPort;
use highwater_kit::cluster::Cluster;
use highwater_kit::process::Setup;
use highwater_tests::checker::incremental::PARTITIONS;
use highwater_tests::stamp::Place;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};

use super::Options;
use super::audit::Audit;
use super::changes::PassingTopic;
use super::disk::Disk;
use super::fault::Fault;
use super::load::{Access, Era, Load};
use super::naming::Named;
use super::operator::Operator;
use super::report::{Line, Report};
use super::security::Secrets;
use super::waits::until;

/// Brokers take turns in these. Of five, the third is alone in its rack.
const RACKS: u32 = 3;
/// Whatever is waited for comes by then, on a busy machine too, or not at all.
pub(super) const PATIENCE: Duration = Duration::from_secs(240);
/// One in so many faults is held for long, so that sessions and transactions time out.
const ONE_LONG_IN: u32 = 8;

/// A fault that was got over.
#[derive(Debug)]
pub(super) struct Suffered {
    /// To whom it happened, and what was seen of it.
    pub(super) what: String,
    pub(super) named: Named,
    /// When the way back began.
    pub(super) back_since: Instant,
}

/// See the module.
pub(super) struct Stage {
    pub(super) load: Load,
    pub(super) audit: Audit,
    pub(super) cluster: Cluster,
    pub(super) disks: BTreeMap<u32, Disk>,
    pub(super) operator: Operator,
    pub(super) random: StdRng,
    pub(super) report: Report,
    options: Options,
    access: Access,
    folder: PathBuf,
    _kafka_ports: Vec<ReservedPort>,
}

/// A broker's settings: those of the manual but for limits that let files end, be cleaned and be
/// recycled within minutes.
fn setup(options: &Options, disk: &Disk, clock: PathBuf) -> Setup {
    Setup::new(&options.broker)
        .data_dir(disk.data_dir())
        .environment("CLOCK_FILE", clock)
        .environment("ENDS_WITH_PARENT", "yes")
        .set("storage.min_free_bytes", 256 << 20)
        .set("storage.reserve_bytes", 16 << 20)
        .set("storage.pool_bytes", 32 << 20)
        .set("storage.journal_file_bytes", 4 << 20)
        .set("storage.checkpoint_interval_bytes", 16 << 20)
        .set("upkeep.retention_check_ms", 1_000)
        .set("compaction.check_ms", 2_000)
        // Brokers and clients share the cores, and may wait longer than the defaults allow.
        .set("cluster.missed_heartbeats", 10)
        .set("server.tls.handshake_timeout_ms", 60_000)
        .set("auth.login_timeout_ms", 60_000)
        .set("groups.session_timeout_ms", 10_000)
}

/// The number of a broker's rack.
pub(super) fn rack_of(broker: u32) -> u32 {
    (broker - 1) % RACKS + 1
}

/// The value of the setting `rack`.
pub(super) fn rack_setting(broker: u32) -> String {
    format!("\"rack-{}\"", rack_of(broker))
}

impl Stage {
    /// A cluster that serves, under load.
    pub(super) fn new(options: &Options) -> Result<Self> {
        let folder = tempfile::Builder::new()
            .prefix("highwater-ordeal-")
            .tempdir()?;
        let folder = folder.keep();
        println!("everything is in {}", folder.display());
        let (brokers, spare) = (options.brokers, options.brokers + 1);
        let secrets = Secrets::new(&options.highwater, &folder, spare)?;
        let disks = (1..=spare)
            .map(|broker| Ok((broker, Disk::new(&folder, &format!("disk-{broker}"))?)))
            .collect::<Result<BTreeMap<_, _>>>()?;
        let kafka_ports = Vec::from_iter((1..=spare).map(|_| ReservedPort::new()));
        let kafka = |broker: u32| kafka_ports[broker as usize - 1].address().to_string();
        let mut cluster = Cluster::of_each(spare, |broker| {
            let clock = folder.join(format!("clock-{broker}"));
            (secrets.secure(setup(options, &disks[&broker], clock), broker))
                .set("rack", rack_setting(broker))
                .set("server.kafka.address", format!("{:?}", kafka(broker)))
        })?;
        name_seeds(&mut cluster, brokers)?;
        (1..=brokers).try_for_each(|broker| cluster.spawn(broker))?;
        cluster.wait_ready()?;
        let address = |broker| cluster.broker(broker).address().to_string();
        let grpc = |last| Vec::from_iter((1..=last).map(address)).join(",");
        let admin = secrets.admin()?;
        let operator = Operator::new(&options.highwater, &grpc(brokers), &admin, &folder)?;
        let access = Access {
            login: secrets.create_user(&operator)?,
            kafka: Vec::from_iter((1..=brokers).map(kafka)).join(","),
            // The plain writer reaches only the brokers that it is given, and the spare may lead.
            grpc: grpc(spare),
        };
        Ok(Self {
            audit: Audit::new(&access.grpc, &admin)?,
            load: Load::start(Era(1), options, &operator, &access, &folder)?,
            cluster,
            disks,
            operator,
            random: StdRng::seed_from_u64(options.seed),
            report: Report::default(),
            options: options.clone(),
            access,
            folder,
            _kafka_ports: kafka_ports,
        })
    }

    /// Waits until cluster and clients are well, and checks what they did.
    pub(super) fn settle(&mut self) -> Result<()> {
        self.until_well()?;
        self.report.checked += self.audit.settle(&self.load)?;
        Ok(())
    }

    /// Injects a fault, waits until the cluster has recovered, and reports it.
    pub(super) fn suffer(&mut self, fault: Fault) -> Result<()> {
        until(&self.load, || {
            let have_started = self.load.clients.have_apps_started();
            ensure!(have_started, "a copy of the app does not start");
            Ok(())
        })?;
        let began = Instant::now();
        self.load.clients.state().longest_pause = Duration::ZERO;
        println!("... {fault}");
        let passing = PassingTopic::create(self, "passing")?;
        let suffered = fault.strike(self)?;
        let restarted = self.until_healthy()?;
        let healthy = suffered.back_since.elapsed();
        self.until_written()?;
        self.report.checked += self.audit.settle(&self.load)?;
        let well = suffered.back_since.elapsed();
        passing.end(&self.operator)?;
        let mut state = self.load.clients.state();
        let is_recovered = state.checker.is_recovered();
        self.report.add(Line {
            fault: fault.to_string(),
            what: [suffered.what].into_iter().chain(restarted).collect(),
            named: suffered.named,
            healthy,
            well,
            took: began.elapsed(),
            longest_pause: state.longest_pause,
            failures: std::mem::take(&mut state.failures),
        });
        drop(state);
        if is_recovered {
            self.begin_era()?;
        }
        Ok(())
    }

    fn begin_era(&mut self) -> Result<()> {
        self.read_all_again()?;
        self.load.end(&self.operator)?;
        let (era, options) = (Era(self.load.era.0 + 1), &self.options);
        self.load = Load::start(era, options, &self.operator, &self.access, &self.folder)?;
        self.balance()?;
        self.settle()
    }

    fn read_all_again(&self) -> Result<()> {
        (0..PARTITIONS).try_for_each(|partition| self.audit.read_again(&self.load, partition))
    }

    /// Where everything is.
    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    /// The brokers that stay, which are the seeds.
    pub(super) fn brokers(&self) -> RangeInclusive<u32> {
        1..=self.options.brokers
    }

    /// A broker that joins for a while.
    pub(super) fn spare(&self) -> u32 {
        self.options.brokers + 1
    }

    /// One of the brokers.
    pub(super) fn any_broker(&mut self) -> u32 {
        self.random.random_range(self.brokers())
    }

    /// The brokers of one of the racks, and all others.
    pub(super) fn any_rack(&mut self) -> (Vec<u32>, Vec<u32>) {
        let rack = self.random.random_range(1..=RACKS);
        self.brokers().partition(|broker| rack_of(*broker) == rack)
    }

    /// A broker that is alone in its rack. It has a replica of every partition, and a vote.
    pub(super) fn lone_broker(&mut self) -> u32 {
        let neighbours = |one: u32| {
            self.brokers()
                .filter(move |it| rack_of(*it) == rack_of(one))
        };
        let lone = Vec::from_iter(self.brokers().filter(|it| neighbours(*it).count() == 1));
        *lone.choose(&mut self.random).expect("of three or five")
    }

    /// One of the partitions that the writers write to.
    pub(super) fn some_place(&mut self) -> Place {
        self.load.places[self.random.random_range(0..PARTITIONS)]
    }

    /// The brokers that have a replica of a partition, in random order.
    pub(super) fn holders(&mut self, topic: &str, place: Place) -> Result<Vec<u32>> {
        let described = (self.operator).insist(&["topic", "describe", topic], PATIENCE)?;
        let replicas = &described[0]["partitions"][place.partition.0 as usize]["replicas"];
        let holders = serde_json::from_value(replicas.clone());
        let mut holders: Vec<u32> = holders.context("the replicas of a partition")?;
        holders.shuffle(&mut self.random);
        Ok(holders)
    }

    /// "Do it now, and end when the cluster is balanced".
    pub(super) fn balance(&self) -> Result<()> {
        let balance = ["cluster", "balance"];
        self.operator.insist(&balance, PATIENCE).map(drop)
    }

    /// Whether the brokers have disks of their own, which can be full or read-only.
    pub(super) fn has_disks(&self) -> bool {
        self.disks.values().all(Disk::is_of_its_own)
    }

    /// Lets a fault last: now and then for some of these seconds, otherwise for less than one.
    pub(super) fn let_pass(&mut self, seconds: Range<u64>) {
        let most_ms = match self.random.random_ratio(1, ONE_LONG_IN) {
            true => seconds.start * 1_000..seconds.end * 1_000,
            false => 0..1_000,
        };
        std::thread::sleep(Duration::from_millis(self.random.random_range(most_ms)));
    }

    /// Starts a broker and waits until it serves.
    pub(super) fn start(&mut self, broker: u32) -> Result<()> {
        self.start_all(&[broker])
    }

    /// Starts brokers together, since each may need the others to be ready.
    pub(super) fn start_all(&mut self, brokers: &[u32]) -> Result<()> {
        for broker in brokers {
            self.cluster.spawn(*broker)?;
        }
        for broker in brokers {
            let is_ready = (self.cluster).change(*broker, |it| it.is_ready_within(PATIENCE))?;
            ensure!(is_ready, "broker {broker} is not ready in time");
        }
        Ok(())
    }

    /// Ends brokers as a crash does.
    pub(super) fn kill_all(&mut self, brokers: &[u32]) -> Result<()> {
        (brokers.iter()).try_for_each(|broker| self.cluster.kill(*broker))
    }

    /// Sets the clock of a broker wrong by so many hours, or right.
    pub(super) fn set_clock(&self, broker: u32, wrong_by_hours: i64) -> Result<()> {
        let path = self.folder.join(format!("clock-{broker}"));
        let new = path.with_extension("new");
        std::fs::write(&new, (wrong_by_hours * 3_600_000).to_string())?;
        Ok(std::fs::rename(new, path)?)
    }

    /// Checks what is left, ends everything and reports. Returns whether all passed.
    pub(super) fn finish(mut self) -> Result<bool> {
        if !self.report.has_failed()
            && let Err(error) =
                (self.audit.until_committed(&self.load)).and_then(|()| self.read_all_again())
        {
            self.report.fail(format!("{error:#}"));
        }
        self.load.clients.stop();
        self.report.summarize(self.operator.slowest_health());
        let is_well = !self.report.has_failed();
        for broker in self.cluster.numbers().filter(|_| !is_well) {
            let kept = self.cluster.change(broker, |broker| Ok(broker.keep()))?;
            let (kept, way_in) = (kept.display(), self.disks[&broker].way_in());
            println!("broker {broker}: log in {kept}, disk by {way_in}");
        }
        drop(self.cluster);
        drop(self.disks);
        if is_well {
            std::fs::remove_dir_all(self.folder)?;
        }
        Ok(is_well && !self.report.is_late())
    }
}

/// Tells each broker the seeds, which are all but the one that comes and goes.
fn name_seeds(cluster: &mut Cluster, brokers: u32) -> Result<()> {
    let seeds = (1..=brokers).map(|broker| format!("{broker}@{}", cluster.network().door(broker)));
    let seeds = seeds.collect::<Vec<_>>().join(",");
    for broker in cluster.numbers() {
        cluster.change(broker, |broker| {
            broker.set("cluster.seeds", format!("{seeds:?}"));
            Ok(())
        })?;
    }
    Ok(())
}
