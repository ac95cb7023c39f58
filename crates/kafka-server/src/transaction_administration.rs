//! ListTransactions and DescribeTransactions. The transactions of group members have no
//! transactional id, so they are not shown.

use std::collections::HashSet;

use highwater_kafka::ErrorCode;
use highwater_kafka::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, DescribedTransaction,
    ListTransactionsRequest, ListTransactionsResponse, ListedTransaction, TransactionTopic,
};
use highwater_operations::transaction::{Owner, Phase};
use highwater_operations::{OwnerName, Transactions};
use highwater_proto::transaction::Outcome;
use regex::{Regex, RegexBuilder};

use super::call::Call;
use super::items;

/// The states that Kafka has.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "PrepareEpochFence",
    "Dead",
];
/// Bytes of a pattern as it is written, and when it is compiled.
const MAX_PATTERN_BYTES: (usize, usize) = (1 << 10, 1 << 20);

fn state(phase: Phase) -> &'static str {
    match phase {
        Phase::Empty => "Empty",
        Phase::Ongoing | Phase::Staging => "Ongoing",
        Phase::Prepare(Outcome::Commit) => "PrepareCommit",
        Phase::Prepare(Outcome::Abort) => "PrepareAbort",
        Phase::Complete(Outcome::Commit) => "CompleteCommit",
        Phase::Complete(Outcome::Abort) => "CompleteAbort",
    }
}

pub(super) async fn list(
    transactions: &Transactions,
    call: &Call,
    mut request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let mut response = ListTransactionsResponse::default();
    match matching(transactions, call, &request).await {
        Ok(listed) => response.transaction_states = listed,
        Err(code) => response.error_code = code,
    }
    request
        .state_filters
        .retain(|name| !STATES.contains(&name.as_str()));
    response.unknown_state_filters = request.state_filters;
    response
}

async fn matching(
    transactions: &Transactions,
    call: &Call,
    request: &ListTransactionsRequest,
) -> Result<Vec<ListedTransaction>, ErrorCode> {
    let pattern = request
        .transactional_id_pattern
        .as_deref()
        .filter(|text| !text.is_empty());
    let pattern = pattern.map(compile).transpose()?;
    let list = transactions
        .list(&call.caller)
        .await
        .map_err(|error| call.code(&error))?;
    // Clients ask every broker, and would miss the transactions of a coordinator without a leader.
    if list.elsewhere.iter().any(|(_, leader)| leader.is_none()) {
        return Err(ErrorCode::CoordinatorLoadInProgress);
    }
    let states: HashSet<_> = request.state_filters.iter().map(String::as_str).collect();
    let producers: HashSet<_> = request.producer_id_filters.iter().collect();
    let least_age_ms = u64::try_from(request.duration_filter).ok();
    let listed = list.transactions.iter().filter_map(|(owner, transaction)| {
        let Owner::Id(id) = owner else { return None };
        let (state, producer_id) = (state(transaction.phase), transaction.producer.id.0);
        let matches = (states.is_empty() || states.contains(state))
            && (producers.is_empty() || producers.contains(&producer_id))
            && transactions.age_ms(transaction) >= least_age_ms
            && pattern.as_ref().is_none_or(|pattern| pattern.is_match(id));
        matches.then(|| ListedTransaction {
            transactional_id: id.to_string(),
            producer_id,
            transaction_state: state.to_owned(),
        })
    });
    Ok(listed.collect())
}

fn compile(pattern: &str) -> Result<Regex, ErrorCode> {
    let (written, compiled) = MAX_PATTERN_BYTES;
    let build = || {
        RegexBuilder::new(&highwater_proto::whole_name_pattern(pattern))
            .size_limit(compiled)
            .build()
            .ok()
    };
    (pattern.len() <= written)
        .then(build)
        .flatten()
        .ok_or(ErrorCode::InvalidRegularExpression)
}

pub(super) async fn describe(
    transactions: &Transactions,
    call: &Call,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let wanted: Vec<_> = request
        .transactional_ids
        .into_iter()
        .map(|id| (id, ()))
        .collect();
    let find = |id: String, ()| async move {
        transactions
            .describe(&call.caller, OwnerName::Id(&id))
            .await
    };
    let mut response = DescribeTransactionsResponse::default();
    for (transactional_id, found) in
        items::for_each(&transactions.appender.config, wanted, find).await
    {
        response.transaction_states.push(match found {
            Ok((_, found)) => {
                let topics = transactions
                    .topics(&call.caller, &found)
                    .into_iter()
                    .map(|topic| TransactionTopic {
                        topic: topic.name,
                        partitions: topic.partitions.into_iter().map(u32::cast_signed).collect(),
                    });
                DescribedTransaction {
                    error_code: ErrorCode::None,
                    transactional_id,
                    transaction_state: state(found.phase).to_owned(),
                    transaction_timeout_ms: found.timeout_ms.cast_signed(),
                    transaction_start_time_ms: if found.phase.is_unfinished() {
                        found.since_ms
                    } else {
                        -1
                    },
                    producer_id: found.producer.id.0,
                    producer_epoch: found.producer.epoch.0,
                    topics: topics.collect(),
                }
            }
            Err(error) => DescribedTransaction {
                error_code: call.code(&error),
                transactional_id,
                ..Default::default()
            },
        });
    }
    response
}
