//! `highwater transaction`: list, describe, abort.

use clap::Subcommand;
use highwater_client::age::span_of;
use highwater_client::{Admin, Reason, TransactionDescription, TransactionOwner, TransactionState};
use highwater_terminal::{Summary, Table};

use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// The commands about transactions.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the transactions that are not complete
    #[command(after_help = "\
Examples:
  highwater transaction list")]
    List {
        /// Also list producers that have no open transaction
        #[arg(short, long)]
        all: bool,
    },
    /// Show a transaction and the partitions in which it blocks consumers
    #[command(after_help = "\
Examples:
  highwater transaction describe teller-1")]
    Describe {
        /// A transactional id, or GROUP/MEMBER/LANE
        owner: String,
    },
    /// Abort an open transaction, as if it had timed out
    #[command(after_help = "\
Examples:
  highwater transaction abort teller-1")]
    Abort {
        /// A transactional id, or GROUP/MEMBER/LANE
        owner: String,
        #[command(flatten)]
        consent: Consent,
    },
}

/// Runs a command about transactions.
pub(crate) async fn run(command: Command, context: &CommandContext) -> Result<(), Failure> {
    match command {
        Command::List { all } => list(all, context).await,
        Command::Describe { owner } => {
            let what = format!("cannot describe the transaction of {owner:?}");
            let admin = context.connect(&what).await?.admin();
            let found = find(&admin, &what, &owner).await?;
            context.answer(|| text(&found), || &found)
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
    let mut table = Table::new(["OWNER", "STATE", "AGE", "TIMEOUT", "PARTITIONS"]);
    for one in &listed {
        table.row([
            &one.owner,
            &one.state,
            &age(one),
            &span_of(one.timeout),
            &one.partitions.len(),
        ]);
    }
    context.answer(|| table.to_string(), || &listed)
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
    context.answer(|| text(&found), || &found)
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

fn age(transaction: &TransactionDescription) -> String {
    transaction.age.map_or_else(|| "-".to_owned(), span_of)
}

fn text(transaction: &TransactionDescription) -> String {
    let mut summary = Summary::default();
    summary
        .line("OWNER", &transaction.owner)
        .line("STATE", transaction.state)
        .line("AGE", age(transaction))
        .line("TIMEOUT", span_of(transaction.timeout))
        .line("PRODUCER ID", transaction.producer_id)
        .line("EPOCH", transaction.producer_epoch)
        .line("COORDINATOR", transaction.coordinator);
    if transaction.partitions.is_empty() {
        return summary.to_string();
    }
    let mut table = Table::new(["TOPIC", "PARTITION"]);
    for one in &transaction.partitions {
        table.row([&one.topic, &one.partition]);
    }
    format!("{summary}\n{table}")
}
