//! The transactions that a recovery interrupts, for people and for programs.

use highwater_client::{InterruptedTransaction, OfflinePartition, TransactionFate};
use highwater_terminal::Table;
use serde::Serialize;

use super::is_coordinator;

/// A transaction, as JSON.
#[derive(Debug, Serialize)]
pub(super) struct TransactionRow {
    /// Its transactional id or lane; null if that is not known.
    owner: Option<String>,
    producer_id: i64,
    /// Null if the kept replica has no record of it.
    first_offset: Option<u64>,
    fate: &'static str,
}

impl From<&InterruptedTransaction> for TransactionRow {
    fn from(transaction: &InterruptedTransaction) -> Self {
        Self {
            owner: transaction.owner.as_ref().map(ToString::to_string),
            producer_id: transaction.producer_id,
            first_offset: transaction.first_offset,
            fate: words(transaction.fate).0,
        }
    }
}

/// Warns if a transaction may lose a part without being listed.
pub(super) fn unlisted(lost: &[OfflinePartition]) -> Option<String> {
    let is_in_doubt = |it: &OfflinePartition| it.is_lossy() && !it.has_all_transactions;
    lost.iter().any(is_in_doubt).then(|| {
        "a coordinator does not respond, or a broker runs an older version, so transactions may be \
         open that are not listed. If the commit of one was asked for, even without a response, it \
         can still succeed, and lacks what is lost"
            .to_owned()
    })
}

/// A table of the open transactions and of what becomes of each; `None` if there are none.
pub(super) fn interrupted(lost: &[OfflinePartition]) -> Option<String> {
    lost.iter().find(|lost| !lost.transactions.is_empty())?;
    let mut table = Table::new([
        "TOPIC",
        "PARTITION",
        "TRANSACTION",
        "FROM OFFSET",
        "AFTER THE RECOVERY",
    ]);
    for partition in lost {
        for transaction in &partition.transactions {
            let owner = transaction.owner.as_ref().map(ToString::to_string);
            let first_offset = transaction.first_offset.map(|offset| offset.to_string());
            table.row([
                &partition.topic as &dyn std::fmt::Display,
                &partition.partition,
                &owner.unwrap_or_else(|| format!("of producer id {}", transaction.producer_id)),
                &first_offset.unwrap_or_default(),
                &outlook(transaction.fate, partition, lost),
            ]);
        }
    }
    Some(format!("these transactions are unfinished there:\n{table}"))
}

/// What a fate in `partition` means if `all` are recovered together.
fn outlook(
    fate: TransactionFate,
    partition: &OfflinePartition,
    all: &[OfflinePartition],
) -> &'static str {
    let mut recovered = all.iter().filter(|it| it.survivor.is_some());
    let is_any_lossy = all.iter().any(OfflinePartition::is_lossy);
    match fate {
        TransactionFate::Open if !partition.is_lossless => {
            "the recovery aborts it, unless its producer commits first"
        }
        TransactionFate::Open if is_any_lossy => {
            "undecided; aborted if another of its partitions may lose records"
        }
        TransactionFate::Committed if is_any_lossy => {
            "committed, as its coordinator knows it, but without what is lost"
        }
        TransactionFate::Forgotten if partition.is_lossless && is_coordinator(partition) => {
            "aborted; committed elsewhere only if an earlier recovery has lost its commit"
        }
        TransactionFate::Unknown if recovered.any(is_coordinator) => {
            "not known yet; to see it, recover __consumer_groups alone and look again"
        }
        fate => words(fate).1,
    }
}

/// The name of a fate in JSON, and what it means.
fn words(fate: TransactionFate) -> (&'static str, &'static str) {
    match fate {
        TransactionFate::Open => ("open", "its coordinator ends it"),
        TransactionFate::Committing => (
            "committing",
            "committed if its last batches are kept, even without earlier ones; otherwise aborted \
             everywhere",
        ),
        TransactionFate::Committed => ("committed", "committed, as its coordinator knows it"),
        TransactionFate::Aborted => ("aborted", "aborted, as its coordinator knows it"),
        TransactionFate::Forgotten => ("forgotten", "aborted here; it may be committed elsewhere"),
        _ => (
            "unknown",
            "not known while a coordinator has no leader: recover __consumer_groups first",
        ),
    }
}
