//! `highwater app dead --replay`
//!
//! Each transaction sends records back and commits how far the dead topic has been replayed. So an
//! interrupted or repeated replay sends no record twice.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_client::{
    ApiError, Client, ConsumedRecord, Consumer, Delivery, Error, Offset, Reason, Record,
    StartOffset, TopicDescription, TopicPartition, Transaction, TransactionalProducer,
};
use highwater_streams_plan::{Plan, headers, moved_format, topics};
use highwater_terminal::counted;
use serde::Serialize;

use super::rows::Rows;
use super::set_aside::Origin;
use super::stored::{StoredApp, or_no_group};
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

const RECORDS_PER_TRANSACTION: usize = 1_000;
const BYTES_PER_TRANSACTION: usize = 64 << 20;
/// How often a transaction is tried while others write its keys, and the pause in between.
const ATTEMPTS: u32 = 10;
const PAUSE: Duration = Duration::from_millis(200);

/// The result, as JSON.
#[derive(Debug, Default, Serialize)]
struct Counts {
    replayed: u64,
    /// Records that cannot go back.
    skipped: u64,
    /// Those of them whose target is [`Target::Rekeyed`].
    #[serde(skip)]
    rekeyed: u64,
    /// Rows that are not the newest of their key.
    replaced: u64,
}

/// What the records of a topic are, which decides whether they can go back.
#[derive(Clone, Copy, Debug)]
enum Target {
    Events,
    /// A record overwrites the earlier ones of its key.
    Rows,
    /// Events after a `key_by`, which must have this format.
    Moved(u32),
    /// A later stage keeps the last value by a key that only the program can compute.
    Rekeyed,
    Closed,
}

/// A dead record that is to go back.
struct Letter {
    record: ConsumedRecord,
    origin: Origin,
    target: Target,
}

struct Replay<'a> {
    client: &'a Client,
    app: &'a StoredApp,
    plan: Plan,
    tables: Vec<String>,
    targets: BTreeMap<String, Target>,
    seen: BTreeSet<(Origin, i64)>,
    counts: Counts,
}

pub(super) async fn run(name: &str, context: &CommandContext) -> Result<(), Failure> {
    let what = format!("cannot replay the dead records of app \"{name}\"");
    let client = context.connect(&what).await?;
    let app = StoredApp::get(&client, name, &what).await?;
    let mut replay = Replay {
        client: &client,
        app: &app,
        plan: app.plan(&what)?,
        tables: app.tables(&what)?,
        targets: BTreeMap::new(),
        seen: BTreeSet::new(),
        counts: Counts::default(),
    };
    if let Some(dead) = app.topic(&topics::dead(name)) {
        let replayed = replay.all(dead).await;
        replayed.map_err(|error| explain(&what, &error))?;
    }
    let counts = replay.counts;
    if counts.replaced > 0 {
        let rows = counted(counts.replaced, "row");
        context.note(&format!("skipped {rows} that would overwrite newer ones"));
    }
    if counts.rekeyed > 0 {
        let records = counted(counts.rekeyed, "record");
        context.note(&format!(
            "skipped {records} that could overwrite newer rows, because the app keeps the last \
             value by a key that it computes; produce again those that are still current (see: \
             highwater app dead {name}), or process all input again in order: highwater app reset \
             {name} --to earliest"
        ));
    }
    if counts.skipped > counts.rekeyed {
        let records = counted(counts.skipped - counts.rekeyed, "record");
        context.note(&format!(
            "skipped {records} that cannot go back to an input; see: highwater app dead {name}"
        ));
    }
    context.answer(
        || format!("replayed {}\n", counted(counts.replayed, "record")),
        || &counts,
    )
}

