//! How the records of a topic are spread: over keys, and over time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use highwater_client::{Admin, ConsumedRecord, Offset, StartOffset};
use highwater_commands::offset_spec::OffsetSpec;
use highwater_formats::json_record;
use highwater_proto::CollectTree as _;
use highwater_proto::v1::SearchFilter;
use serde_json::{Value, json};

use super::cursor::Cursor;
use super::read_ahead::Leftovers;
use super::scan::{MAX_PARTITIONS, Scan};
use super::{LOOKUPS_AT_ONCE, Selection, place};
use crate::answer::Document;
use crate::api::Call;
use crate::error::Error;

const SAMPLE_RECORDS: usize = 10_000;
const TOP_KEYS: usize = 20;
const MAX_BUCKETS: usize = 60;
/// A topic with many partitions gets fewer buckets.
const MAX_LOOKUPS: usize = 4 * MAX_PARTITIONS;

/// The most frequent keys among the newest records.
pub(crate) async fn keys(call: &Call<'_>) -> Result<Document, Error> {
    let selection = &Selection::of(call, MAX_PARTITIONS).await?;
    let scan = Scan {
        selection,
        from: OffsetSpec::End,
        until: None,
        is_backward: true,
        filter: SearchFilter::default(),
        limit: SAMPLE_RECORDS,
        keep: &|record: &ConsumedRecord, _| {
            let mut key = Vec::new();
            json_record::write_bytes(record.key.as_deref(), &mut key);
            key
        },
    };
    let mut cursor = Cursor::of(None, selection.id)?;
    let page = scan.run(call, &mut cursor, Leftovers::default()).await?;
    if page.scanned_records == 0 {
        selection.check_may_read(call).await?;
    }
    let mut partitions: BTreeMap<_, _> = selection
        .partitions
        .iter()
        .map(|at| (*at, 0_u64))
        .collect_tree();
    // Each with the partition of its newest record.
    let mut keys: HashMap<&[u8], (u64, u32)> = HashMap::new();
    for (partition, key) in &page.taken {
        *partitions.entry(*partition).or_default() += 1;
        keys.entry(key).or_insert((0, *partition)).0 += 1;
    }
    let without_key = keys.remove(&b"null"[..]).unwrap_or_default().0;
    let mut keys = Vec::from_iter(keys);
    keys.sort_unstable_by_key(|(key, (records, _))| (Reverse(*records), *key));
    let top = keys.iter().take(TOP_KEYS).map(|(key, (records, at))| {
        let key: Value = serde_json::from_slice(key).unwrap_or_default();
        json!({"key": key, "records": records, "partition": at})
    });
    let partitions = (partitions.iter()).map(|(at, n)| json!({"partition": at, "records": n}));
    let sample = json!({
        "sampled_records": page.taken.len(),
        "is_complete": page.is_complete(),
        "without_key": without_key,
        "distinct_keys": keys.len(),
        "keys": Vec::from_iter(top),
        "partitions": Vec::from_iter(partitions),
        "unavailable": page.unavailable,
    });
    Ok(Document::new(&sample, page.notes))
}

/// How many offsets lie in each stretch of time. It reads no record but the first and the last.
pub(crate) async fn histogram(call: &Call<'_>) -> Result<Document, Error> {
    let time = |name| match place(call, name)? {
        None => Ok(None),
        Some(OffsetSpec::Time(time_ms)) => Ok(Some(time_ms.max(0))),
        Some(_) => Err(Error::invalid(format!("`{name}` must be a time, as @-1h"))),
    };
    let (from, to) = (time("from")?, time("to")?);
    let (selection, admin) = (
        Selection::of(call, MAX_PARTITIONS).await?,
        call.user.client.admin(),
    );
    let (topic, partitions) = (&selection.topic, &selection.partitions);
    let spans = partitions.iter().map(|at| span(&admin, topic, *at));
    let spans: Vec<_> = (stream::iter(spans).buffered(LOOKUPS_AT_ONCE).try_collect()).await?;
    let times = spans.iter().flatten().flatten().map(|time| *time.max(&0));
    let from = from.or(times.clone().min());
    let to = to.or(times.max().map(|last| last.saturating_add(1)));
    let Some((from, to)) = from.zip(to).filter(|(from, to)| from < to) else {
        return Ok(Document::new(&json!([]), Vec::new()));
    };
    let count = (MAX_LOOKUPS / partitions.len().max(1)).min(MAX_BUCKETS);
    let width = from.abs_diff(to).div_ceil(count as u64);
    let starts = std::iter::successors(Some(from), |at| at.checked_add_unsigned(width));
    let edges = Vec::from_iter(starts.take_while(|at| *at < to).chain([to]));
    let mut lookups = Vec::new();
    for edge in &edges {
        let find = |at: &u32| admin.find_offset(topic, *at, StartOffset::Timestamp(*edge));
        lookups.extend(partitions.iter().map(find));
    }
    let found: Vec<_> = (stream::iter(lookups)
        .buffered(LOOKUPS_AT_ONCE)
        .try_collect())
    .await?;
    let sums = found.chunks(partitions.len().max(1));
    let sums = Vec::from_iter(sums.map(|all| all.iter().map(|it| it.offset.0).sum::<u64>()));
    let buckets = edges.windows(2).zip(sums.windows(2)).map(|(time, sum)| {
        json!({"start_ms": time[0], "end_ms": time[1], "offsets": sum[1].saturating_sub(sum[0])})
    });
    Ok(Document::new(&buckets.collect(), Vec::new()))
}

/// The timestamps of the first and the last record of a partition.
async fn span(
    admin: &Admin,
    topic: &str,
    partition: u32,
) -> Result<[Option<i64>; 2], highwater_client::Error> {
    let offset = async |at| admin.find_offset(topic, partition, at).await;
    let start = offset(StartOffset::Earliest).await?.offset.0;
    let end = offset(StartOffset::Latest).await?.offset.0;
    if start >= end {
        return Ok([None; 2]);
    }
    let time = async |offset| {
        let found = admin.record_at(topic, partition, Offset(offset)).await;
        found.map(|found| found.and_then(|it| it.timestamp_ms))
    };
    // The last offset may be that of an aborted record.
    let last = time(end - 1)
        .await?
        .unwrap_or_else(highwater_diagnosis::now_ms);
    Ok([time(start).await?, Some(last)])
}
