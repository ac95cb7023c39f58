//! `highwater cluster config`

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::{Args, Subcommand};
use highwater_client::{Admin, BrokerConfigValue, BrokerDescription, Silence, question};
use highwater_proto::task::join_all;
use highwater_proto::{CollectTree as _, SortIndirect as _};
use highwater_terminal::{Table, near_names};
use serde::Serialize;
use serde_json::json;

use super::answers;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// A broker waits two seconds for the controller before it answers with what it knows.
const PATIENCE: Duration = Duration::from_secs(4);

/// The commands about the brokers' configuration.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show the effective values, their sources, and when a change takes effect
    #[command(after_help = "\
Examples:
  highwater cluster config get
  highwater cluster config get log.level scrub")]
    Get(Selection),
    /// Set dynamic keys for all brokers, overriding each broker's own configuration
    #[command(after_help = "\
Examples:
  highwater cluster config set log.level=debug cluster.moves_at_once=8")]
    Set {
        /// Keys and their new values
        #[arg(value_name = "KEY=VALUE", value_parser = parse_assignment, required = true)]
        values: Vec<(String, String)>,
    },
    /// Remove cluster-wide values, so that each broker uses its own configuration again
    #[command(after_help = "\
Examples:
  highwater cluster config unset log.level")]
    Unset {
        /// Keys to unset
        #[arg(value_name = "KEY", required = true)]
        keys: Vec<String>,
    },
}

/// Which keys to show.
#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// Keys or sections, such as log.level or scrub [default: the keys that are set or dynamic]
    #[arg(value_name = "KEY")]
    keys: Vec<String>,

    /// Show every key
    #[arg(long, conflicts_with = "keys")]
    all: bool,
}

/// The value of one key on one broker, as JSON.
#[derive(Debug, Serialize)]
pub(super) struct Value {
    broker: u32,
    key: String,
    value: String,
    default: String,
    source: String,
    place: Option<String>,
    live: bool,
}

/// Runs a command about the configuration.
pub(crate) async fn run(command: Command, context: &CommandContext) -> Result<(), Failure> {
    const WHAT: &str = "cannot change the cluster's configuration";
    let (set, unset) = match &command {
        Command::Get(selection) => return get(selection, context).await,
        Command::Set { values } => (&values[..], &[][..]),
        Command::Unset { keys } => (&[][..], &keys[..]),
    };
    let set = Vec::from_iter(set.iter().map(|(key, value)| (&**key, &**value)));
    let unset = Vec::from_iter(unset.iter().map(String::as_str));
    let by_key: BTreeMap<_, _> = set.iter().copied().collect_tree();
    if let Some((key, _)) = set.iter().find(|(key, value)| by_key[key] != *value) {
        return Err(Failure::misuse(WHAT, format!("{key} is given two values")));
    }
    let admin = context.connect(WHAT).await?.admin();
    let altered = admin.alter_cluster_config(&set, &unset).await;
    altered.map_err(|error| explain(WHAT, &error))?;
    if !set.is_empty() {
        note_left_out(&admin, &by_key, context).await;
    }
    context.answer(String::new, || json!({"set": by_key, "unset": unset}))
}

/// Names the brokers that cannot use a value which was `set`.
async fn note_left_out(admin: &Admin, set: &BTreeMap<&str, &str>, context: &CommandContext) {
    let brokers = admin
        .cluster()
        .await
        .map(|it| it.brokers)
        .unwrap_or_default();
    let up = brokers.iter().filter(|broker| broker.is_up);
    let answers = join_all(up.map(|broker| ask(admin, broker))).await;
    for own in answers.into_iter().flatten().flatten() {
        if set.contains_key(&*own.key) && own.source != "cluster" {
            let (broker, key, value) = (own.broker, own.key, own.value);
            context.note(&format!(
                "broker {broker} keeps {key}={value}: its log says why"
            ));
        }
    }
}

fn parse_assignment(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text
        .split_once('=')
        .ok_or("use KEY=VALUE, such as log.level=debug")?;
    Ok((key.trim().to_owned(), value.to_owned()))
}

async fn get(selection: &Selection, context: &CommandContext) -> Result<(), Failure> {
    const WHAT: &str = "cannot show the configuration";
    let admin = context.connect_soon(WHAT).await?.admin();
    let brokers = context.overview(&admin, WHAT).await?.brokers;
    let asked = join_all(brokers.iter().map(|broker| ask(&admin, broker))).await;
    let mut values = answers::join(context, WHAT, &brokers, asked)?;
    let known: BTreeSet<_> = values.iter().map(|it| it.key.as_str()).collect_tree();
    let is_unknown = |name: &&String| !known.iter().any(|key| is_within(key, name));
    if let Some(name) = selection.keys.iter().find(is_unknown) {
        let remedy = match near_names(name, known).first() {
            Some(near) => format!("did you mean {near}?"),
            None => "--all lists the keys".to_owned(),
        };
        return Err(Failure::new(WHAT, format!("there is no key {name:?}")).remedy(remedy));
    }
    let is_wanted = |value: &&Value| match &selection.keys[..] {
        [] => selection.all || value.live || value.source != "default",
        names => names.iter().any(|name| is_within(&value.key, name)),
    };
    let wanted: BTreeSet<_> = values
        .iter()
        .filter(is_wanted)
        .map(|it| it.key.clone())
        .collect_tree();
    values.retain(|value| wanted.contains(&value.key));
    values.sort_indirect_by(|one, other| one.key.cmp(&other.key));
    context.answer(|| table(&values, brokers.len()), || &values)
}

/// Whether `name` is the key or one of its sections.
fn is_within(key: &str, name: &str) -> bool {
    key.strip_prefix(name)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Every key of one broker.
pub(super) async fn ask(admin: &Admin, broker: &BrokerDescription) -> Result<Vec<Value>, Silence> {
    let values = question::ask_within(PATIENCE, broker, admin.broker_config(broker.id)).await?;
    let view = |one: BrokerConfigValue| Value {
        broker: broker.id,
        key: one.key,
        value: one.value,
        default: one.default,
        source: one.source,
        place: one.place,
        live: one.is_live,
    };
    Ok(values.into_iter().map(view).collect())
}

/// Brokers that agree on a key share a row.
fn table(values: &[Value], brokers: usize) -> String {
    let mut rows = BTreeMap::<_, Vec<String>>::new();
    for value in values {
        let source = value.place.as_ref().unwrap_or(&value.source);
        let row = rows.entry((&value.key, &value.value, source, value.live));
        row.or_default().push(value.broker.to_string());
    }
    let mut table = Table::new(["KEY", "VALUE", "FROM", "A CHANGE ACTS", "BROKERS"]);
    for ((key, value, source, is_live), on) in rows {
        let acts = if is_live { "at once" } else { "at a restart" };
        let on = match on.len() == brokers {
            true => "all".to_owned(),
            false => on.join(","),
        };
        table.row([key, value, source, &acts, &on]);
    }
    table.to_string()
}
