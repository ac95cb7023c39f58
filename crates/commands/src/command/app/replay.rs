//! `highwater app dead --replay`
//!
//! Each transaction writes records to the app's retry topics, and commits how far the dead topic
//! has been replayed. So an interrupted or repeated replay sends no record twice.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use highwater_client::{
    ApiError, Client, ConsumedRecord, Error, NewTopic, Reason, TransactionalProducer,
};
use highwater_proto::CollectTree as _;
use highwater_streams_plan::{MAX_WRITE_BYTES, PLAN_KEY, Plan, configs, headers, topics};
use highwater_terminal::counted;
use serde::Serialize;

use super::ledger::Ledger;
use super::letter::{self, Letter};
use super::rows::{self, Rows};
use super::skip::{Skip, Skipped};
use super::stored::StoredApp;
use crate::command::dead_letters::Unverified;
use crate::command::dead_letters::originals::{Comparison, compare_copies};
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::dead_record::Origin;
use crate::explain::explain;
use crate::failure::Failure;

const RECORDS_PER_TRANSACTION: usize = 1_000;
const BYTES_PER_TRANSACTION: usize = 64 << 20;
/// The app trims what it has read, and only closed segments are deleted.
const RETRY_SEGMENT_BYTES: u64 = 16 << 20;

/// Options of `highwater app dead --replay`.
#[derive(Debug, Args)]
#[group(id = "replay_options")]
pub(crate) struct Options {
    /// What to do with a dead letter whose original is no longer in the input topic, or differs
    /// from it [default: send]
    #[arg(long, value_name = "ACTION", requires = "replay")]
    unverified: Option<Unverified>,

    #[command(flatten)]
    consent: Consent,
}

/// The result, as JSON.
#[derive(Debug, Default, Serialize)]
struct Counts {
    replayed: u64,
    /// Records that are not replayed for another cause than [`Skip::Replaced`].
    skipped: u64,
    /// Rows that are not the newest of their key.
    replaced: u64,
}

/// What has been committed so far.
#[derive(Default)]
struct Report {
    counts: Counts,
    skipped: Skipped,
    /// The replayed records that reach a window, a join or a pattern.
    timed: u64,
}

/// The work of one transaction.
#[derive(Default)]
struct Batch<'a> {
    letters: Vec<Letter<'a>>,
    /// Each with whether it is kept for the next replay, and with the place of the record.
    skips: Vec<(Skip, bool, String)>,
    records: usize,
    bytes: usize,
}

struct Replay<'a> {
    client: &'a Client,
    app: &'a StoredApp,
    plan: &'a Plan,
    skips_unverified: bool,
    producer: TransactionalProducer,
    ledger: Ledger,
    /// The number of partitions of each topic.
    sizes: BTreeMap<String, u32>,
    /// For the inputs that were looked up, whether they are compacted.
    is_compacted: BTreeMap<String, bool>,
    /// The origin, the [`letter::digest`] and the [`Ledger::generation`] of the letters so far.
    seen: BTreeSet<(Origin, u64, usize)>,
}

pub(super) async fn run(
    name: &str,
    options: &Options,
    context: &CommandContext,
) -> Result<(), Failure> {
    let what = format!("cannot replay the dead letters of app \"{name}\"");
    let client = context.connect(&what).await?;
    let app = StoredApp::get(context, &client, name, &what).await?;
    require_own_dead_topic(&client, &app, &what).await?;
    let plan = app.plan(&what)?;
    let mut report = Report::default();
    let mut replayed = Ok(());
    if app.dead().is_some() {
        require_started(&app, &plan, &what)?;
        if options.consent.is_awaited(context) {
            let deed = format!("give app {name} its dead letters again");
            options.consent.ask_of_cluster(context, &what, &deed)?;
        }
        replayed = match Replay::begin(&client, &app, &plan, options).await {
            Ok(replay) => replay.all(&mut report).await,
            Err(error) => Err(error),
        };
    }
    // What was committed before a failure is not reported by the next replay.
    report.note(name, context);
    replayed.map_err(|error| match error {
        Error::Fenced(_) => Failure::new(&what, "another replay of this app has taken over")
            .remedy("let that one finish: it goes on where this one stopped"),
        error => explain(&what, &error),
    })?;
    let summary = || format!("replayed {}\n", counted(report.counts.replayed, "record"));
    context.answer(summary, || &report.counts)
}

/// Resets and restores note only of the app's own topic which records they make it read again.
async fn require_own_dead_topic(
    client: &Client,
    app: &StoredApp,
    what: &str,
) -> Result<(), Failure> {
    let (name, dead) = (&app.name, topics::dead(&app.name));
    let exists = app.has_set_aside(&client.admin(), &dead).await;
    if app.dead().is_some() || !exists.map_err(|error| explain(what, &error))? {
        return Ok(());
    }
    let why = format!("it does not own {dead}; nothing was done");
    Err(Failure::new(what, why).remedy(format!(
        "if the app was not reset, restored or deleted since those records failed: highwater \
         topic alter {dead} -c owner={name}"
    )))
}

