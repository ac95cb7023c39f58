//! The cluster and its clients: starts them, injects one fault after another, and checks the
//! result.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use highwater_client::Client;
use highwater_kit::cluster::Cluster;
use highwater_kit::process::Setup;
use highwater_proto::{Offset, TopicId};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use uuid::Uuid;

use super::Options;
use super::audit::Audit;
use super::changes::PassingTopic;
use super::committed::Committed;
use super::disk::Disk;
use super::fault::Fault;
use super::members::{self, MEMBERS, Processed};
use super::operator::Operator;
use super::producers::{Told, Writing};
use super::report::{Line, Report};
use crate::history::History;
use crate::stamp::Place;
use crate::workload::places;
use crate::workload::router::Router;

pub(super) const BROKERS: u32 = 3;
/// A broker that joins for a while. It is not a seed.
pub(super) const SPARE: u32 = BROKERS + 1;
/// The topic of the producers.
pub(super) const TOPIC: &str = "orders";
pub(super) const PARTITIONS: u32 = 6;
/// Health names what is wrong by then, which is the rule for partitions that cannot be written.
pub(super) const NAMED_WITHIN: Duration = Duration::from_secs(10);
/// Whatever is waited for comes by then, on a busy machine too, or not at all.
pub(super) const PATIENCE: Duration = Duration::from_secs(240);

/// A fault that was got over.
#[derive(Debug)]
pub(super) struct Suffered {
    /// To whom it happened, and what was seen of it.
    pub(super) what: String,
    /// What health said, and how long after the fault.
    pub(super) named: Option<(String, Duration)>,
    /// When the way back began.
    pub(super) back_since: Instant,
}

/// See the module.
pub(super) struct Stage {
    pub(super) cluster: Cluster,
    pub(super) disks: BTreeMap<u32, Disk>,
    pub(super) operator: Operator,
    pub(super) random: StdRng,
    pub(super) report: Report,
    pub(super) places: Vec<Place>,
    pub(super) audit: Audit,
    pub(super) processed: Arc<Mutex<Processed>>,
    pub(super) committed: Committed,
    folder: PathBuf,
    pub(super) runtime: Runtime,
    pub(super) router: Router,
    told: Arc<Mutex<Told>>,
    stop: watch::Sender<bool>,
    stop_members: watch::Sender<bool>,
    producers: Vec<JoinHandle<()>>,
    members: Vec<JoinHandle<Result<(), highwater_client::Error>>>,
}

/// A broker's settings: those of the manual but for limits that let files end and be recycled
/// within minutes.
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
}

impl Stage {
    /// A cluster that serves, under load.
    pub(super) fn new(options: &Options) -> Result<Self> {
        let folder = tempfile::Builder::new()
            .prefix("highwater-ordeal-")
            .tempdir()?;
        let folder = folder.keep();
        println!("everything is in {}", folder.display());
        let disks = (1..=SPARE)
            .map(|broker| Ok((broker, Disk::new(&folder, &format!("disk-{broker}"))?)))
            .collect::<Result<BTreeMap<_, _>>>()?;
        let clock = |broker| folder.join(format!("clock-{broker}"));
        let mut cluster = Cluster::of_each(SPARE, |broker| {
            setup(options, &disks[&broker], clock(broker))
        })?;
        name_seeds(&mut cluster)?;
        for broker in 1..=BROKERS {
            cluster.spawn(broker)?;
        }
        cluster.wait_ready()?;
        let addresses = cluster.addresses();
        let first = addresses.iter().take(BROKERS as usize);
        let brokers: Vec<_> = first.map(ToString::to_string).collect();
        let brokers = brokers.join(",");
        let operator = Operator::new(&options.highwater, brokers.clone(), &folder)?;
        let places = create_topic(&operator)?;
        let history = Arc::<History>::default();
        let runtime = Runtime::new()?;
        let router = {
            let _context = runtime.enter();
            Router::new(&addresses)
        };
        let mut stage = Self {
            cluster,
            disks,
            operator,
            random: StdRng::seed_from_u64(options.seed),
            report: Report::default(),
            audit: Audit::new(Arc::clone(&history), &places),
            places,
            processed: Arc::default(),
            committed: Committed::default(),
            folder,
            runtime,
            router,
            told: Arc::default(),
            stop: watch::channel(false).0,
            stop_members: watch::channel(false).0,
            producers: Vec::new(),
            members: Vec::new(),
        };
        stage.begin_load(&brokers, history)?;
        stage.until_well()?;
        Ok(stage)
    }

