//! `highwater queue dead --replay`
//!
//! A queue replays the dead letters that it keeps by itself. For a dead-letter topic, each
//! transaction sends records back and commits how far the topic has been replayed. So an
//! interrupted or repeated replay sends no record twice.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::{
    Client, Compression, Error, Offset, Reason, Record, StartOffset, TopicPartition,
    TransactionalProducer,
};
use highwater_proto::CollectTree as _;
use highwater_terminal::counted;
use serde::Serialize;

use super::letter::Letter;
use super::originals::{self, Comparison};
use super::{Options, Places, Unverified};
use crate::context::CommandContext;
use crate::dead_record::Origin;
use crate::explain::explain;
use crate::failure::Failure;
use crate::offset_spec::OffsetSpec;
use crate::positions::{self, Position};

/// Brokers never let the offsets of a group expire whose id ends so.
const PROGRESS_SUFFIX: &str = "-queue-replay";
const RECORDS_PER_TRANSACTION: usize = 1_000;
const BYTES_PER_TRANSACTION: usize = 64 << 20;

const EMPTY: &str = "they have neither key nor value, as when the record was gone or not copied";
const NO_QUEUE: &str = "the group has no queue in the partition that they name";
const FORGED: &str = "they differ from the records that they name, so no broker has written them";
const UNVERIFIED: &str = "the records that they name cannot be read for a comparison";

/// The result, as JSON.
#[derive(Debug, Default, Serialize)]
struct Counts {
    replayed: u64,
    skipped: u64,
}

struct Replay<'a> {
    client: &'a Client,
    group: &'a str,
    /// The dead-letter topic.
    topic: &'a str,
    /// The transactional id, and the group whose offsets say how far replays have come.
    progress: String,
    /// Whoever may write the dead-letter topic can name any origin, so only these get records.
    queues: BTreeSet<(String, u32)>,
    skips_orphans: bool,
    /// The origin of a letter without a queue at which a partition's replay has stopped.
    orphan: Option<Origin>,
    if_unverified: Option<Unverified>,
    /// The origin of an unverified letter at which a partition's replay has stopped.
    unverified: Option<Origin>,
    /// The number of records that went back to each topic.
    replayed: BTreeMap<String, u64>,
    /// For each cause, the number of letters that did not, and the first of them.
    skipped: BTreeMap<&'static str, (u64, Origin)>,
}

pub(super) async fn run(
    client: &Client,
    options: &Options,
    places: &Places,
    what: &str,
    context: &CommandContext,
) -> Result<(), Failure> {
    let mut counts = match &places.topic {
        Some(topic) => replay_topic(client, options, topic, what, context).await?,
        None => Counts::default(),
    };
    let admin = client.admin();
    for queue in &places.queues {
        let replaying =
            admin.replay_dead_letters(&options.group, &queue.topic, queue.partition, ..);
        counts.replayed += replaying.await.map_err(|error| explain(what, &error))?;
    }
    context.answer(
        || format!("replayed {}\n", counted(counts.replayed, "record")),
        || &counts,
    )
}

async fn replay_topic(
    client: &Client,
    options: &Options,
    topic: &str,
    what: &str,
    context: &CommandContext,
) -> Result<Counts, Failure> {
    let group = &options.group;
    // Workers may give the copies up again, behind these ends.
    let ends = positions::find(&client.admin(), what, topic, &[], OffsetSpec::End).await?;
    let queues = client.admin().describe_queues(group).await;
    let queues = queues.map_err(|error| explain(what, &error))?.into_iter();
    let mut replay = Replay {
        client,
        group,
        topic,
        progress: format!("{group}{PROGRESS_SUFFIX}"),
        queues: queues.map(|it| (it.topic, it.partition)).collect_tree(),
        skips_orphans: options.skip_orphans,
        orphan: None,
        if_unverified: options.unverified,
        unverified: None,
        replayed: BTreeMap::new(),
        skipped: BTreeMap::new(),
    };
    let ended = replay.all(&ends).await;
    // What was committed before a failure is not reported by the next replay.
    replay.report(context);
    ended.map_err(|error| match error {
        Error::Fenced(_) => Failure::new(what, "another replay of this group has taken over")
            .remedy("let that one finish: it goes on where this one stopped"),
        error => explain(what, &error)
            .remedy("once that is fixed, run the command again: it goes on where it stopped")
            .remedy(format!(
                "or pass over letters: highwater group seek {} --topics {topic} --to OFFSET",
                replay.progress
            )),
    })?;
    if let Some(origin) = replay.orphan {
        let why = format!("the next is from {origin}, where the group has no queue");
        return Err(Failure::new(what, why)
            .remedy("let a worker join the group with that topic, and run the command again")
            .remedy("or give such letters up: add --skip-orphans"));
    }
    if let Some(origin) = replay.unverified {
        let why = format!(
            "the next claims to be a copy of {origin}, and that record is gone or you may not read \
             it"
        );
        return Err(Failure::new(what, why)
            .remedy(format!(
                "if you trust everybody who may write topic \"{topic}\": add --unverified send"
            ))
            .remedy("or give such letters up: add --unverified skip"));
    }
    Ok(Counts {
        replayed: replay.replayed.values().sum(),
        skipped: replay.skipped.values().map(|(count, _)| count).sum(),
    })
}

