//! The transactions that a recovery interrupts, for people and for programs.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use highwater_client::election::Election;
use highwater_client::{
    Admin, GROUPS_TOPIC, InterruptedTransaction, OfflinePartition, TopicPartition, TransactionFate,
};
use highwater_terminal::{Table, counted};
use serde::Serialize;

use super::{LOOK_AGAIN_AFTER, WHAT, elections, is_coordinator};
use crate::failure::Failure;

/// How long coordinators get to elect a leader. Their brokers may have just returned.
const LEADER_PATIENCE: Duration = Duration::from_secs(10);

/// A transaction, as JSON.
#[derive(Debug, Serialize)]
pub(super) struct TransactionRow {
    /// Its transactional id or lane; null if that is not known.
    owner: Option<String>,
    producer_id: i64,
    /// Null if the partition is its coordinator, or that of a group in which it has staged offsets.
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
    let are_any_aborted = lost.iter().any(aborts_transactions);
    for partition in lost {
        for transaction in &partition.transactions {
            let owner = transaction.owner.as_ref().map(ToString::to_string);
            let first_offset = transaction.first_offset.map(|offset| offset.to_string());
            table.row([
                &partition.topic as &dyn std::fmt::Display,
                &partition.partition,
                &owner.unwrap_or_else(|| format!("of producer id {}", transaction.producer_id)),
                &first_offset.unwrap_or_default(),
                &match (transaction.fate, partition.is_lossless) {
                    (TransactionFate::Open, false) => "undecided, so the recovery aborts it",
                    (TransactionFate::Open, true) if are_any_aborted => {
                        "undecided; aborted if another of its partitions may lose records"
                    }
                    (fate, _) => words(fate).1,
                },
            ]);
        }
    }
    Some(format!(
        "these transactions are open in the replicas that are kept:\n{table}"
    ))
}

fn aborts_transactions(lost: &OfflinePartition) -> bool {
    lost.survivor.is_some() && !lost.is_lossless
}

/// Warns of the coordinators that cannot abort their transactions, and are not recovered.
pub(super) fn unaborted(
    lost: &[OfflinePartition],
    elections: &BTreeMap<TopicPartition, Election>,
) -> Option<String> {
    lost.iter().find(|it| aborts_transactions(it))?;
    let is_recovered = |index| {
        let mut coordinators = lost.iter().filter(|it| is_coordinator(it));
        coordinators.any(|it| it.partition == index && it.survivor.is_some())
    };
    let away = (elections.keys()).filter(|it| *it.topic == *GROUPS_TOPIC);
    let count = away.filter(|it| !is_recovered(it.partition)).count();
    (count > 0).then(|| {
        format!(
            "the recovery cannot abort the transactions of {} of {GROUPS_TOPIC} without a leader. \
             Those could be committed later without the records that are lost now. If you use \
             transactions, first start the brokers that are down, or recover {GROUPS_TOPIC} too. \
             Otherwise restart all transactional producers before those brokers return",
            counted(count as u64, "partition")
        )
    })
}

/// The partitions without a leader, after a wait for the coordinators that the recovery needs.
pub(super) async fn await_coordinators(
    admin: &Admin,
    lost: &[OfflinePartition],
) -> BTreeMap<TopicPartition, Election> {
    let give_up_at = Instant::now() + LEADER_PATIENCE;
    loop {
        let elections = elections(admin).await;
        if unaborted(lost, &elections).is_none() || Instant::now() >= give_up_at {
            return elections;
        }
        tokio::time::sleep(LOOK_AGAIN_AFTER).await;
    }
}

/// Fails if a coordinator has lost its leader after the `shown` elections were looked up.
pub(super) async fn check_coordinators(
    admin: &Admin,
    lost: &[OfflinePartition],
    shown: &BTreeMap<TopicPartition, Election>,
) -> Result<(), Failure> {
    if !lost.iter().any(aborts_transactions) || unaborted(lost, shown).is_some() {
        return Ok(());
    }
    match unaborted(lost, &await_coordinators(admin, lost).await) {
        None => Ok(()),
        Some(why) => Err(Failure::new(WHAT, why).remedy("nothing was done: run this again")),
    }
}

/// The name of a fate in JSON, and what it means.
fn words(fate: TransactionFate) -> (&'static str, &'static str) {
    match fate {
        TransactionFate::Open => ("open", "its coordinator ends it"),
        TransactionFate::Committed => ("committed", "committed, as its coordinator knows it"),
        TransactionFate::Aborted => ("aborted", "aborted, as its coordinator knows it"),
        TransactionFate::Forgotten => ("forgotten", "aborted here; it may be committed elsewhere"),
        _ => (
            "unknown",
            "not known while a coordinator has no leader: recover __consumer_groups first",
        ),
    }
}
