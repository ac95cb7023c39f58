//! `highwater app dead --replay`
//!
//! Each transaction sends records back and commits how far the dead topic has been replayed. So an
//! interrupted or repeated replay sends no record twice.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::{
    Client, ConsumedRecord, Error, Offset, Record, StartOffset, TopicDescription, TopicPartition,
    Transaction,
};
use highwater_streams_plan::{headers, topics};
use highwater_terminal::counted;
use serde::Serialize;

use super::set_aside::Origin;
use super::stored::{StoredApp, or_no_group};
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

const RECORDS_PER_TRANSACTION: usize = 1_000;

/// The result, as JSON.
#[derive(Debug, Default, Serialize)]
struct Counts {
    replayed: u64,
    /// Records that came from none of the app's inputs.
    skipped: u64,
}

pub(super) async fn run(name: &str, context: &CommandContext) -> Result<(), Failure> {
    let what = format!("cannot replay the dead records of app \"{name}\"");
    let client = context.connect(&what).await?;
    let app = StoredApp::get(&client, name, &what).await?;
    let counts = match app.topic(&topics::dead(name)) {
        Some(dead) => replay(&client, &app, dead).await,
        None => Ok(Counts::default()),
    };
    let counts = counts.map_err(|error| explain(&what, &error))?;
    if counts.skipped > 0 {
        let skipped = counted(counts.skipped, "record");
        context.note(&format!("skipped {skipped} that the app computed itself"));
    }
    context.answer(
        || format!("replayed {}\n", counted(counts.replayed, "record")),
        || &counts,
    )
}

async fn replay(
    client: &Client,
    app: &StoredApp,
    dead: &TopicDescription,
) -> Result<Counts, Error> {
    let group = app.replay_group();
    let partition = |partition| TopicPartition {
        topic: dead.name.as_str().into(),
        partition,
    };
    // This fences an earlier replay, so the offsets cannot change after they are read.
    let producer = client.producer().transactional(&group).await?;
    let done = or_no_group(client.admin().committed_offsets(&group).await)?;
    let mut consumer = client.consumer();
    for held in &dead.partitions {
        let next = done.get(&partition(held.partition));
        let start = next.map_or(held.start, |next| held.start.max(*next));
        consumer = consumer.assign(&dead.name, held.partition, StartOffset::Offset(start));
    }
    let mut consumer = consumer.build().await?;
    let (mut counts, mut sent) = (Counts::default(), BTreeSet::new());
    let mut next = consumer.next_until_end().await?;
    while next.is_some() {
        let mut transaction = producer.transaction().await?;
        let mut offsets = BTreeMap::new();
        for _ in 0..RECORDS_PER_TRANSACTION {
            let Some(record) = &next else { break };
            match Origin::of(record).filter(|origin| app.topic(&origin.topic).is_none()) {
                // One record can fail several times, as after a `flat_map`. The timestamp tells it
                // from one at the same offset of an input that was created anew.
                Some(origin) if !sent.insert((origin.clone(), record.timestamp_ms)) => {}
                Some(origin) => {
                    send_back(&transaction, record, &origin).await?;
                    counts.replayed += 1;
                }
                None => counts.skipped += 1,
            }
            offsets.insert(partition(record.partition), Offset(record.offset + 1));
            next = consumer.next_until_end().await?;
        }
        transaction.commit_offsets(&group, offsets);
        transaction.commit().await?;
    }
    Ok(counts)
}

async fn send_back(
    transaction: &Transaction,
    record: &ConsumedRecord,
    origin: &Origin,
) -> Result<(), Error> {
    let mut own_headers: Vec<_> = record.headers.clone().collect();
    own_headers.retain(|header| !header.key.starts_with(headers::PREFIX));
    let mut copy = Record::to(&origin.topic)
        .partition(origin.partition)
        .headers(&own_headers)
        .timestamp_ms(record.timestamp_ms);
    if let Some(key) = &record.key {
        copy = copy.key(key);
    }
    if let Some(value) = &record.value {
        copy = copy.value(value);
    }
    transaction.send(copy).await.map(drop)
}
