//! `highwater app dead --replay`
//!
//! Each transaction sends records back and commits how far the dead topic has been replayed. So an
//! interrupted or repeated replay sends no record twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use highwater_client::{
    ApiError, Client, Compression, ConsumedRecord, Error, Isolation, Reason, StartOffset,
    TopicDescription, TransactionalProducer,
};
use highwater_proto::CollectTree as _;
use highwater_streams_plan::{PLAN_KEY, Plan, headers, topics};
use highwater_terminal::counted;
use serde::Serialize;
use tokio::sync::OnceCell;

use super::copies::{self, Copies};
use super::dead_reader::DeadReader;
use super::letter::Letter;
use super::progress::Progress;
use super::reach::is_behind_deduplicate;
use super::rereading::Rereading;
use super::rows::{self, Rows};
use super::skip::{Skip, Skipped};
use super::stored::StoredApp;
use super::target::{self, Kind, Target};
use crate::command::dead_letters::Unverified;
use crate::command::dead_letters::originals::Comparison;
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::dead_record::{Origin, header};
use crate::explain::explain;
use crate::failure::Failure;

const RECORDS_PER_TRANSACTION: usize = 1_000;
const BYTES_PER_TRANSACTION: usize = 64 << 20;
/// How often a transaction is tried while others write its keys, and the pause in between.
const ATTEMPTS: u32 = 10;
const PAUSE: Duration = Duration::from_millis(200);

/// Options of `highwater app dead --replay`.
#[derive(Debug, Args)]
#[group(id = "replay_options")]
pub(crate) struct Options {
    /// What to do with a record that its input no longer has, or that differs from the record
    /// there [default: stop at it]
    #[arg(long, value_name = "ACTION", requires = "replay")]
    unverified: Option<Unverified>,

    #[command(flatten)]
    consent: Consent,
}

/// The result, as JSON.
#[derive(Debug, Default, Serialize)]
struct Counts {
    replayed: u64,
    /// Records that do not go back for another cause than [`Skip::Replaced`].
    skipped: u64,
    /// Rows that are not the newest of their key.
    replaced: u64,
}

enum Admission {
    Send(Letter),
    Skip(Skip),
    /// An earlier dead record has the same [`Identity`], or the input has its copy.
    Repeated,
    /// It fits its topic only with another codec than that of the producer.
    Needs(Compression),
    /// Its input does not confirm it, so the user must decide.
    Stop(Origin),
}

/// What the failures of one record have in common; it can have several, as after a `flat_map`. The
/// origin is not enough, because a topic that is created anew uses its offsets again.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Identity {
    origin: Origin,
    timestamp_ms: i64,
    digest: u64,
    /// The resets and restores that have created its moved topic anew. 0 for any other topic.
    generation: usize,
}

/// The work of one transaction.
#[derive(Default)]
struct Batch {
    letters: Vec<Letter>,
    /// Each with the place of the record.
    skips: Vec<(Skip, String)>,
    records: usize,
    bytes: usize,
}

struct Replay<'a> {
    client: &'a Client,
    app: &'a StoredApp,
    plan: Plan,
    rereadings: Vec<Rereading>,
    /// The compacted outputs, once a record needs them.
    compacted: OnceCell<BTreeSet<String>>,
    targets: BTreeMap<String, Result<Arc<Target>, Skip>>,
    seen: BTreeSet<Identity>,
    copies: Copies,
    /// The offset in the dead topic before which this run has seen all records.
    position: u64,
    /// A transaction was open in the dead topic, so this run may miss some failures of a record.
    is_end_open: bool,
    counts: Counts,
    skipped: Skipped,
    /// The replayed records that reach a window, a join or a pattern.
    timed: u64,
    /// The topics that records went back to.
    written: BTreeSet<String>,
    if_unverified: Option<Unverified>,
    /// The origin of the unverified record at which the replay has stopped.
    stopped_at: Option<Origin>,
}