impl Replay<'_> {
    async fn all(&mut self, ends: &[Position]) -> Result<(), Error> {
        // A record may have fitted its topic only compressed. Every reader knows gzip.
        let producer = self.client.producer().compression(Compression::Gzip);
        // This fences an earlier replay, so the progress cannot change after it is read.
        let producer = producer.transactional(&self.progress).await?;
        let done = match self.client.admin().committed_offsets(&self.progress).await {
            Err(error) if error.reason() == Reason::GroupIdNotFound => BTreeMap::new(),
            done => done?,
        };
        for end in ends {
            let of = TopicPartition {
                topic: self.topic.into(),
                partition: end.partition,
            };
            let from = done.get(&of).map_or(0, |offset| offset.0);
            let pending = from.max(end.held.start)..end.held.end;
            if !pending.is_empty() {
                self.partition(&producer, &of, pending).await?;
            }
        }
        Ok(())
    }

    async fn partition(
        &mut self,
        producer: &TransactionalProducer,
        of: &TopicPartition,
        pending: std::ops::Range<u64>,
    ) -> Result<(), Error> {
        let reader = self.client.consumer().skip_deleted();
        let reader = reader.assign(self.topic, of.partition, StartOffset::at(pending.start));
        let mut reader = reader.build().await?;
        let (mut letters, mut bytes) = (Vec::new(), 0);
        while let Some(record) = reader.next_until_end().await?
            && record.offset < pending.end
        {
            let next = record.offset + 1;
            bytes += record.value.as_ref().map_or(0, |value| value.len());
            let letter = Letter::of(record, self.group);
            if let Some(orphan) = &letter
                && !self.skips_orphans
                && !self.has_queue(orphan)
            {
                self.orphan = Some(orphan.origin.clone());
                return self
                    .commit(producer, &letters, of, next - 1)
                    .await
                    .map(drop);
            }
            letters.extend(letter);
            if letters.len() == RECORDS_PER_TRANSACTION || bytes >= BYTES_PER_TRANSACTION {
                if self.commit(producer, &letters, of, next).await? < next {
                    return Ok(());
                }
                (letters, bytes) = (Vec::new(), 0);
            }
        }
        self.commit(producer, &letters, of, pending.end)
            .await
            .map(drop)
    }

    /// Sends letters back, and notes that their partition is replayed up to `next`, or up to an
    /// unverified letter. Returns that offset.
    async fn commit(
        &mut self,
        producer: &TransactionalProducer,
        letters: &[Letter],
        of: &TopicPartition,
        mut next: u64,
    ) -> Result<u64, Error> {
        let mut judged = self.judge(letters).await?;
        let unverified = judged.iter().position(|(_, it)| *it == Some(UNVERIFIED));
        if let Some(at) = unverified.filter(|_| self.if_unverified.is_none()) {
            let (letter, _) = judged[at];
            self.unverified = Some(letter.origin.clone());
            next = letter.record.offset;
            judged.truncate(at);
        }
        let mut transaction = producer.transaction().await?;
        for (letter, _) in judged.iter().filter(|(_, objection)| objection.is_none()) {
            let (origin, headers) = (&letter.origin, letter.own_headers());
            let mut copy = Record::to(&origin.topic)
                .partition(origin.partition)
                .headers(&headers);
            if let Some(key) = &letter.record.key {
                copy = copy.key(key);
            }
            if let Some(value) = &letter.record.value {
                copy = copy.value(value);
            }
            drop(transaction.send(copy).await?);
        }
        transaction.commit_offsets(&self.progress, [(of.clone(), Offset(next))]);
        transaction.commit().await?;
        for (letter, objection) in judged {
            let origin = letter.origin.clone();
            match objection {
                Some(cause) => self.skipped.entry(cause).or_insert((0, origin)).0 += 1,
                None => *self.replayed.entry(origin.topic).or_default() += 1,
            }
        }
        Ok(next)
    }

    /// The letters in order, each with the reason why it does not go back, if there is one.
    async fn judge<'l>(
        &self,
        letters: &'l [Letter],
    ) -> Result<Vec<(&'l Letter, Option<&'static str>)>, Error> {
        let candidates: Vec<_> =
            (letters.iter().filter(|it| self.objection(it).is_none())).collect();
        let mut comparisons = originals::compare(self.client, &candidates)
            .await?
            .into_iter();
        let mut doubt = || match comparisons.next()? {
            Comparison::Same => None,
            Comparison::Different => Some(FORGED),
            Comparison::Unverified if self.if_unverified == Some(Unverified::Send) => None,
            Comparison::Unverified => Some(UNVERIFIED),
        };
        let judged = letters
            .iter()
            .map(|it| (it, self.objection(it).or_else(&mut doubt)));
        Ok(judged.collect())
    }

    fn has_queue(&self, Letter { origin, .. }: &Letter) -> bool {
        let source = (origin.topic.clone(), origin.partition);
        self.queues.contains(&source)
    }

    /// Why a letter does not go back, whatever its original says.
    fn objection(&self, letter: &Letter) -> Option<&'static str> {
        if !self.has_queue(letter) {
            return Some(NO_QUEUE);
        }
        let record = &letter.record;
        (record.key.is_none() && record.value.is_none()).then_some(EMPTY)
    }

    fn report(&self, context: &CommandContext) {
        for (cause, (count, first)) in &self.skipped {
            let letters = counted(*count, "letter");
            context.note(&format!(
                "skipped {letters}, the first from {first}: {cause}"
            ));
        }
        for (topic, count) in &self.replayed {
            context.note(&format!(
                "warning: {} went back to topic \"{topic}\", whose other groups and readers get \
                 the copies too",
                counted(*count, "record")
            ));
        }
    }
}
