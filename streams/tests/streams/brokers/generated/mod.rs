//! The life of an app, drawn from a seed: releases that change its steps, bad ones that end
//! halfway, takeovers under traffic in which an instance is killed, inputs that grow, resets, and
//! savepoints with other numbers of tasks.
//!
//! After each round, every step must have written what the [`oracle`] says. A new program may be
//! refused, but the one that ran last must then be able to go on. `HIGHWATER_STREAMS_UPGRADES` sets
//! the number of seeds, and `HIGHWATER_SEED` the first.

mod flow;
mod oracle;
mod program;

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use futures::{StreamExt, stream};
use highwater_client::{Record, partition_of_key};
use highwater_commands::embedded::{self, Parser};
use highwater_kit::{PATIENCE, quick_or_thorough, setting};
use highwater_streams::{App, Error};
use highwater_streams_plan::{PLAN_KEY, Plan};
use rand::prelude::*;

use self::flow::Event;
use self::oracle::Oracle;
use self::program::{Author, BUG, Bug, INPUTS, KEYS, Op, Program, Written};
use super::killable::{Killable, Moment};
use super::{Cluster, app, pair};

/// Each takes seconds. Add those that show a fault.
const SEEDS: [u64; 3] = [52, 55, 102];
/// Some rows have a time that is this much older, which is about two rounds.
const STALE_MS: u64 = 25;

/// Why a life ends early.
struct Fault(String);

#[derive(PartialEq, Eq)]
enum Start {
    Accepted,
    Refused,
    /// The stored plan is still that of the last program.
    FailedInBackfill,
}

struct Life {
    cluster: Cluster,
    author: Author,
    /// Chooses the kills, and has no effect on the programs.
    fate: StdRng,
    /// Each upgrade is made while the old program runs.
    is_rolling: bool,
    oracle: Oracle,
    /// The one that started last.
    program: Program,
    partitions: BTreeMap<&'static str, u32>,
    sent: u64,
    first_time_ms: i64,
    /// For each output, the partitions and offsets of the records that are checked.
    outputs: BTreeMap<String, BTreeSet<(u32, u64)>>,
    /// What has happened, for the report of a fault.
    diary: Vec<String>,
}

impl Life {
    async fn new(seed: u64, is_rolling: bool) -> Self {
        let (cluster, mut author) = (Cluster::new(1).await, Author::new(seed));
        let usual = author.random.random_range(1..=2);
        let mut size = || usual + u32::from(author.random.random_ratio(1, 6));
        let partitions = BTreeMap::from(INPUTS.map(|(topic, _)| (topic, size())));
        for (topic, size) in &partitions {
            cluster.create(topic, *size).await;
        }
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap();
        Self {
            cluster,
            program: author.first(),
            author,
            fate: StdRng::seed_from_u64(seed),
            is_rolling,
            oracle: Oracle::default(),
            diary: vec![format!("partitions {partitions:?}")],
            partitions,
            sent: 0,
            first_time_ms: i64::try_from(now.as_millis()).unwrap() - 10_000,
            outputs: BTreeMap::new(),
        }
    }

    async fn live(&mut self) -> Result<(), Fault> {
        self.plain_round(&self.program.clone()).await?;
        for _ in 0..self.author.random.random_range(2..=4) {
            self.operate().await?;
            if self.author.random.random_ratio(1, 8) {
                self.diary.push("reset".to_owned());
                self.command(&["app", "reset", "app", "--to=earliest"])
                    .await?;
                self.oracle.reset();
            }
            let next = self.author.next(&self.program);
            match self.author.random.random_range(0..6) {
                round if round == 0 || self.is_rolling => self.rolling_round(&next).await?,
                1 | 2 => self.bad_round(&next).await?,
                _ => self.plain_round(&next).await?,
            }
        }
        self.operate().await?;
        self.plain_round(&self.program.clone()).await
    }

    async fn plain_round(&mut self, next: &Program) -> Result<(), Fault> {
        self.send().await;
        self.finish(next).await
    }

    /// A release fails halfway. The one after it is corrected, and may differ in more.
    async fn bad_round(&mut self, next: &Program) -> Result<(), Fault> {
        self.send().await;
        let bug = self.author.bug(next);
        match self.run(next, bug).await? {
            Start::Accepted => {}
            Start::Refused => return self.finish(&self.program.clone()).await,
            // The backfill of another topology would begin again, and repeat its results.
            Start::FailedInBackfill => return self.finish(next).await,
        }
        self.operate().await?;
        let corrected = match self.author.random.random_ratio(1, 3) {
            true => next.clone(),
            false => self.author.next(next),
        };
        self.finish(&corrected).await
    }

