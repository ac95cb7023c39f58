//! The topics and the clients of an era.
//!
//! A recovery loses records, so that groups, keys and the app's results cannot be checked exactly
//! from then on. It therefore ends an era, and the next has new topics and clients.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use highwater_proto::TopicId;
use highwater_tests::checker::incremental::{PARTITIONS, TABLE_PARTITIONS};
use highwater_tests::stamp::Place;
use highwater_tests::workload::places;
use uuid::Uuid;

use super::Options;
use super::clients::{Clients, Library, Program, ROUND_INTERVAL, Role};
use super::operator::Operator;
use super::security::Login;
use super::stage::PATIENCE;

/// The clients run beside the brokers, so the JVM is kept small.
const JVM_FLAGS: [&str; 5] = [
    "-XX:TieredStopAtLevel=1",
    "-XX:+UseSerialGC",
    "-XX:-UsePerfData",
    "-Xmx256m",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
];
const LIBRDKAFKA_CLIENT: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../kafka-clients/harness/ordeal_client.py"
);

/// No record is exhausted, and those of a killed client soon come again.
const QUEUE_CONFIGS: [&str; 4] = [
    "-c=queue.order=key",
    "-c=queue.retry.backoff.ms=0",
    "-c=share.delivery.count.limit=1000",
    "-c=share.record.lock.duration.ms=5000",
];

/// How clients reach the cluster.
#[derive(Clone, Debug)]
pub(super) struct Access {
    pub(super) grpc: String,
    pub(super) kafka: String,
    pub(super) login: Login,
}

/// The names of an era's topics, groups and transactional ids.
#[derive(Clone, Copy, Debug)]
pub(super) struct Era(pub(super) u32);

impl Era {
    /// The topic that all write to.
    pub(super) fn topic(self) -> String {
        self.name("orders")
    }

    /// The compacted topic.
    pub(super) fn table(self) -> String {
        self.name("table")
    }

    /// The app's results.
    pub(super) fn sums(self) -> String {
        self.name("sums")
    }

    /// The topic of the queue.
    pub(super) fn jobs(self) -> String {
        self.name("jobs")
    }

    /// Its share group.
    fn queue(self) -> String {
        self.name("workers")
    }

    pub(super) fn name(self, name: &str) -> String {
        format!("era-{}-{name}", self.0)
    }
}

/// See the module.
#[derive(Debug)]
pub(super) struct Load {
    pub(super) era: Era,
    /// The partitions of the topic that all write to.
    pub(super) places: Vec<Place>,
    pub(super) clients: Clients,
}

