//! The ordeal's command line, and the programs that it names.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

pub(super) const USAGE: &str = "\
usage: ordeal [OPTION]...
  --minutes N          begin no fault after this time; 60 unless a count is given
  --records N          run until so many acknowledged records are checked
  --faults N           and so many faults are got over
  --brokers 3|5        3 by default
  --kafka-clients DIR  add clients of Java and librdkafka, from tests/kafka-clients/setup
  --rate N             records a second; 20000 by default
  --seed N             decides the order of the faults
  --only TEXT          only faults whose names contain it; may be repeated
  --highwater PROGRAM  the command line to use
  --broker PROGRAM     the broker to use; only broker-under-test has a clock that can be wrong";

/// What to run.
#[derive(Clone, Debug)]
pub(super) struct Options {
    /// No fault begins after this time.
    pub(super) duration: Option<Duration>,
    /// The run ends once it has checked so many records under so many faults. It fails if the time
    /// is up before. With both at 0, only the time counts.
    pub(super) records: u64,
    /// See `records`.
    pub(super) faults: u64,
    /// Three or five.
    pub(super) brokers: u32,
    /// Records that all writers together are given each second, while they keep up.
    pub(super) rate: u64,
    /// Where `tests/kafka-clients/setup` has installed Java's and librdkafka's clients, if they
    /// take part.
    pub(super) kafka_clients: Option<PathBuf>,
    /// Decides which fault comes when, and to whom.
    pub(super) seed: u64,
    /// The program `highwater`.
    pub(super) highwater: PathBuf,
    /// The program `broker-under-test`, or `highwater-broker`, whose clock cannot be set.
    pub(super) broker: PathBuf,
    /// The program `ordeal`, which also runs the clients in Rust.
    pub(super) ordeal: PathBuf,
    /// Only faults whose names contain one of these; all if it is empty.
    pub(super) only: Vec<String>,
}

impl Options {
    pub(super) fn is_wanted(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|part| name.contains(part))
    }
}

pub(super) fn parse(mut words: impl Iterator<Item = String>) -> Result<Option<Options>> {
    const MINUTE: Duration = Duration::from_secs(60);
    let mut options = Options {
        duration: None,
        records: 0,
        faults: 0,
        brokers: 3,
        rate: 20_000,
        kafka_clients: None,
        ordeal: std::env::current_exe()?,
        seed: rand::random_range(0..1_000_000),
        highwater: beside("highwater")?,
        broker: beside("broker-under-test")?,
        only: Vec::new(),
    };
    while let Some(word) = words.next() {
        let Some(value) = words.next() else {
            return Ok(None);
        };
        match word.as_str() {
            "--minutes" => options.duration = Some(MINUTE * value.parse().context(word)?),
            "--records" => options.records = value.parse().context(word)?,
            "--faults" => options.faults = value.parse().context(word)?,
            "--brokers" if value == "3" || value == "5" => options.brokers = value.parse()?,
            "--rate" => options.rate = value.parse().context(word)?,
            "--kafka-clients" => options.kafka_clients = Some(value.into()),
            "--seed" => options.seed = value.parse().context(word)?,
            "--only" => options.only.push(value),
            "--highwater" => options.highwater = value.into(),
            "--broker" => options.broker = value.into(),
            _ => return Ok(None),
        }
    }
    if options.records == 0 && options.faults == 0 {
        options.duration.get_or_insert(60 * MINUTE);
    }
    Ok(Some(options))
}

/// A program that was built together with this one.
fn beside(name: &str) -> Result<PathBuf> {
    Ok(std::env::current_exe()?.with_file_name(name))
}

/// `cargo run` builds only this program. In that case, builds the others in the same way.
pub(super) fn build(options: &Options) -> Result<()> {
    let Some(cargo) = std::env::var_os("CARGO") else {
        return Ok(());
    };
    let here = std::env::current_exe()?;
    let is_here = |program: &Path| program.parent() == here.parent();
    let programs = [&options.highwater, &options.broker];
    let names = programs.into_iter().filter(|program| is_here(program));
    let names: Vec<_> = names.filter_map(|program| program.file_name()).collect();
    if names.is_empty() {
        return Ok(());
    }
    let mut build = Command::new(cargo);
    build.args(["build", "--workspace"]);
    if here
        .parent()
        .is_some_and(|folder| folder.ends_with("release"))
    {
        build.arg("--release");
    }
    for name in names {
        build.arg("--bin").arg(name);
    }
    ensure!(build.status()?.success(), "{build:?} failed");
    Ok(())
}
