//! Requests that name many topics, partitions or groups, each with an outcome of its own.

use std::collections::{HashMap, HashSet};
use std::hash::Hash;
use std::sync::Arc;

use highwater_config::Config;
use highwater_kafka::ErrorCode;
use highwater_proto::task::join_all;
use highwater_proto::{ApiError, Reason};

use super::call::Call;

/// Items of one request that are worked on together, so that they share syncs and elections.
const CONCURRENT_ITEMS: usize = 32;

/// A topic's name, which its partitions share, and a partition's number.
pub(super) type PartitionKey = (Arc<str>, i32);

/// Does `work` for each item, and returns the outcomes in the order of the request.
///
/// A key that occurs twice is refused and answered once. With more than `admin.max_items` items
/// nothing is done and only the first ones are answered, so that the response stays bounded too.
pub(super) async fn for_each<K, T, R, F>(
    config: &Config,
    items: impl IntoIterator<Item = (K, T)>,
    work: impl Fn(K, T) -> F,
) -> Vec<(K, Result<R, ApiError>)>
where
    K: Clone + Eq + Hash + Send,
    R: Send,
    F: Future<Output = Result<R, ApiError>> + Send,
{
    let mut items = screen(items, config.admin.max_items).into_iter();
    let mut outcomes = Vec::with_capacity(items.len());
    while items.len() > 0 {
        let mut round = Vec::new();
        for (key, item) in items.by_ref().take(CONCURRENT_ITEMS) {
            let working = item.map(|item| work(key.clone(), item));
            round.push(async move { (key, async { working?.await }.await) });
        }
        outcomes.extend(join_all(round).await);
    }
    outcomes
}

fn screen<K: Clone + Eq + Hash, T>(
    items: impl IntoIterator<Item = (K, T)>,
    most: usize,
) -> Vec<(K, Result<T, ApiError>)> {
    let items: Vec<_> = items.into_iter().take(most + 1).collect();
    let is_too_many = items.len() > most;
    let mut counts = HashMap::<K, usize>::new();
    for (key, _) in &items {
        *counts.entry(key.clone()).or_default() += 1;
    }
    let verdict = |(key, item)| {
        let item = match counts.remove(&key)? {
            _ if is_too_many => Err(ApiError::new(
                Reason::LimitExceeded,
                format!("the request has more than {most} items (admin.max_items): split it"),
            )),
            1 => Ok(item),
            _ => Err(repeated()),
        };
        Some((key, item))
    };
    items.into_iter().filter_map(verdict).collect()
}

/// Keeps the first item with each key, so that a small request cannot multiply a large response.
pub(super) fn distinct<T, K: Eq + Hash>(mut items: Vec<T>, key: impl Fn(&T) -> K) -> Vec<T> {
    let mut seen = HashSet::new();
    items.retain(|item| seen.insert(key(item)));
    items
}

/// The partitions of one topic as items. `split` separates a partition's number from the rest.
pub(super) fn partitions<P, T>(
    topic: String,
    partitions: Vec<P>,
    split: fn(P) -> (i32, T),
) -> impl Iterator<Item = (PartitionKey, T)> {
    let topic = Arc::<str>::from(topic);
    partitions
        .into_iter()
        .map(split)
        .map(move |(index, item)| ((Arc::clone(&topic), index), item))
}

/// Nests partitions under their topics, as responses list them. Only neighbours are joined.
pub(super) fn by_topic<R, P, T>(
    outcomes: impl IntoIterator<Item = (PartitionKey, R)>,
    partition: impl Fn(i32, R) -> P,
    topic: impl Fn(String, Vec<P>) -> T,
) -> Vec<T> {
    let mut topics: Vec<(String, Vec<P>)> = Vec::new();
    for ((name, index), outcome) in outcomes {
        let partition = partition(index, outcome);
        match topics.last_mut() {
            Some((last, partitions)) if **last == *name => partitions.push(partition),
            _ => topics.push((name.to_string(), vec![partition])),
        }
    }
    topics
        .into_iter()
        .map(|(name, partitions)| topic(name, partitions))
        .collect()
}

/// The error code and message that report an outcome.
pub(super) fn status<R>(call: &Call, outcome: &Result<R, ApiError>) -> (ErrorCode, Option<String>) {
    match outcome {
        Ok(_) => (ErrorCode::None, None),
        Err(error) => (call.code(error), Some(error.message.clone())),
    }
}

pub(super) fn repeated() -> ApiError {
    invalid_request("the request names it more than once")
}

pub(super) fn invalid_request(problem: impl Into<String>) -> ApiError {
    ApiError::new(Reason::InvalidRequest, problem)
}