/// A replay needs the plan of a program that reads retry topics.
fn require_started(app: &StoredApp, plan: &Plan, what: &str) -> Result<(), Failure> {
    let (why, remedy) = if !app.records.contains_key(PLAN_KEY) {
        (
            "it has not started since its reset, so it has no plan that shows what a record would \
             overwrite",
            "start the app, and run the command again",
        )
    } else if app.is_unfinished() {
        (
            "`app reset` or `app restore` has not finished",
            "wait for it, or run it again",
        )
    } else if plan.destinations.is_empty() {
        (
            "its plan is from a library that does not read retry topics",
            "build the app with the current highwater-streams, start it, and run the command again",
        )
    } else {
        return Ok(());
    };
    Err(Failure::new(what, format!("{why}; nothing was done")).remedy(remedy))
}

impl Report {
    fn add(&mut self, batch: Batch<'_>) {
        for letter in batch.letters {
            self.counts.replayed += 1;
            self.timed += u64::from(letter.effect.is_timed);
        }
        for (skip, is_kept, place) in batch.skips {
            match skip {
                Skip::Replaced => self.counts.replaced += 1,
                _ => self.counts.skipped += 1,
            }
            self.skipped.add(skip, is_kept, place);
        }
    }

    fn note(&self, app: &str, context: &CommandContext) {
        for note in self.skipped.notes(app) {
            context.note(&note);
        }
        if self.timed > 0 {
            context.note(&format!(
                "warning: {} went to a window, join or pattern, and will be late if that has \
                 closed. For exact results, use this instead of a replay: highwater app reset \
                 {app} --to earliest",
                counted(self.timed, "record")
            ));
        }
    }
}

impl<'a> Replay<'a> {
    async fn begin(
        client: &'a Client,
        app: &'a StoredApp,
        plan: &'a Plan,
        options: &Options,
    ) -> Result<Self, Error> {
        // This fences an earlier replay, so the ledger cannot change after it is read.
        let producer = client.producer().override_owner();
        let producer = producer.max_batch_bytes(MAX_WRITE_BYTES);
        let producer = producer.transactional(&app.replay_group()).await?;
        let admin = client.admin();
        let topics = admin.topics().await?.into_iter();
        Ok(Self {
            client,
            app,
            plan,
            skips_unverified: options.unverified == Some(Unverified::Skip),
            producer,
            ledger: Ledger::read(&admin, app).await?,
            sizes: topics.map(|it| (it.name, it.partitions)).collect_tree(),
            is_compacted: BTreeMap::new(),
            seen: BTreeSet::new(),
        })
    }

    /// Reads the whole dead topic, because a pending letter may repeat one that is replayed.
    async fn all(mut self, report: &mut Report) -> Result<(), Error> {
        if !self.ledger.has_pending() {
            return Ok(());
        }
        let dead = topics::dead(&self.app.name);
        let mut reader = rows::reader(self.client, &dead, 0, 0).await?;
        let mut batch = Batch::default();
        // A running app may fail for the retried records again. Those letters wait.
        while let Some(record) = reader.next_until_end().await?
            && record.offset < self.ledger.end
        {
            self.admit(record, &mut batch);
            if batch.records == RECORDS_PER_TRANSACTION || batch.bytes >= BYTES_PER_TRANSACTION {
                self.commit(std::mem::take(&mut batch), report).await?;
            }
        }
        if batch.records > 0 {
            self.commit(batch, report).await?;
        }
        Ok(())
    }

    fn admit(&mut self, record: ConsumedRecord, batch: &mut Batch<'a>) {
        let offset = record.offset;
        let origin = Origin::of(&record);
        let is_repeated = origin.clone().is_some_and(|origin| {
            let generation = self.ledger.generation(offset);
            !self
                .seen
                .insert((origin, letter::digest(&record), generation))
        });
        if !self.ledger.is_pending(offset) {
            return;
        }
        batch.records += 1;
        batch.bytes += record.value.as_ref().map_or(0, |value| value.len());
        let place = match &origin {
            Some(origin) => origin.to_string(),
            None => format!("{}/0@{offset}", record.topic),
        };
        let letter = self.letter(record, origin);
        self.ledger.pass(offset);
        match letter {
            _ if is_repeated => {}
            Ok(letter) => batch.letters.push(letter),
            Err(skip) => {
                let is_kept = skip.may_pass() && self.ledger.keep(offset);
                batch.skips.push((skip, is_kept, place));
            }
        }
    }