pub(super) async fn run(
    name: &str,
    options: &Options,
    context: &CommandContext,
) -> Result<(), Failure> {
    let what = format!("cannot replay the dead records of app \"{name}\"");
    let client = context.connect(&what).await?;
    let app = StoredApp::get(context, &client, name, &what).await?;
    require_own_dead_topic(&client, &app, &what).await?;
    let mut replay = Replay {
        client: &client,
        app: &app,
        plan: app.plan(&what)?,
        rereadings: Rereading::all(&app),
        compacted: OnceCell::new(),
        targets: BTreeMap::new(),
        seen: BTreeSet::new(),
        copies: Copies::default(),
        position: 0,
        is_end_open: false,
        counts: Counts::default(),
        skipped: Skipped::default(),
        timed: 0,
        written: BTreeSet::new(),
        if_unverified: options.unverified,
        stopped_at: None,
    };
    let replayed = match app.dead() {
        Some(_) if !app.records.contains_key(PLAN_KEY) => {
            let why = "it has not started since its reset, so it has no plan that shows what a \
                       record would overwrite; nothing was done";
            return Err(Failure::new(what, why).remedy("start the app, and run the command again"));
        }
        Some(_) if app.is_unfinished() => {
            let why = "`app reset` or `app restore` has not finished; nothing was done";
            return Err(Failure::new(what, why).remedy("wait for it, or run it again"));
        }
        Some(dead) => {
            ask(&replay.plan, &options.consent, &what, context)?;
            replay.all(dead).await
        }
        None => Ok(()),
    };
    // What was committed before a failure is not reported by the next replay.
    replay.report(context);
    replayed.map_err(|error| match error {
        Error::Fenced(_) => Failure::new(&what, "another replay of this app has taken over")
            .remedy("let that one finish: it goes on where this one stopped"),
        error => explain(&what, &error),
    })?;
    if let Some(origin) = &replay.stopped_at {
        let why = format!(
            "{}. The next claims to be a copy of {origin}, but that record is gone or differs, or \
             you may not read it",
            replay.summary()
        );
        return Err(Failure::new(what, why)
            .remedy(format!(
                "if you trust everybody who may write topic \"{}\": add --unverified send",
                topics::dead(name)
            ))
            .remedy("or give such records up: add --unverified skip"));
    }
    context.answer(|| replay.summary() + "\n", || &replay.counts)
}