    fn begin_load(&mut self, brokers: &str, history: Arc<History>) -> Result<()> {
        let client = self.runtime.block_on(Client::connect(brokers))?;
        let writing = Writing {
            topic: TOPIC.to_owned(),
            places: self.places.clone(),
            history,
            told: Arc::clone(&self.told),
            stop: self.stop.subscribe(),
        };
        let _context = self.runtime.enter();
        let producer = client.producer().build()?;
        self.producers = vec![
            self.runtime.spawn(writing.clone().produce(producer)),
            self.runtime
                .spawn(writing.send_plainly(self.router.clone())),
        ];
        for number in 1..=MEMBERS {
            let processed = Arc::clone(&self.processed);
            let stop = self.stop_members.subscribe();
            let reading = members::read(client.clone(), TOPIC.to_owned(), number, processed, stop);
            self.members.push(self.runtime.spawn(reading));
        }
        Ok(())
    }

    /// Injects a fault, waits until the cluster has recovered, and reports it.
    pub(super) fn suffer(&mut self, fault: Fault) -> Result<()> {
        let began = Instant::now();
        self.told().longest_pause = Duration::ZERO;
        let failures = self.told().failures.clone();
        println!("... {fault}");
        let passing = PassingTopic::create(self, "passing")?;
        let suffered = fault.strike(self)?;
        let restarted = self.until_healthy()?;
        let healthy = suffered.back_since.elapsed();
        self.until_written()?;
        self.until_read()?;
        let well = suffered.back_since.elapsed();
        self.runtime.block_on(self.audit.go_on(&mut self.router))?;
        self.expect_valid_members()?;
        self.committed.go_on(&self.operator)?;
        passing.end(&self.operator)?;
        let told = self.told();
        let failed = told.failures.iter().filter_map(|(of, count)| {
            let new = count - failures.get(of).unwrap_or(&0);
            (new > 0).then(|| format!("{new} {} (writer {})", of.1, of.0))
        });
        let line = Line {
            fault: fault.to_string(),
            what: [suffered.what].into_iter().chain(restarted).collect(),
            named: suffered.named,
            healthy,
            well,
            took: began.elapsed(),
            longest_pause: told.longest_pause,
            failed: failed.collect(),
        };
        drop(told);
        self.report.add(line);
        Ok(())
    }