impl Load {
    /// Creates the topics and starts the clients.
    pub(super) fn start(
        era: Era,
        options: &Options,
        operator: &Operator,
        access: &Access,
        folder: &Path,
    ) -> Result<Self> {
        let create = |name: &str, partitions: u64, more: &[&str]| {
            let partitions = partitions.to_string();
            let create = ["topic", "create", name, "-p", &partitions, "-r", "3"];
            let created = operator.ask(&[&create, more].concat())?;
            let id = created[0]["topic_id"].as_str().context("a topic id")?;
            anyhow::Ok(TopicId(id.parse::<Uuid>()?))
        };
        let trimmed = ["-c=segment.bytes=1MiB"];
        let id = create(&era.topic(), PARTITIONS as u64, &trimmed)?;
        create(&era.jobs(), PARTITIONS as u64, &trimmed)?;
        let queue = era.queue();
        let alter = ["group", "alter", &queue];
        operator.insist(&[&alter[..], &QUEUE_CONFIGS[..]].concat(), PATIENCE)?;
        let compacted = [
            "--compact",
            "-c=segment.bytes=64KiB",
            "-c=max.compaction.lag.ms=10s",
            "-c=delete.retention.ms=60s",
        ];
        let table_id = create(&era.table(), TABLE_PARTITIONS, &compacted)?;
        create(&era.sums(), 1, &compacted)?;

        let programs = programs(options);
        let writers = programs.iter().filter(|it| it.role.writes()).count();
        let per_interval = u128::from(options.rate) * ROUND_INTERVAL.as_millis() / 1_000;
        let size = u64::try_from(per_interval / (writers * PARTITIONS) as u128)?.max(1);
        let commands = programs.into_iter().map(|program| {
            let mut command = command(&program, options);
            let brokers = match program.library {
                Library::Rust => &access.grpc,
                Library::Java | Library::Librdkafka => &access.kafka,
            };
            let state = folder.join(era.name(&format!("state-{}", program.number)));
            (command.arg(program.role.word()))
                .env("ORDEAL_BROKERS", brokers)
                .env("ORDEAL_CA", &access.login.ca)
                .env("ORDEAL_USER", &access.login.user)
                .env("ORDEAL_PASSWORD", &access.login.password)
                .env("ORDEAL_NAME", era.name(&program.name()))
                .env("ORDEAL_TOPIC", era.topic())
                .env("ORDEAL_TOPIC_ID", id.to_string())
                .env("ORDEAL_PARTITIONS", PARTITIONS.to_string())
                .env("ORDEAL_TABLE", era.table())
                .env("ORDEAL_TABLE_ID", table_id.to_string())
                .env("ORDEAL_SUMS", era.sums())
                .env("ORDEAL_JOBS", era.jobs())
                .env("ORDEAL_QUEUE", &queue)
                .env("ORDEAL_STATE", state);
            (program, command)
        });
        Ok(Self {
            era,
            places: places(id, u32::try_from(PARTITIONS)?),
            clients: Clients::start(commands.collect(), size, folder),
        })
    }

    /// The names under which the checker knows the groups.
    pub(super) fn groups(&self) -> impl Iterator<Item = String> {
        let programs = self.clients.programs.iter();
        (programs.filter(|it| it.role == Role::Group)).map(Program::name)
    }

    pub(super) fn expect_no_violation(&self) -> Result<()> {
        const MOST_SHOWN: usize = 10;
        let state = self.clients.state();
        let all = state.checker.violations();
        let shown = String::from_iter(all.iter().take(MOST_SHOWN).map(|it| format!("\n  {it}")));
        ensure!(all.is_empty(), "{} violations:{shown}", all.len());
        Ok(())
    }

    /// Stops the clients and deletes the topics, the app's among them.
    pub(super) fn end(&mut self, operator: &Operator) -> Result<()> {
        self.clients.stop();
        let all = self.era.name(".*");
        let delete = ["topic", "delete", &all, "-r", "--yes", "--override-owner"];
        operator.insist(&delete, PATIENCE).map(drop)
    }
}

fn programs(options: &Options) -> Vec<Program> {
    let mut kinds = Vec::from(Role::ALL.map(|role| (Library::Rust, role)));
    kinds.push((Library::Rust, Role::App));
    if options.kafka_clients.is_some() {
        for library in [Library::Java, Library::Librdkafka] {
            let roles = [Role::Idempotent, Role::Transactional, Role::Group];
            kinds.extend(roles.map(|role| (library, role)));
        }
    }
    let program = |(number, (library, role))| Program {
        number,
        library,
        role,
    };
    (1..).zip(kinds).map(program).collect()
}

/// The command of a client, without its role.
fn command(program: &Program, options: &Options) -> Command {
    let installed = options.kafka_clients.clone().unwrap_or_default();
    let (path, arguments) = match program.library {
        Library::Rust => (options.ordeal.clone(), vec!["--client".to_owned()]),
        Library::Java => {
            let path = format!("{0}/kafka/classes:{0}/kafka/jars/*", installed.display());
            let words = JVM_FLAGS.into_iter().chain(["-cp", &path, "Ordeal"]);
            (PathBuf::from("java"), words.map(str::to_owned).collect())
        }
        Library::Librdkafka => {
            let python = installed.join("python/bin/python");
            (python, vec![LIBRDKAFKA_CLIENT.to_owned()])
        }
    };
    let mut command = Command::new(path);
    command.args(arguments);
    command
}
