//! `highwater cluster bundle`

use std::cell::RefCell;
use std::fmt::Display;
use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use futures::future::join_all;
use futures::{StreamExt as _, stream};
use highwater_client::{Admin, BrokerDescription, Topology, question};
use highwater_diagnosis::view::cluster::{self, Health, Info};
use highwater_diagnosis::view::topic::Topic;
use highwater_proto::SortIndirect as _;
use jiff::Timestamp;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::{config, slowlog};
use crate::certificates::PRIVATE;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

const WHAT: &str = "cannot collect a bundle";
/// The time for topics, groups and moves. A bundle is most wanted from a cluster that hangs.
const PATIENCE: Duration = Duration::from_secs(30);
/// Topics that are asked for at once.
const AT_ONCE: usize = 16;

/// Options of `highwater cluster bundle`.
#[derive(Debug, Args)]
#[command(after_help = "\
The file is JSON. It contains no passwords, keys or records, but it does contain the names of \
hosts, users, topics and groups. Anything that cannot be collected is listed under \"missing\".

Examples:
  highwater cluster bundle incident.json")]
pub(crate) struct Options {
    /// File to write, which must not exist yet [default: highwater-bundle-TIME.json]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
}

/// Writes the bundle, and prints its path.
pub(crate) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let now = Timestamp::now();
    let named = || format!("highwater-bundle-{}.json", now.strftime("%Y%m%dT%H%M%SZ")).into();
    let path = options.file.unwrap_or_else(named);
    let admin = context.connect_soon(WHAT).await?.admin();
    let health = admin.health_of(context.overview(&admin, WHAT).await?).await;
    let health = health.map_err(|error| explain(WHAT, &error))?;
    let collector = Collector {
        admin: &admin,
        deadline: Instant::now() + PATIENCE,
        missing: RefCell::default(),
    };
    let topology = &health.topology;
    let (reports, topics, groups, moves) = tokio::join!(
        join_all(topology.brokers.iter().map(|one| collector.report_of(one))),
        collector.topics(topology),
        collector.in_time("groups", admin.groups()),
        collector.in_time("moves", admin.reassignments(None)),
    );
    let placement = placement(topology);
    let missing = collector.missing.take();
    let bundle = json!({
        "collected": format!("{now:.0}"),
        "collected_by": env!("CARGO_PKG_VERSION"),
        "missing": missing,
        "info": Info::from(&health),
        "health": Health::from(&health),
        "brokers": cluster::brokers(health),
        "reports": reports,
        "placement": placement,
        "topics": topics,
        "groups": groups,
        "moves": moves,
    });
    write(&path, &bundle).map_err(|error| {
        Failure::new(format!("cannot write {}", path.display()), error)
            .remedy("name a new file in a directory that you may write to")
    })?;
    for part in &missing {
        context.note(&format!("left out: {part}"));
    }
    let file = path.display().to_string();
    context.answer(
        || format!("{file}\n"),
        || json!({"file": file, "missing": missing}),
    )
}

/// Where the partitions are, which one broker knows even without the controller.
fn placement(topology: &Topology) -> Value {
    let partitions = topology.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|placed| {
            json!({
                "topic": topic.name,
                "partition": placed.partition,
                "leader": placed.leader,
                "leader_epoch": placed.leader_epoch,
                "replicas": placed.replicas,
            })
        })
    });
    partitions.collect()
}

fn write(path: &Path, bundle: &Value) -> std::io::Result<()> {
    let mut options = File::options();
    let mut file = BufWriter::new(
        options
            .write(true)
            .create_new(true)
            .mode(PRIVATE)
            .open(path)?,
    );
    serde_json::to_writer_pretty(&mut file, bundle)?;
    file.write_all(b"\n")?;
    file.flush()
}

/// Asks for the parts, and remembers which did not come.
struct Collector<'a> {
    admin: &'a Admin,
    deadline: Instant,
    missing: RefCell<Vec<String>>,
}

impl Collector<'_> {
    fn keep<T>(&self, part: &str, outcome: Result<T, impl Display>) -> Option<T> {
        let note = |why| self.missing.borrow_mut().push(format!("{part}: {why}"));
        outcome.map_err(note).ok()
    }

    async fn in_time<T>(
        &self,
        part: &str,
        asking: impl Future<Output = Result<T, impl Display>>,
    ) -> Option<T> {
        let answer = timeout_at(self.deadline, asking).await;
        self.keep(
            part,
            self.keep(part, answer.or(Err("no response in time")))?,
        )
    }

    /// What only the broker itself knows.
    async fn report_of(&self, broker: &BrokerDescription) -> Value {
        let (config, slow, log) = tokio::join!(
            config::ask(self.admin, broker),
            slowlog::ask(self.admin, broker, Duration::MAX),
            question::ask(broker, self.admin.recent_log(broker.id)),
        );
        let part = |name| format!("the {name} of broker {}", broker.id);
        json!({
            "broker": broker.id,
            "config": self.keep(&part("configuration"), config),
            "slow_operations": self.keep(&part("slow operations"), slow),
            "log": self.keep(&part("log"), log),
        })
    }

    async fn topics(&self, topology: &Topology) -> Vec<Topic> {
        let describe = async |name: &str| {
            let described = self.admin.topic_with_configs(name).await;
            let mut topic = Topic::from(self.keep(&format!("topic {name}"), described)?);
            topic.configs.retain(|config| config.source != "default");
            Some(topic)
        };
        let asking = stream::iter(&topology.topics).map(|topic| describe(&topic.name));
        let in_time = asking
            .buffer_unordered(AT_ONCE)
            .take_until(tokio::time::sleep_until(self.deadline));
        let answers: Vec<_> = in_time.collect().await;
        let late = topology.topics.len() - answers.len();
        if late > 0 {
            let note = format!("{late} of the topics: no response in time");
            self.missing.borrow_mut().push(note);
        }
        let mut topics = Vec::from_iter(answers.into_iter().flatten());
        topics.sort_indirect_by(|one, other| one.topic.cmp(&other.topic));
        topics
    }
}
