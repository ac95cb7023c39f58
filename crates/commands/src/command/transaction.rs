//! `highwater transaction`: list, describe, abort.

use std::time::Duration;

use clap::Subcommand;
use highwater_client::age::span;
use highwater_client::{Admin, Reason, TransactionDescription, TransactionOwner, TransactionState};
use highwater_terminal::{Summary, Table};
use serde::Serialize;

use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// The commands about transactions.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the transactions that are not complete
    List {
        /// Also list producers that have none open
        #[arg(short, long)]
        all: bool,
    },
    /// Show a transaction with the partitions that it holds back
    Describe {
        /// A transactional id, or GROUP/MEMBER/LANE
        owner: String,
    },
    /// Abort an open transaction, as its timeout would
    Abort {
        /// A transactional id, or GROUP/MEMBER/LANE
        owner: String,
        #[command(flatten)]
        consent: Consent,
    },
}

/// A transaction, as JSON.
#[derive(Debug, Serialize)]
struct Shown {
    owner: String,
    state: String,
    age_ms: Option<u64>,
    timeout_ms: u64,
    producer_id: i64,
    producer_epoch: i32,
    coordinator: u32,
    partitions: Vec<Partition>,
}

#[derive(Debug, Serialize)]
struct Partition {
    topic: String,
    partition: u32,
}

/// Runs a command about transactions.
pub(crate) async fn run(command: Command, context: &CommandContext) -> Result<(), Failure> {
    match command {
        Command::List { all } => list(all, context).await,
        Command::Describe { owner } => {
            let what = format!("cannot describe the transaction of {owner:?}");
            let admin = context.connect(&what).await?.admin();
            let shown = Shown::from(&find(&admin, &what, &owner).await?);
            context.answer(|| shown.text(), || &shown)
        }
        Command::Abort { owner, consent } => abort(&owner, &consent, context).await,
    }
}

async fn list(all: bool, context: &CommandContext) -> Result<(), Failure> {
    let what = "cannot list transactions";
    let admin = context.connect(what).await?.admin();
    let listed = match all {
        true => admin.transactions().await,
        false => admin.open_transactions().await,
    };
    let listed = listed.map_err(|error| explain(what, &error))?;
    let shown: Vec<_> = listed.iter().map(Shown::from).collect();
    let mut table = Table::new(["OWNER", "STATE", "AGE", "TIMEOUT", "PARTITIONS"]);
    for one in &shown {
        table.row([
            &one.owner,
            &one.state,
            &one.age(),
            &span(one.timeout_ms),
            &one.partitions.len(),
        ]);
    }
    context.answer(|| table.to_string(), || &shown)
}

async fn abort(owner: &str, consent: &Consent, context: &CommandContext) -> Result<(), Failure> {
    let what = format!("cannot abort the transaction of {owner:?}");
    let admin = context.connect(&what).await?.admin();
    let mut found = find(&admin, &what, owner).await?;
    if found.state == TransactionState::Staging {
        let why = "its commit came with its last batches and may be acknowledged, so only their \
                   partitions decide it";
        return Err(Failure::new(what, why).remedy("each needs a leader: highwater cluster health"));
    }
    if found.state != TransactionState::Open {
        return Err(Failure::new(
            what,
            format!("it is {}, not open", found.state),
        ));
    }
    consent.ask_of_cluster(
        context,
        &what,
        &format!("abort the transaction of {owner:?}"),
    )?;
    if !admin
        .abort_transaction(&found)
        .await
        .map_err(|error| explain(&what, &error))?
    {
        return Err(Failure::new(what, "it has ended meanwhile"));
    }
    found.state = TransactionState::Aborted;
    let shown = Shown::from(&found);
    context.answer(|| shown.text(), || &shown)
}

/// Finds an owner by the name that `list` shows. Ids may contain slashes, so it is not parsed.
async fn find(admin: &Admin, what: &str, name: &str) -> Result<TransactionDescription, Failure> {
    match admin
        .transaction(&TransactionOwner::Id(name.to_owned()))
        .await
    {
        Err(error) if error.reason() == Reason::TransactionalIdNotFound || name.contains('/') => {}
        found => return found.map_err(|error| explain(what, &error)),
    }
    let listed = admin
        .transactions()
        .await
        .map_err(|error| explain(what, &error))?;
    listed
        .into_iter()
        .find(|one| one.owner.to_string() == name)
        .ok_or_else(|| {
            Failure::new(what, "there is no such owner")
                .because(Reason::TransactionalIdNotFound)
                .remedy("see: highwater transaction list --all")
        })
}

impl From<&TransactionDescription> for Shown {
    fn from(transaction: &TransactionDescription) -> Self {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let partitions = transaction.partitions.iter().map(|of| Partition {
            topic: of.topic.to_string(),
            partition: of.partition,
        });
        Self {
            owner: transaction.owner.to_string(),
            state: transaction.state.to_string(),
            age_ms: transaction.age.map(millis),
            timeout_ms: millis(transaction.timeout),
            producer_id: transaction.producer_id,
            producer_epoch: transaction.producer_epoch,
            coordinator: transaction.coordinator,
            partitions: partitions.collect(),
        }
    }
}

impl Shown {
    fn age(&self) -> String {
        self.age_ms.map_or_else(|| "-".to_owned(), span)
    }

    fn text(&self) -> String {
        let mut summary = Summary::default();
        summary
            .line("OWNER", &self.owner)
            .line("STATE", &self.state)
            .line("AGE", self.age())
            .line("TIMEOUT", span(self.timeout_ms))
            .line("PRODUCER ID", self.producer_id)
            .line("EPOCH", self.producer_epoch)
            .line("COORDINATOR", self.coordinator);
        if self.partitions.is_empty() {
            return summary.to_string();
        }
        let mut table = Table::new(["TOPIC", "PARTITION"]);
        for one in &self.partitions {
            table.row([&one.topic, &one.partition]);
        }
        format!("{summary}\n{table}")
    }
}
