//! `highwater quota`

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use highwater_client::access::{
    Limit, Principal, Quota, QuotaChange, QuotaEntity, QuotaKind, Verdict,
};
use highwater_terminal::{Size, Table, human_bytes};
use serde_json::{Map, Value, json};

use super::doubts::{self, Doubts};
use super::{ask, report, words};
use crate::context::CommandContext;
use crate::failure::Failure;

/// How the default user, client id or address is written.
const EACH: &str = "*";

/// The commands about quotas.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Set limits, which each broker enforces separately; the value `none` removes a limit
    #[command(after_help = "\
Examples:
  # Limit one user
  highwater quota set billing --produce 10MiB/s --consume 50MiB/s
  # Set a default for all other users
  highwater quota set '*' --requests 500/s
  # Remove one limit
  highwater quota set billing --produce none")]
    Set {
        #[command(flatten)]
        entity: Entity,
        #[command(flatten)]
        limits: Limits,
    },
    /// List the quotas
    #[command(after_help = "\
Examples:
  highwater quota list")]
    List {
        /// List only the quotas of this user and of the default user
        #[arg(value_name = "USER", value_parser = words::user_name)]
        name: Option<String>,
    },
    /// Remove all limits of a user, a client id or an address
    #[command(after_help = "\
Examples:
  highwater quota delete billing")]
    Delete(Entity),
}

/// Whom a quota limits.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub(crate) struct Entity {
    /// Name of the user; '*' for every user without a quota of their own
    #[arg(value_name = "USER", value_parser = words::user_name)]
    name: Option<String>,
    /// Client id; '*' for the default of all client ids
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    client_id: Option<String>,
    /// IP address for --connection-rate; '*' for the default of all addresses
    #[arg(long, value_name = "ADDRESS", value_parser = NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["name", "client_id"])]
    ip: Option<String>,
}

/// The limits to change.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub(crate) struct Limits {
    /// Bytes produced per second, such as 10MiB/s
    #[arg(long, value_name = "RATE", value_parser = setting)]
    produce: Option<Setting>,
    /// Bytes consumed per second
    #[arg(long, value_name = "RATE", value_parser = setting)]
    consume: Option<Setting>,
    /// Requests per second, such as 500/s
    #[arg(long, value_name = "RATE", value_parser = setting)]
    requests: Option<Setting>,
    /// Partitions created or deleted per second
    #[arg(long, value_name = "RATE", value_parser = setting)]
    mutations: Option<Setting>,
    /// Connections that may be open at the same time
    #[arg(long, value_name = "COUNT", value_parser = setting)]
    connections: Option<Setting>,
    /// New connections per second from the address given with --ip
    #[arg(long, value_name = "RATE", value_parser = setting)]
    connection_rate: Option<Setting>,
}

/// A new limit, or none.
#[derive(Clone, Debug)]
struct Setting(Option<Limit>);

/// Runs a command about quotas.
pub(super) async fn run(command: Command, context: &CommandContext) -> Result<(), Failure> {
    let (entity, mut change, done) = match command {
        Command::List { name } => return list(name.as_deref(), context).await,
        Command::Set { entity, limits } => (entity, limits.change(), "set per broker"),
        Command::Delete(entity) => {
            let (set, remove) = (Quota::default(), QuotaKind::ALL.to_vec());
            (entity, QuotaChange { set, remove }, "deleted")
        }
    };
    let stored = |name: String| {
        if name == EACH {
            QuotaEntity::DEFAULT.to_owned()
        } else {
            name
        }
    };
    change.set.entity = QuotaEntity {
        user: entity.name.map(stored),
        client_id: entity.client_id.map(stored),
        ip: entity.ip.map(stored),
    };
    let (outcome, doubts) = ask(context, "cannot change the quota", async |admin| {
        let (outcome, mut doubts) = (admin.alter_quota(&change).await?, Doubts::default());
        if let Some(name) = &change.set.entity.user
            && !change.set.limits.is_empty()
        {
            doubts.notes = doubts::of_user(&admin, name).await;
            if change.set.limits.contains_key(&QuotaKind::Connections)
                && let Ok(who) = Principal::user(name)
                && doubts::standing(&admin, &who).await == Some(Verdict::Administrator)
            {
                let note = format!("{who} is an administrator, whom no limit on connections binds");
                doubts.notes.push(note);
            }
        }
        Ok((outcome, doubts))
    })
    .await?;
    report::print(
        context,
        &format!("quota of {} {done}", change.set.entity),
        &outcome,
        &doubts,
        None,
    )
}

impl Limits {
    fn change(self) -> QuotaChange {
        let mut change = QuotaChange::default();
        for (kind, setting) in [
            (QuotaKind::Produce, self.produce),
            (QuotaKind::Consume, self.consume),
            (QuotaKind::Requests, self.requests),
            (QuotaKind::Mutations, self.mutations),
            (QuotaKind::Connections, self.connections),
            (QuotaKind::ConnectionRate, self.connection_rate),
        ] {
            match setting {
                Some(Setting(Some(limit))) => change.set.limits.extend([(kind, limit)]),
                Some(Setting(None)) => change.remove.push(kind),
                None => {}
            }
        }
        change
    }
}

fn setting(text: &str) -> Result<Setting, &'static str> {
    let amount = text.strip_suffix("/s").unwrap_or(text);
    let size = amount.parse().ok().map(|Size(bytes)| bytes as f64);
    match size.or(amount.parse().ok()).map(Limit::new) {
        Some(Ok(limit)) => Ok(Setting(Some(limit))),
        _ if text == "none" => Ok(Setting(None)),
        _ => Err("use a number above 0 such as 500/s or 10MiB/s, or none"),
    }
}

async fn list(user: Option<&str>, context: &CommandContext) -> Result<(), Failure> {
    let quotas = ask(context, "cannot list the quotas", async |admin| {
        admin.quotas(user).await
    })
    .await?;
    let text = || {
        let mut table = Table::new(["USER", "CLIENT-ID", "IP", "QUOTA", "PER-BROKER"]);
        for quota in &quotas {
            let [user, client_id, ip] = names(&quota.entity).map(|name| name.unwrap_or("-"));
            for (kind, limit) in &quota.limits {
                table.row([&user, &client_id, &ip, kind, &shown(*kind, limit.get())]);
            }
        }
        table.to_string()
    };
    context.answer(text, || Vec::from_iter(quotas.iter().map(as_json)))
}

fn names(entity: &QuotaEntity) -> [Option<&str>; 3] {
    [&entity.user, &entity.client_id, &entity.ip].map(|name| match name.as_deref() {
        Some(QuotaEntity::DEFAULT) => Some(EACH),
        name => name,
    })
}

#[expect(clippy::cast_possible_truncation, reason = "it is shown rounded")]
fn shown(kind: QuotaKind, value: f64) -> String {
    match kind {
        QuotaKind::Produce | QuotaKind::Consume => format!("{}/s", human_bytes(value as u64)),
        QuotaKind::Connections => value.to_string(),
        _ => format!("{value}/s"),
    }
}

fn as_json(quota: &Quota) -> Value {
    let [user, client_id, ip] = names(&quota.entity);
    let limits = quota
        .limits
        .iter()
        .map(|(kind, limit)| (kind.to_string(), limit.get().into()));
    json!({"user": user, "client_id": client_id, "ip": ip, "limits": Map::from_iter(limits)})
}