    fn letter(&self, record: ConsumedRecord, origin: Option<Origin>) -> Result<Letter<'a>, Skip> {
        let origin = origin.ok_or(Skip::NoRecord)?;
        let app = &self.app.name;
        let is_repartitioned = match self.plan.input(&origin.topic) {
            Some(input) => input.moved_format.is_some(),
            None => {
                origin.topic.starts_with(&format!("{app}-")) && origin.topic.ends_with("-moved")
            }
        };
        if self
            .ledger
            .is_void(record.offset, &origin, is_repartitioned)
        {
            return Err(Skip::ReadAgain);
        }
        // A restore deletes the copies in repartition topics.
        if !is_repartitioned && self.ledger.may_have_copy(record.offset) {
            return Err(Skip::MayHaveCopy);
        }
        let letter = Letter::new(app, self.plan, record, origin)?;
        // The app cannot read the retry topic of a wider input that was replaced.
        let retry_size = self.sizes.get(&letter.retry_topic);
        if !self.sizes.contains_key(&letter.origin.topic)
            || retry_size > Some(&letter.input.partitions)
        {
            return Err(Skip::NotRead);
        }
        Ok(letter)
    }

    /// Skips the letters that their inputs speak against.
    async fn check_inputs(&mut self, batch: &mut Batch<'_>) -> Result<(), Error> {
        for letter in &mut batch.letters {
            let topic = &letter.origin.topic;
            if letter.input.moved_format.is_none() && self.is_compacted(topic).await? {
                letter.effect.row_inputs.insert(topic.clone());
            }
        }
        let rows = Rows::read(self.client, &self.sizes, &batch.letters).await?;
        let mut comparisons = Vec::new();
        if self.skips_unverified {
            let letters = batch.letters.iter();
            let copies: Vec<_> = letters.map(|it| (&it.origin, &it.record)).collect();
            comparisons = compare_copies(self.client, &copies, headers::PREFIX).await?;
        }
        for (index, mut letter) in std::mem::take(&mut batch.letters).into_iter().enumerate() {
            // The app trims its repartition topics, so their originals are always gone.
            let is_unverified = letter.input.moved_format.is_none()
                && comparisons
                    .get(index)
                    .is_some_and(|it| *it != Comparison::Same);
            let mut checked = rows.check(&mut letter);
            if checked.is_ok() && is_unverified {
                checked = Err(Skip::Unverified);
            }
            match checked {
                Ok(()) => batch.letters.push(letter),
                Err(skip) => batch.skips.push((skip, false, letter.origin.to_string())),
            }
        }
        Ok(())
    }

    /// The records of a compacted topic are rows, even if the app reads them as a stream.
    async fn is_compacted(&mut self, topic: &str) -> Result<bool, Error> {
        if !self.is_compacted.contains_key(topic) {
            let described = self.client.admin().topic_with_configs(topic).await?;
            let is_compacted = configs::is_compacted(&described.configs);
            self.is_compacted.insert(topic.to_owned(), is_compacted);
        }
        Ok(self.is_compacted[topic])
    }

    /// Gives the retry topic of a letter as many partitions as its input has.
    async fn prepare_retry_topic(&mut self, letter: &Letter<'_>) -> Result<(), Error> {
        let name = &letter.retry_topic;
        let partitions = letter.input.partitions;
        let admin = self.client.admin().override_owner();
        match self.sizes.insert(name.clone(), partitions) {
            Some(size) if size == partitions => Ok(()),
            Some(_) => admin.add_partitions(name, partitions).await,
            None => {
                let configs = configs::lasting(&self.app.name, RETRY_SEGMENT_BYTES);
                let topic = NewTopic::new(name).partitions(partitions).configs(configs);
                admin.ensure_topic(topic).await.map(drop)
            }
        }
    }

    async fn commit(&mut self, mut batch: Batch<'_>, report: &mut Report) -> Result<(), Error> {
        self.check_inputs(&mut batch).await?;
        for letter in &batch.letters {
            self.prepare_retry_topic(letter).await?;
        }
        let mut transaction = self.producer.transaction().await?;
        for letter in &batch.letters {
            letter.send(&transaction).await?;
        }
        if self.app.has_been_rewound(self.client).await? {
            transaction.abort().await?;
            let problem = "a reset or a restore of the app has begun meanwhile; run the command \
                           again";
            return Err(ApiError::new(Reason::TransactionAbortable, problem).into());
        }
        transaction.commit_offsets(&self.app.replay_group(), [self.ledger.to_commit(self.app)]);
        transaction.commit().await?;
        report.add(batch);
        // A restore sets the ledger back after it has begun, which may have been too early.
        if self.app.has_been_rewound(self.client).await? {
            let problem = "a reset or a restore of the app has begun during a commit, and may not \
                           know of its records. Repeat that reset or restore";
            return Err(ApiError::new(Reason::TransactionAbortable, problem).into());
        }
        Ok(())
    }
}
