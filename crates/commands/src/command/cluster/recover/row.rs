//! The result of `highwater cluster recover` as JSON.

use highwater_client::OfflinePartition;
use serde::Serialize;

use super::apps::Apps;
use super::may_be_back;
use super::transactions::TransactionRow;

/// A partition, as JSON.
#[derive(Debug, Serialize)]
pub(super) struct Row {
    topic: String,
    partition: u32,
    replicas: Vec<u32>,
    lost: Vec<u32>,
    /// The broker whose replica it is recovered from; null if no replica is left.
    survivor: Option<u32>,
    /// What the survivor holds. Records acknowledged from `log_end_offset` on are lost, and from
    /// `high_watermark` on they may be: another leader may have overruled the survivor's.
    log_start_offset: Option<u64>,
    log_end_offset: Option<u64>,
    high_watermark: Option<u64>,
    /// Those of the lost brokers that count as lost only later, and in how many milliseconds.
    may_be_back: Vec<MayBeBack>,
    /// Consumer groups whose latest commits may be lost, if the partition stores offsets.
    groups: Vec<String>,
    /// Whether the survivor is certain to hold every committed record.
    lossless: bool,
    /// Whether the survivor has damage whose loss `highwater-broker repair` must accept.
    needs_repair: bool,
    /// The transactions that are unfinished in it.
    transactions: Vec<TransactionRow>,
    /// Whether all coordinators have told theirs.
    has_all_transactions: bool,
    /// The streams apps whose state, offsets or results may go back with it; null if not known.
    apps: Option<Vec<String>>,
}

/// A broker that was heard lately, as JSON.
#[derive(Debug, Serialize)]
struct MayBeBack {
    broker: u32,
    lost_in_ms: u128,
}

impl Row {
    pub(super) fn of(lost: &OfflinePartition, apps: &Apps) -> Self {
        let survivor = lost.survivor.as_ref();
        Self {
            topic: lost.topic.clone(),
            partition: lost.partition,
            replicas: lost.replicas.clone(),
            lost: lost.lost.clone(),
            survivor: survivor.map(|at| at.broker),
            log_start_offset: survivor.map(|at| at.log_start_offset),
            log_end_offset: survivor.map(|at| at.log_end_offset),
            high_watermark: survivor.map(|at| at.high_watermark),
            may_be_back: may_be_back(lost)
                .map(|silent| MayBeBack {
                    broker: silent.broker,
                    lost_in_ms: silent.lost_in.as_millis(),
                })
                .collect(),
            groups: lost.groups.clone(),
            lossless: lost.is_lossless,
            needs_repair: lost.is_damaged,
            transactions: lost.transactions.iter().map(Into::into).collect(),
            has_all_transactions: lost.has_all_transactions,
            apps: apps
                .hit_by(lost)
                .map(|hit| hit.map(str::to_owned).collect()),
        }
    }
}
