//! Prometheus counters, gauges and histograms.
//!
//! Frequent events are recorded where they happen, through handles created at startup: no lock, no
//! allocation and no label lookup. Gauges that can be read at any time (sizes, levels, health) are
//! not here: the Prometheus page reads them at scrape time.

mod access;
mod buckets;
mod catalog;
mod compaction;
mod logins;
mod peers;
mod purge;
mod records;
mod remote;
mod requests;
mod scrub;
mod transactions;
mod users;

pub use catalog::Catalog;
pub use catalog::Entry;
pub use compaction::Compaction;
use highwater_consensus::Instruments;
pub(crate) use logins::Logins;
pub use peers::Peers;
pub use purge::Purge;
pub use records::Records;
pub use remote::Remote;
pub(crate) use requests::OpenStream;
pub use requests::Requests;
pub use scrub::Scrub;
pub use transactions::Transactions;
pub(crate) use users::UserCounters;

/// All metrics of one broker.
#[derive(Debug)]
pub struct Metrics {
    /// Calls to the API.
    pub requests: Requests,
    /// Refusals and delays.
    pub access: access::Access,
    /// Records in and out.
    pub records: Records,
    /// Transactions.
    pub transactions: Transactions,
    /// The cleaner.
    pub compaction: Compaction,
    /// Scrubbing and repairs.
    pub scrub: Scrub,
    /// The purge of removed records.
    pub purge: Purge,
    /// Object storage.
    pub remote: Remote,
    /// The shards, the journal and checkpoints.
    pub raft: Instruments,
    /// The other brokers.
    pub peers: Peers,
    /// Logins and the audit log.
    pub logins: Logins,
    /// What each user does.
    pub users: users::Users,
}

impl Metrics {
    /// Metrics at zero, which `catalog` shows. `methods` are the methods of the API by number.
    pub fn new(catalog: &mut Catalog, methods: &[String]) -> Self {
        let requests = Requests::new(catalog, methods);
        let records = Records::new(catalog);
        let transactions = Transactions::new(catalog);
        let raft = instruments(catalog);
        let peers = Peers::new(catalog);
        Self {
            requests,
            records,
            access: access::Access::new(catalog),
            transactions,
            compaction: Compaction::new(catalog),
            scrub: Scrub::new(catalog),
            purge: Purge::new(catalog),
            remote: Remote::new(catalog),
            raft,
            peers,
            logins: Logins::new(catalog),
            users: users::Users::new(),
        }
    }
}

fn instruments(catalog: &mut Catalog) -> Instruments {
    use buckets::{BYTES, COUNTS, SECONDS};
    catalog.section("Shards and journal");
    Instruments {
        turn_seconds: catalog.histogram(
            "highwater_shard_turn_duration_seconds",
            "Duration of one loop iteration of a shard thread, in which it processes commands, \
             writes to logs and applies entries. A long iteration delays all partitions of the \
             shard",
            SECONDS,
        ),
        turn_commands: catalog.histogram(
            "highwater_shard_turn_commands",
            "Commands, mostly batches, that a shard handled in one loop iteration. Iterations \
             without commands are not counted",
            COUNTS,
        ),
        sync_seconds: catalog.histogram(
            "highwater_journal_sync_duration_seconds",
            "Time to write the pending data to the journal and sync it. Every acknowledgement \
             waits for a sync",
            SECONDS,
        ),
        group_turns: catalog.histogram(
            "highwater_journal_group_turns",
            "Loop iterations of shards that one journal sync made durable. A value above 1 means \
             that group commit is combining writes",
            COUNTS,
        ),
        group_bytes: catalog.histogram(
            "highwater_journal_group_bytes",
            "Bytes written between one journal sync and the next, including the bytes of topics \
             with write.caching",
            BYTES,
        ),
        checkpoint_seconds: catalog.histogram(
            "highwater_checkpoint_duration_seconds",
            "Duration of a storage checkpoint. Writes continue during a checkpoint",
            SECONDS,
        ),
        checkpoint_bytes: catalog.histogram(
            "highwater_checkpoint_bytes",
            "Bytes written since the previous checkpoint",
            BYTES,
        ),
        checkpoint_failures: catalog.counter(
            "highwater_checkpoint_failures_total",
            "Checkpoints that failed. A failed checkpoint is retried, and writes stop when the \
             journal is full",
        ),
    }
}