/// Names the topics that the plan lets a replay write, if there is somebody to ask.
fn ask(
    plan: &Plan,
    consent: &Consent,
    what: &str,
    context: &CommandContext,
) -> Result<(), Failure> {
    if !consent.is_awaited(context) {
        return Ok(());
    }
    let inputs = plan.stages.iter().flat_map(|stage| &stage.inputs);
    let topics: BTreeSet<_> = inputs.map(|input| input.topic.as_str()).collect_tree();
    let deed = format!(
        "append dead records to {}",
        Vec::from_iter(topics).join(", ")
    );
    consent.ask_of_cluster(context, what, &deed)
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

impl Replay<'_> {
    fn report(&self, context: &CommandContext) {
        let name = &self.app.name;
        for note in self.skipped.notes(name) {
            context.note(&note);
        }
        if self.timed > 0 {
            context.note(&format!(
                "warning: {} went back to an input of a window, join or pattern. If that has \
                 closed, the record is late or gives a second, partial result. For exact results, \
                 use this instead of a replay: highwater app reset {name} --to earliest",
                counted(self.timed, "record")
            ));
        }
    }

    /// What has been replayed, and where to.
    fn summary(&self) -> String {
        let mut text = format!("replayed {}", counted(self.counts.replayed, "record"));
        if !self.written.is_empty() {
            let topics: Vec<_> = self.written.iter().map(String::as_str).collect();
            text = format!("{text} to {}", topics.join(", "));
        }
        text
    }

    async fn all(&mut self, dead: &TopicDescription) -> Result<(), Error> {
        let admin = self.client.admin();
        let stable = admin
            .find_offset(&dead.name, 0, StartOffset::Latest)
            .await?;
        let end = self.app.dead_end(&admin).await?;
        self.is_end_open = stable.offset.0 < end;
        let mut next = Some(Compression::None);
        while let Some(codec) = next {
            next = self.all_with(dead, end, codec).await?;
        }
        Ok(())
    }

    /// Replays up to `end`, or up to a record that needs another codec, and returns that.
    async fn all_with(
        &mut self,
        dead: &TopicDescription,
        end: u64,
        codec: Compression,
    ) -> Result<Option<Compression>, Error> {
        let Some(held) = dead.partitions.first() else {
            return Ok(None);
        };
        let client = self.client;
        // This fences an earlier replay, so the progress cannot change after it is read. Of the
        // topics with an owner, `Target` admits only the app's moved topics.
        let producer = client.producer().override_owner().compression(codec);
        let producer = producer.transactional(&self.app.replay_group()).await?;
        let mut progress = Progress::read(&client.admin(), self.app).await?;
        progress.trim(held.start.0);
        let earlier = progress.clone();
        let (first, resumes) = (progress.first_pending(), progress.began_at.is_some());
        let began_at = progress.began_at.map_or(first, |at| at.min(first));
        progress.began_at = Some(began_at);
        let (place, start) = ((dead.name.clone(), 0), began_at.max(self.position));
        let consumer = rows::reader(client, &place, start, Isolation::Committed).await?;
        let mut reader = DeadReader::new(client, consumer, end);
        let (mut batch, mut needed) = (Batch::default(), None);
        while let Some((record, comparison)) = reader.next(&self.plan, &earlier).await? {
            let (offset, origin) = (record.offset, Origin::of(&record));
            if !progress.is_pending(offset) {
                self.recall(&record, origin.filter(|_| resumes));
                continue;
            }
            let place = match &origin {
                Some(origin) => origin.to_string(),
                None => format!("{}/0@{offset}", dead.name),
            };
            batch.bytes += record.value.as_ref().map_or(0, |value| value.len());
            let admission = self.admit(record, origin, codec, &earlier).await?;
            let skip = match self.verify(admission, comparison) {
                Admission::Needs(codec) => {
                    needed = Some(codec);
                    break;
                }
                Admission::Stop(origin) => {
                    self.stopped_at = Some(origin);
                    break;
                }
                Admission::Send(letter) => {
                    batch.letters.push(letter);
                    None
                }
                Admission::Skip(skip) => Some(skip),
                Admission::Repeated => None,
            };
            progress.pass(offset);
            (self.position, batch.records) = (offset + 1, batch.records + 1);
            if let Some(mut skip) = skip {
                if let Skip::Refused { is_kept, .. } = &mut skip {
                    *is_kept = progress.keep(offset);
                }
                batch.skips.push((skip, place));
            }
            if batch.records == RECORDS_PER_TRANSACTION || batch.bytes >= BYTES_PER_TRANSACTION {
                let full = std::mem::take(&mut batch);
                self.commit(&producer, full, &mut progress).await?;
            }
        }
        if batch.records > 0 {
            let goes_on = needed.is_some() || self.stopped_at.is_some() || self.is_end_open;
            progress.began_at = progress.began_at.filter(|_| goes_on);
            self.commit(&producer, batch, &mut progress).await?;
        }
        Ok(needed)
    }

    async fn admit(
        &mut self,
        record: ConsumedRecord,
        origin: Option<Origin>,
        codec: Compression,
        earlier: &Progress,
    ) -> Result<Admission, Error> {
        let Some(origin) = origin else {
            return Ok(Admission::Skip(Skip::NoRecord));
        };
        let (app, topic) = (&self.app.name, &origin.topic);
        if self.is_read_again(&record, &origin) {
            return Ok(Admission::Skip(Skip::ReadAgain));
        }
        if let Some(skip) = self.left_in_app(&record, &origin) {
            return Ok(Admission::Skip(skip));
        }
        let identity = self.identity(&record, &origin);
        if self.seen.contains(&identity) {
            return Ok(Admission::Repeated);
        }
        if !self.targets.contains_key(topic) {
            let admin = self.client.admin();
            let look_up = || target::compacted_outputs(&admin, app, &self.plan);
            let compacted = self.compacted.get_or_try_init(look_up).await?;
            let target = Target::find(&admin, app, &self.plan, compacted, topic).await?;
            self.targets.insert(topic.clone(), target.map(Arc::new));
        }
        let letter = self.targets[topic].clone().map(|target| Letter {
            record,
            origin,
            target,
        });
        let letter = letter.and_then(|letter| letter.check_way(&self.plan));
        let admission = match letter.and_then(|letter| Ok((letter.codec(codec)?, letter))) {
            Ok((needed, _)) if needed != codec => return Ok(Admission::Needs(needed)),
            Ok((_, letter)) => self.admit_unless_sent(letter, earlier).await?,
            Err(skip) => Admission::Skip(skip),
        };
        self.seen.insert(identity);
        Ok(admission)
    }

    /// Holds back a record that its input does not confirm.
    fn verify(&self, admission: Admission, comparison: Comparison) -> Admission {
        let Admission::Send(letter) = &admission else {
            return admission;
        };
        match (&letter.target.kind, comparison) {
            // A moved topic is the app's own, and `Rows` skips a row that is gone.
            (_, Comparison::Same)
            | (Kind::Moved(_), _)
            | (Kind::Rows(_), Comparison::Unverified) => admission,
            (Kind::Rows(_), Comparison::Different) => Admission::Skip(Skip::Gone),
            (Kind::Events, _) => match self.if_unverified {
                Some(Unverified::Send) => admission,
                Some(Unverified::Skip) => Admission::Skip(Skip::Unverified),
                None => Admission::Stop(letter.origin.clone()),
            },
        }
    }

    /// A restore makes records pending again. It deletes their copies only in moved topics.
    async fn admit_unless_sent(
        &mut self,
        letter: Letter,
        earlier: &Progress,
    ) -> Result<Admission, Error> {
        let Letter { record, origin, .. } = &letter;
        let may_have_copy = earlier.has_copies && !matches!(letter.target.kind, Kind::Moved(_));
        let rereadings = self.rereadings.iter();
        let from = rereadings.filter_map(|it| it.copies_from(record, origin));
        let Some(from) = from.min().filter(|_| may_have_copy) else {
            return Ok(Admission::Send(letter));
        };
        let found = self.copies.find(self.client, &self.plan, origin, from);
        let found = found.await?;
        let is_hidden = found.is_trimmed || earlier.is_unmarked(record.offset);
        Ok(if found.has_copy_of(record, origin) {
            Admission::Repeated
        } else if is_hidden && record.offset < earlier.next() {
            Admission::Skip(Skip::MayHaveCopy)
        } else {
            Admission::Send(letter)
        })
    }

    /// Counts a record that an interrupted replay has passed as seen, if [`Replay::admit`] would.
    fn recall(&mut self, record: &ConsumedRecord, origin: Option<Origin>) {
        if let Some(origin) = origin
            && !self.is_read_again(record, &origin)
            && self.left_in_app(record, &origin).is_none()
        {
            let identity = self.identity(record, &origin);
            self.seen.insert(identity);
        }
    }

    fn identity(&self, record: &ConsumedRecord, origin: &Origin) -> Identity {
        let is_moved = target::is_moved(&self.app.name, &self.plan, &origin.topic);
        let rereadings = self.rereadings.iter();
        let earlier = rereadings.filter(|it| is_moved && it.precedes(record));
        Identity {
            origin: origin.clone(),
            timestamp_ms: record.timestamp_ms,
            digest: copies::digest(record),
            generation: earlier.count(),
        }
    }

    /// Such a record does not count as seen, since it may have failed again after the reset.
    fn is_read_again(&self, record: &ConsumedRecord, origin: &Origin) -> bool {
        let is_moved = target::is_moved(&self.app.name, &self.plan, &origin.topic);
        let mut rereadings = self.rereadings.iter();
        rereadings.any(|reset| reset.covers(record, origin, is_moved))
    }

    /// Why a record cannot go back, if an operator still has it from the first time.
    fn left_in_app(&self, record: &ConsumedRecord, origin: &Origin) -> Option<Skip> {
        if self.is_duplicate(record, origin) {
            return Some(Skip::Duplicate);
        }
        header(record, headers::KEPT).map(|_| Skip::Kept)
    }

    /// Whether a `deduplicate` has seen the event, and would drop its copy.
    fn is_duplicate(&self, record: &ConsumedRecord, origin: &Origin) -> bool {
        if header(record, headers::DEDUPLICATED).is_some() {
            // An upgrade may have put the `deduplicate` into another stage.
            let mut stages = self.plan.stages.iter();
            return stages.any(|stage| stage.has_step("deduplicate"));
        }
        // A panic is rolled back. Of an older record only the step's name tells.
        let text = |name| header(record, name).unwrap_or_default();
        header(record, headers::NOT_DEDUPLICATED).is_none()
            && !text(headers::REASON).starts_with("panicked: ")
            && is_behind_deduplicate(&self.plan, &origin.topic, &text(headers::STEP))
    }

    async fn commit(
        &mut self,
        producer: &TransactionalProducer,
        batch: Batch,
        progress: &mut Progress,
    ) -> Result<(), Error> {
        for _ in 0..ATTEMPTS {
            if self.transact(producer, &batch.letters, progress).await? {
                for (skip, place) in batch.skips {
                    self.skip(skip, place);
                }
                return Ok(());
            }
            tokio::time::sleep(PAUSE).await;
        }
        let problem = "other producers are writing the same keys, or have a transaction open with \
                       them; run the command again later";
        Err(ApiError::new(Reason::TransactionAbortable, problem).into())
    }

    /// Returns `false`, with nothing committed, if a newer row came before one that was sent.
    async fn transact(
        &mut self,
        producer: &TransactionalProducer,
        letters: &[Letter],
        progress: &mut Progress,
    ) -> Result<bool, Error> {
        let dead_rows = Vec::from_iter(letters.iter().filter_map(Letter::row));
        let rows = Rows::read(self.client, &dead_rows).await?;
        let mut transaction = producer.transaction().await?;
        let (mut sent, mut skips) = (Vec::new(), Vec::new());
        for letter in letters {
            match letter.row().and_then(|row| rows.objection(row)) {
                Some(skip) => skips.push((skip, letter.origin.to_string())),
                None => sent.push((letter, letter.send(&transaction).await?)),
            }
        }
        let (replayed, mut timed, mut has_copies) = (sent.len() as u64, 0, false);
        let mut copies = Vec::new();
        let written: Vec<_> = sent.iter().map(|(it, _)| it.origin.topic.clone()).collect();
        for (letter, delivery) in sent {
            timed += u64::from(letter.target.is_timed);
            has_copies |= !matches!(letter.target.kind, Kind::Moved(_));
            if let Some(row) = letter.row() {
                copies.push((row, delivery.await?.offset));
            }
        }
        if rows.is_any_overtaken(self.client, &copies).await? {
            return transaction.abort().await.map(|()| false);
        }
        if self.app.has_changed(self.client).await? {
            transaction.abort().await?;
            let problem = "an upgrade, a reset or a restore of the app has begun meanwhile; run \
                           the command again";
            return Err(ApiError::new(Reason::TransactionAbortable, problem).into());
        }
        progress.has_copies |= has_copies;
        transaction.commit_offsets(&self.app.replay_group(), [progress.to_commit(self.app)]);
        transaction.commit().await?;
        self.counts.replayed += replayed;
        self.timed += timed;
        self.written.extend(written);
        for (skip, place) in skips {
            self.skip(skip, place);
        }
        // Such a command looks at the progress after it has begun, which may have been too early.
        if self.app.has_changed(self.client).await? {
            let problem = "an upgrade, a reset or a restore of the app has begun during a commit, \
                           and may not know of its records. Repeat such a reset or restore; after \
                           an upgrade, run this command again";
            return Err(ApiError::new(Reason::TransactionAbortable, problem).into());
        }
        Ok(true)
    }

    fn skip(&mut self, skip: Skip, place: String) {
        match skip {
            Skip::Replaced => self.counts.replaced += 1,
            _ => self.counts.skipped += 1,
        }
        self.skipped.add(skip, place);
    }
}