impl Replay<'_> {
    async fn all(&mut self, dead: &TopicDescription) -> Result<(), Error> {
        let (client, group) = (self.client, self.app.replay_group());
        // This fences an earlier replay, so the offsets cannot change after they are read. Of the
        // topics with an owner, `target` admits only the app's moved topics.
        let producer = client.producer().override_owner();
        let producer = producer.transactional(&group).await?;
        let mut consumer = unreplayed(client, dead, &group).await?;
        let mut next = consumer.next_until_end().await?;
        while next.is_some() {
            let (mut letters, mut offsets, mut bytes) = (Vec::new(), BTreeMap::new(), 0);
            for _ in 0..RECORDS_PER_TRANSACTION {
                let Some(record) = next.take_if(|_| bytes < BYTES_PER_TRANSACTION) else {
                    break;
                };
                bytes += record.value.as_ref().map_or(0, |value| value.len());
                offsets.insert(partition(dead, record.partition), Offset(record.offset + 1));
                letters.extend(self.admit(record).await?);
                next = consumer.next_until_end().await?;
            }
            let mut attempts = 1;
            while !self.transact(&producer, &letters, &offsets).await? {
                if attempts == ATTEMPTS {
                    let problem = "other producers are writing the same keys, or have a \
                                   transaction open with them; run the command again later";
                    return Err(ApiError::new(Reason::TransactionAbortable, problem).into());
                }
                attempts += 1;
                tokio::time::sleep(PAUSE).await;
            }
        }
        Ok(())
    }

    /// `None` for a record that cannot go back, or that has been seen.
    async fn admit(&mut self, record: ConsumedRecord) -> Result<Option<Letter>, Error> {
        let Some(origin) = Origin::of(&record) else {
            self.counts.skipped += 1;
            return Ok(None);
        };
        // One record can fail several times, as after a `flat_map`. The timestamp tells it from one
        // at the same offset of an input that was created anew.
        if !self.seen.insert((origin.clone(), record.timestamp_ms)) {
            return Ok(None);
        }
        if !self.targets.contains_key(&origin.topic) {
            let target = self.target(&origin.topic).await?;
            self.targets.insert(origin.topic.clone(), target);
        }
        let target = self.targets[&origin.topic];
        let fits = match target {
            Target::Events | Target::Rows => true,
            Target::Moved(format) => record.value.as_deref().and_then(moved_format) == Some(format),
            Target::Rekeyed | Target::Closed => false,
        };
        self.counts.rekeyed += u64::from(matches!(target, Target::Rekeyed));
        self.counts.skipped += u64::from(!fits);
        Ok(fits.then_some(Letter {
            record,
            origin,
            target,
        }))
    }

    async fn target(&self, topic: &str) -> Result<Target, Error> {
        if self.plan.feeds_last_value(topic) {
            return Ok(Target::Rekeyed);
        }
        let has_rows =
            self.plan.keeps_last_value(topic) || self.tables.iter().any(|table| table == topic);
        let moved = self.plan.input(topic).and_then(|input| input.moved_format);
        // The name of a moved topic that a reset or an upgrade has removed.
        let is_former = topic.starts_with(&format!("{}-", self.app.name))
            && topic.ends_with("-moved")
            && self.plan.input(topic).is_none();
        if moved.is_some() || is_former {
            // A moved topic is trimmed, so it does not show whether a row is the newest.
            let format = moved.filter(|_| !has_rows);
            return Ok(format.map_or(Target::Closed, Target::Moved));
        }
        let admin = self.client.admin();
        let described = admin.raw().describe_topic_with_configs(topic).await?;
        let configs = TopicDescription::try_from(described)?.configs;
        let config = |name: &str| configs.get(name).map_or("", String::as_str);
        Ok(if !config("owner").is_empty() {
            Target::Closed
        } else if has_rows || config("cleanup.policy").contains("compact") {
            Target::Rows
        } else {
            Target::Events
        })
    }

    /// Returns `false`, with nothing committed, if a newer row came before one that was sent.
    async fn transact(
        &mut self,
        producer: &TransactionalProducer,
        letters: &[Letter],
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<bool, Error> {
        let is_row = |letter: &Letter| matches!(letter.target, Target::Rows);
        let dead_rows = letters.iter().filter(|letter| is_row(letter));
        let dead_rows = dead_rows.map(|letter| (&letter.origin, &letter.record));
        let rows = Rows::read(self.client, dead_rows).await?;
        let mut transaction = producer.transaction().await?;
        let (mut sent_rows, mut replaced) = (Vec::new(), 0);
        for letter in letters {
            if !is_row(letter) {
                drop(send_back(&transaction, letter).await?);
            } else if rows.is_newest(&letter.origin, &letter.record) {
                sent_rows.push((letter, send_back(&transaction, letter).await?));
            } else {
                replaced += 1;
            }
        }
        let mut copies = Vec::new();
        for (letter, delivery) in sent_rows {
            copies.push((&letter.origin, &letter.record, delivery.await?.offset));
        }
        if rows.is_any_overtaken(self.client, &copies).await? {
            return transaction.abort().await.map(|()| false);
        }
        transaction.commit_offsets(&self.app.replay_group(), offsets.clone());
        transaction.commit().await?;
        self.counts.replaced += replaced;
        self.counts.replayed += letters.len() as u64 - replaced;
        Ok(true)
    }
}

fn partition(topic: &TopicDescription, partition: u32) -> TopicPartition {
    TopicPartition {
        topic: topic.name.as_str().into(),
        partition,
    }
}

/// Reads the dead topic from where the last replay ended.
async fn unreplayed(
    client: &Client,
    dead: &TopicDescription,
    group: &str,
) -> Result<Consumer, Error> {
    let done = or_no_group(client.admin().committed_offsets(group).await)?;
    let mut consumer = client.consumer();
    for held in &dead.partitions {
        let next = done.get(&partition(dead, held.partition));
        let start = next.map_or(held.start, |next| held.start.max(*next));
        consumer = consumer.assign(&dead.name, held.partition, StartOffset::Offset(start));
    }
    consumer.build().await
}

async fn send_back(transaction: &Transaction, letter: &Letter) -> Result<Delivery, Error> {
    let Letter { record, origin, .. } = letter;
    let mut own_headers: Vec<_> = record.headers.clone().collect();
    own_headers.retain(|header| !header.key.starts_with(headers::PREFIX));
    let mut copy = Record::to(&origin.topic)
        .headers(&own_headers)
        .timestamp_ms(record.timestamp_ms);
    // A moved topic is partitioned by key, and may have another size after a reset.
    if !matches!(letter.target, Target::Moved(_)) || record.key.is_none() {
        copy = copy.partition(origin.partition);
    }
    if let Some(key) = &record.key {
        copy = copy.key(key);
    }
    if let Some(value) = &record.value {
        copy = copy.value(value);
    }
    transaction.send(copy).await
}
