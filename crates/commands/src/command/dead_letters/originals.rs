//! Reads the records that dead letters stand for.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::{
    Client, ConsumedRecord, DEAD_LETTER_PREFIX, Error, Isolation, Reason, StartOffset,
};
use highwater_proto::CollectTree as _;

use super::letter::Letter;
use crate::dead_record::{Origin, is_copy};

/// Reading on is faster than a seek if the next record is at most this far ahead.
const NEAR_OFFSETS: u64 = 1_000;

/// How a record of a dead-letter topic compares with the record that its headers name. Whoever may
/// write that topic can make up such headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Same,
    Different,
    /// The original is gone, or the user may not read it.
    Unverified,
}

/// One result for each letter, in order.
pub(super) async fn compare(
    client: &Client,
    letters: &[&Letter],
) -> Result<Vec<Comparison>, Error> {
    let copies: Vec<_> = letters.iter().map(|it| (&it.origin, &it.record)).collect();
    compare_copies(client, &copies, DEAD_LETTER_PREFIX).await
}

/// The same for any records that were set aside with headers that begin with `prefix`.
pub(crate) async fn compare_copies(
    client: &Client,
    copies: &[(&Origin, &ConsumedRecord)],
    prefix: &str,
) -> Result<Vec<Comparison>, Error> {
    let mut places: BTreeMap<&Origin, Vec<usize>> = BTreeMap::new();
    for (at, (origin, _)) in copies.iter().enumerate() {
        places.entry(*origin).or_default().push(at);
    }
    let mut results = vec![Comparison::Unverified; copies.len()];
    let note = |origin: &Origin, original: ConsumedRecord| {
        for at in &places[origin] {
            results[*at] = if is_copy(copies[*at].1, &original, prefix) {
                Comparison::Same
            } else {
                Comparison::Different
            };
        }
    };
    read(client, places.keys().copied().collect_tree(), note).await?;
    Ok(results)
}

/// Calls `found` with each of these records that exists, and that the user may read.
pub(super) async fn read(
    client: &Client,
    origins: BTreeSet<&Origin>,
    mut found: impl FnMut(&Origin, ConsumedRecord),
) -> Result<(), Error> {
    let origins: Vec<_> = origins.into_iter().collect();
    for of_partition in origins.chunk_by(|a, b| a.topic == b.topic && a.partition == b.partition) {
        if let Err(error) = read_partition(client, of_partition, &mut found).await
            && !matches!(
                error.reason(),
                Reason::UnknownTopicOrPartition | Reason::TopicAuthorizationFailed
            )
        {
            return Err(error);
        }
    }
    Ok(())
}

/// `origins` are of one partition, in order, and not empty.
async fn read_partition(
    client: &Client,
    origins: &[&Origin],
    found: &mut impl FnMut(&Origin, ConsumedRecord),
) -> Result<(), Error> {
    let Origin {
        topic, partition, ..
    } = origins[0];
    let admin = client.admin();
    let start = admin.find_offset(topic, *partition, StartOffset::Earliest);
    let held = start.await?.offset.0..admin.high_watermark(topic, *partition).await?.0;
    let mut wanted = (origins.iter().filter(|it| held.contains(&it.offset))).peekable();
    let Some(first) = wanted.peek() else {
        return Ok(());
    };
    // A group that reads uncommitted records can give up an aborted one.
    let reader = client.consumer().isolation(Isolation::Uncommitted);
    let reader = reader.skip_deleted();
    let reader = reader.assign(topic, *partition, StartOffset::at(first.offset));
    let mut reader = reader.build().await?;
    while let Some(record) = reader.next_until_end().await? {
        let offset = record.offset;
        while wanted.next_if(|it| it.offset < offset).is_some() {}
        if let Some(origin) = wanted.next_if(|it| it.offset == offset) {
            found(origin, record);
        }
        let Some(next) = wanted.peek() else {
            break;
        };
        if next.offset > offset + NEAR_OFFSETS {
            reader.seek(topic, *partition, StartOffset::at(next.offset))?;
        }
    }
    Ok(())
}