    /// Where everything is.
    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(super) fn told(&self) -> std::sync::MutexGuard<'_, Told> {
        self.told.lock().expect("nobody panics with it")
    }

    fn expect_valid_members(&self) -> Result<()> {
        let processed = self.processed.lock().expect("nobody panics with it");
        let (violations, failures) = (&processed.violations, &processed.failures);
        ensure!(violations.is_empty(), "the group: {violations:#?}");
        ensure!(failures.is_empty(), "members were told: {failures:#?}");
        Ok(())
    }

    /// One of the brokers.
    pub(super) fn any_broker(&mut self) -> u32 {
        self.random.random_range(1..=BROKERS)
    }

    /// One of the partitions that the producers write to.
    pub(super) fn some_place(&mut self) -> Place {
        self.places[self.random.random_range(0..self.places.len())]
    }

    /// Whether the brokers have disks of their own, which can be full or read-only.
    pub(super) fn has_disks(&self) -> bool {
        self.disks.values().all(Disk::is_of_its_own)
    }

    /// Lets the load run for some seconds.
    pub(super) fn let_pass(&mut self, seconds: std::ops::Range<u64>) {
        std::thread::sleep(Duration::from_secs(self.random.random_range(seconds)));
    }

    /// Starts a broker and waits until it serves.
    pub(super) fn start(&mut self, broker: u32) -> Result<()> {
        self.cluster.spawn(broker)?;
        self.until_ready(broker)
    }

    pub(super) fn until_ready(&mut self, broker: u32) -> Result<()> {
        let is_ready = self
            .cluster
            .change(broker, |broker| broker.is_ready_within(PATIENCE))?;
        ensure!(is_ready, "broker {broker} is not ready in time");
        Ok(())
    }

    /// Sets the clock of a broker wrong by so many hours, or right.
    pub(super) fn set_clock(&self, broker: u32, wrong_by_hours: i64) -> Result<()> {
        let path = self.folder.join(format!("clock-{broker}"));
        let new = path.with_extension("new");
        std::fs::write(&new, (wrong_by_hours * 3_600_000).to_string())?;
        Ok(std::fs::rename(new, path)?)
    }

    /// Notes a recovery that keeps offsets below `end`. Returns how many acknowledged records are
    /// lost.
    pub(super) fn give_up(&mut self, partition: u32, end: Offset) -> u64 {
        let place = self.places[partition as usize];
        let mut processed = self.processed.lock().expect("nobody panics with it");
        processed.give_up(partition, end);
        self.audit.give_up(place, end)
    }

    /// Ends the load, checks everything and reports it. Returns whether all passed.
    pub(super) fn finish(mut self) -> Result<bool> {
        if !self.report.has_failed()
            && let Err(error) = self.judge()
        {
            self.report.fail(format!("{error:#}"));
        }
        self.report.summarize(&self.told());
        let is_well = !self.report.has_failed();
        for broker in 1..=SPARE {
            if !is_well {
                let kept = self.cluster.change(broker, |broker| Ok(broker.keep()))?;
                let way_in = self.disks[&broker].way_in();
                println!(
                    "broker {broker}: log in {}, disk by {way_in}",
                    kept.display()
                );
            }
        }
        let Self {
            cluster,
            disks,
            folder,
            ..
        } = self;
        drop(cluster);
        drop(disks);
        if is_well {
            std::fs::remove_dir_all(folder)?;
        }
        Ok(is_well && !self.report.is_late())
    }

    fn judge(&mut self) -> Result<()> {
        self.stop.send_replace(true);
        for producer in self.producers.drain(..) {
            self.runtime.block_on(producer)?;
        }
        self.until_read()?;
        self.stop_members.send_replace(true);
        for member in self.members.drain(..) {
            self.runtime.block_on(member)??;
        }
        self.expect_valid_members()?;
        self.runtime.block_on(self.audit.go_on(&mut self.router))?;
        let history = Arc::default();
        let audit = std::mem::replace(&mut self.audit, Audit::new(history, &[]));
        let concluding = audit.conclude(&mut self.router);
        let (finals, verdict) = self.runtime.block_on(concluding)?;
        println!("{verdict}");
        ensure!(verdict.violations.is_empty(), "promises were broken");
        let processed = self.processed.lock().expect("nobody panics with it");
        println!("the group read {} records again", processed.repeats);
        for log in &finals {
            let wrong = processed.compare(log);
            ensure!(wrong.is_empty(), "the group: {wrong:#?}");
        }
        self.committed.go_on(&self.operator)?;
        for log in &finals {
            let (end, committed) = (
                log.high_watermark.0,
                self.committed.of(log.place.partition.0),
            );
            ensure!(
                committed == Some(end),
                "{} ends at {end}, and the group committed {committed:?} at last",
                log.place
            );
        }
        Ok(())
    }
}

/// Tells each broker the seeds, which are all but the one that comes and goes.
fn name_seeds(cluster: &mut Cluster) -> Result<()> {
    let seeds = (1..=BROKERS).map(|broker| format!("{broker}@{}", cluster.network().door(broker)));
    let seeds = seeds.collect::<Vec<_>>().join(",");
    for broker in cluster.numbers() {
        cluster.change(broker, |broker| {
            broker.set("cluster.seeds", format!("{seeds:?}"));
            Ok(())
        })?;
    }
    Ok(())
}

fn create_topic(operator: &Operator) -> Result<Vec<Place>> {
    let (partitions, brokers) = (PARTITIONS.to_string(), BROKERS.to_string());
    let create = ["topic", "create", TOPIC, "-p", &partitions, "-r", &brokers];
    let created = operator.ask(&[&create[..], &["-c", "segment.bytes=1MiB"]].concat())?;
    let id = created[0]["topic_id"].as_str().context("a topic id")?;
    Ok(places(TopicId(id.parse::<Uuid>()?), PARTITIONS))
}