    /// The new instance starts while the old one runs. Either may be killed during the takeover.
    async fn rolling_round(&mut self, next: &Program) -> Result<(), Fault> {
        let last = self.program.clone();
        let mut old = Killable::start(&self.cluster, build(&last, None));
        let ended = |error| fault("the old instance", &error);
        old.reach(Moment::Running).await.map_err(ended)?;
        let moved = self.moved_steps().await;
        self.send().await;
        let moment = *Moment::ALL.choose(&mut self.fate).unwrap();
        let kills_old = self.fate.random_ratio(1, 4);
        self.diary.push(format!(
            "beside a running instance starts{next}, kill at {moment:?}, of the old: {kills_old}"
        ));
        let mut new = Killable::start(&self.cluster, build(next, None));
        if !kills_old {
            new.kill_at(moment);
        }
        let (mut started, ()) = tokio::join!(new.reach(moment), self.send());
        if started.is_ok() {
            if kills_old {
                old.kill().await;
            } else {
                new.kill().await;
                new = Killable::start(&self.cluster, build(next, None));
            }
            (started, ()) = tokio::join!(new.reach(Moment::Deployed), self.send());
        }
        self.oracle.run(&last, &moved);
        old.stop().await.map_err(ended)?;
        match started {
            Ok(()) => {
                let stopped = new.stop().await;
                stopped.map_err(|error| fault("the new instance", &error))?;
                self.program = next.clone();
            }
            Err(error) => self.refused(next, &error)?,
        }
        self.finish(&self.program.clone()).await
    }

    /// Runs a program to the end, or else the last one, and checks all outputs.
    async fn finish(&mut self, next: &Program) -> Result<(), Fault> {
        if self.run(next, None).await? == Start::Refused {
            self.run(&self.program.clone(), None).await?;
        }
        let mut written = BTreeMap::new();
        for (topic, checked) in &mut self.outputs {
            let mut records = self.cluster.records(topic).await;
            records.retain(|record| checked.insert((record.partition, record.offset)));
            let records = records.iter().map(pair).map(|(key, value)| {
                let value: Written = serde_json::from_str(&value).unwrap();
                (key.parse().unwrap(), value)
            });
            written.insert(topic.clone(), Vec::from_iter(records));
        }
        self.oracle.check(&written).map_err(Fault)
    }

    async fn run(&mut self, program: &Program, bug: Option<Bug>) -> Result<Start, Fault> {
        self.diary.push(format!("run{program}, bug {bug:?}"));
        let app = build(program, bug.as_ref());
        match app.run_to_end_on(&self.cluster.client).await {
            Err(error) if error.to_string().contains(BUG) => {
                self.diary.push("failed".to_owned());
                if !self.stored_plan().await.incomplete.is_empty() {
                    return Ok(Start::FailedInBackfill);
                }
            }
            Err(error) => return self.refused(program, &error).map(|()| Start::Refused),
            Ok(_) => {}
        }
        self.program = program.clone();
        for step in program.steps().filter(|step| step.has_output) {
            self.outputs.entry(step.name.clone()).or_default();
        }
        let moved = self.moved_steps().await;
        self.oracle.run(program, &moved);
        Ok(Start::Accepted)
    }

    fn refused(&mut self, program: &Program, error: &Error) -> Result<(), Fault> {
        let is_refusal = matches!(error, Error::Invalid(_) | Error::Incompatible(_));
        if is_refusal && *program != self.program {
            self.diary.push(format!("refused: {error}"));
            return Ok(());
        }
        Err(fault("the program", error))
    }

    async fn stored_plan(&self) -> Plan {
        serde_json::from_str(&self.cluster.table("app-plan").await[PLAN_KEY]).unwrap()
    }

    /// The steps in stages that read a moved topic.
    async fn moved_steps(&self) -> BTreeSet<String> {
        let mut stages = self.stored_plan().await.stages;
        stages.retain(|stage| stage.inputs.iter().any(|it| it.moved_format.is_some()));
        stages.into_iter().flat_map(|stage| stage.steps).collect()
    }

