//! `highwater erase`

mod keys;
mod status;
mod stored_keys;
mod topics;
mod verify;

use std::collections::BTreeSet;

use clap::{ArgGroup, Args, Subcommand};
use highwater_client::{Admin, Isolation};
use highwater_proto::v1;
use highwater_proto::wire::Wire;
use highwater_terminal::counted;

use self::keys::KeyOptions;
use self::stored_keys::Lookup;
use self::topics::Target;
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;
use crate::offset_spec::OffsetSpec;
use crate::ownership::Ownership;
use crate::positions;

const WHAT: &str = "cannot erase";
/// Topics that a question names.
const MAX_NAMED: usize = 20;

/// Options of `highwater erase`.
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    group = ArgGroup::new("scope").required(true).args(["topics", "all_topics", "purge"]),
    after_help = "\
The erasure goes on in the background, and cannot be undone. It reads the whole topics, so give \
many keys at once.

Examples:
  highwater erase orders payments --key ada --wait
  highwater erase --all-topics --keys-file keys.txt
  # Erase the bytes of records that are already deleted, trimmed or compacted
  highwater erase --purge
  highwater erase status"
)]
pub(crate) struct Options {
    #[command(subcommand)]
    command: Option<Command>,
    /// Names of the topics; their dead-letter topics and the late and dead records of apps that
    /// read them are included
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// Erase from all topics
    #[arg(long)]
    all_topics: bool,
    #[command(flatten)]
    keys: KeyOptions,
    /// Erase no keys, but the bytes of all records that are already deleted, trimmed or compacted
    #[arg(long, conflicts_with_all = ["key", "keys_file", "base64", "no_lookup"])]
    purge: bool,
    /// Do not look the keys up first; keys that are encoded with a schema are then not erased
    #[arg(long)]
    no_lookup: bool,
    /// Drop the older restore points of the whole cluster instead of waiting until they expire
    #[arg(long)]
    drop_backups: bool,
    /// Wait until the erasure is complete
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    ownership: Ownership,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show how far erasures have come, and what they wait for
    Status(status::Options),
    /// Read all replicas and objects again, and count the records that should be erased
    Verify(verify::Options),
}

/// Begins an erasure, or runs a subcommand.
pub(crate) async fn run(mut options: Options, context: &CommandContext) -> Result<(), Failure> {
    match options.command.take() {
        Some(Command::Status(options)) => return status::run(options, context).await,
        Some(Command::Verify(options)) => return verify::run(options, context).await,
        None => {}
    }
    let mut keys = BTreeSet::new();
    if !options.purge {
        keys = options.keys.read()?;
    }
    let client = context.connect(WHAT).await?;
    let admin = client.admin();
    let mut targets = Vec::new();
    if !options.purge {
        targets = topics::find(&admin, &options.topics, options.ownership).await?;
    }
    let failed = |error| explain(WHAT, &error);
    let checking = options.request(&targets, true);
    admin.erase(checking).await.map_err(failed)?;
    let deed = options.deed(keys.len(), &targets);
    let mut lookup = Lookup::new(&client, keys, !options.no_lookup);
    for target in &targets {
        lookup.search(&target.name).await?;
    }
    if !options.purge && !options.no_lookup {
        context.note(&lookup.summary());
    }
    options.consent.ask_of_cluster(context, WHAT, &deed)?;
    for target in &targets {
        lookup.write_tombstones(target, context).await?;
    }
    let mut request = options.request(&targets, false);
    request.keys = lookup.into_stored_keys();
    for topic in &mut request.topics {
        topic.end_offsets = end_offsets(&admin, &topic.name).await?;
    }
    let id = admin.erase(request).await.map_err(failed)?;
    context.note(&format!("to follow it: highwater erase status {id}"));
    status::show(&admin, context, id, options.wait).await
}

impl Options {
    /// The request without its keys and offsets.
    fn request(&self, targets: &[Target], validate_only: bool) -> v1::EraseRequest {
        let topic = |target: &Target| v1::TopicToErase {
            name: target.name.clone(),
            topic_id: target.id.encode(),
            end_offsets: Vec::new(),
            override_owner: target.ownership.override_owner,
        };
        v1::EraseRequest {
            topics: targets.iter().map(topic).collect(),
            keys: Vec::new(),
            drop_backups: self.drop_backups,
            validate_only,
            all_topics: self.all_topics,
        }
    }

    fn deed(&self, keys: usize, targets: &[Target]) -> String {
        let mut deed = if self.purge {
            "erase the bytes of all removed records".to_owned()
        } else {
            let keys = counted(keys as u64, "key");
            let names = Vec::from_iter(targets.iter().map(|target| target.name.clone()));
            format!("erase {keys} from {}", list_topics(&names))
        };
        if self.drop_backups {
            deed += ", and drop all older restore points of the cluster";
        }
        deed
    }
}

/// Includes the records of open transactions.
async fn end_offsets(admin: &Admin, topic: &str) -> Result<Vec<u64>, Failure> {
    let admin = admin.isolation(Isolation::Uncommitted);
    let found = positions::find(&admin, WHAT, topic, &[], OffsetSpec::End).await?;
    Ok(found.iter().map(|position| position.held.end).collect())
}

fn list_topics(names: &[String]) -> String {
    if names.len() > MAX_NAMED {
        return counted(names.len() as u64, "topic");
    }
    names.join(", ")
}