    /// Tables get few records, so that most lookups have one right result.
    async fn send(&mut self) {
        for (topic, op) in INPUTS {
            let random = &mut self.author.random;
            let is_busy = op == Op::Events || self.outputs.is_empty();
            for _ in 0..random.random_range(if is_busy { 3..8 } else { 0..3 }) {
                self.sent += 1;
                let (id, key) = (self.sent, random.random_range(0..KEYS));
                let value = (op == Op::Events || random.random_ratio(5, 6)).then_some(id);
                let is_stale = op == Op::Rows && random.random_ratio(1, 6);
                let time = id.saturating_sub(if is_stale { STALE_MS } else { 0 });
                let (key_text, value_text) = (key.to_string(), id.to_string());
                let partition = partition_of_key(key_text.as_bytes(), self.partitions[topic]);
                let mut record = Record::to(topic).partition(partition).key(&key_text);
                if value.is_some() {
                    record = record.value(&value_text);
                }
                let record = record.timestamp_ms(self.first_time_ms + time.cast_signed());
                drop(self.cluster.producer.send(record).await.unwrap());
                let way = format!("{topic}/{partition}");
                self.oracle.sent(
                    topic,
                    Event {
                        id,
                        time: Some(time),
                        key,
                        value,
                        way,
                    },
                );
            }
        }
        self.cluster.producer.flush().await.unwrap();
    }

    /// What an operator may do while the app is stopped.
    async fn operate(&mut self) -> Result<(), Fault> {
        let (topic, _) = *INPUTS.choose(&mut self.author.random).unwrap();
        // The app cannot know that a topic has grown before it first read it.
        if self.author.random.random_ratio(1, 3) && self.oracle.has_read(topic) {
            let size = self.partitions[topic] + 1;
            self.partitions.insert(topic, size);
            self.diary.push(format!("{topic} grows to {size}"));
            let admin = self.cluster.client.admin();
            admin.add_partitions(topic, size).await.unwrap();
        }
        if self.author.random.random_ratio(1, 5) {
            let (folder, tasks) = (
                tempfile::tempdir().unwrap(),
                self.author.random.random_range(1..=3),
            );
            let (file, tasks) = (folder.path().join("savepoint"), format!("--tasks={tasks}"));
            let file = file.to_str().unwrap();
            self.diary.push(format!("savepoint, restore {tasks}"));
            self.command(&["app", "savepoint", "app", file]).await?;
            return self.command(&["app", "restore", "app", file, &tasks]).await;
        }
        Ok(())
    }

    async fn command(&self, words: &[&str]) -> Result<(), Fault> {
        let words = Vec::from_iter(words.iter().map(ToString::to_string));
        let command = Parser::default().parse(&words).unwrap();
        let (client, broker) = (self.cluster.client.clone(), &self.cluster.brokers[0]);
        let outcome = embedded::run(command, client, broker.address().to_owned()).await;
        let failure = outcome.failures.first();
        failure.map_or(Ok(()), |failure| Err(Fault(format!("{failure:?}"))))
    }
}

fn build(program: &Program, bug: Option<&Bug>) -> App {
    program.build(app(), bug)
}

fn fault(who: &str, error: &Error) -> Fault {
    Fault(format!("{who} ended: {error}"))
}

/// The report, if a seed shows a fault.
async fn fault_of(seed: u64, is_rolling: bool) -> Option<String> {
    let mut life = Life::new(seed, is_rolling).await;
    // A life has up to six rounds, and shares its thread with three others.
    let fault = match tokio::time::timeout(PATIENCE * 6, life.live()).await {
        Ok(Ok(())) => return None,
        Ok(Err(Fault(fault))) => fault,
        Err(_) => "it does not end".to_owned(),
    };
    let diary = life.diary.join("\n  ");
    Some(format!("HIGHWATER_SEED={seed}: {fault}\n  {diary}"))
}

async fn check_lives(is_rolling: bool) {
    let first = setting("HIGHWATER_SEED", u64::MAX);
    let seeds = match (first, setting("HIGHWATER_STREAMS_UPGRADES", 0)) {
        (u64::MAX, 0) => quick_or_thorough(&SEEDS[..1], &SEEDS[..]).to_vec(),
        (u64::MAX, count) => (0..count).collect(),
        (first, count) => (first..first + count.max(1)).collect(),
    };
    let lives = stream::iter(seeds)
        .map(|seed| fault_of(seed, is_rolling))
        .buffer_unordered(4);
    let faults = lives.filter_map(std::future::ready);
    let faults = faults.inspect(|fault| println!("{fault}")).count().await;
    assert_eq!(faults, 0, "seeds with faults");
}

#[tokio::test]
async fn each_step_gives_what_the_manual_says_after_any_upgrades() {
    check_lives(false).await;
}

#[tokio::test]
async fn takeovers_under_traffic_lose_and_repeat_nothing_whenever_an_instance_is_killed() {
    check_lives(true).await;
}
