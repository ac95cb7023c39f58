//! `highwater user`

use std::time::Duration;

use clap::{Args, Subcommand};
use highwater_auth::Secret;
use highwater_client::access::{Mechanism, NewUser, Principal, User, UserAction};
use highwater_terminal::Table;
use jiff::{Span, SpanRelativeTo, Timestamp};
use serde::Serialize;

use super::doubts::{self, Doubts};
use super::password::Source;
use super::{ask, report, words};
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::failure::Failure;

/// The commands about users.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a user
    #[command(after_help = "\
Examples:
  highwater user create billing --generate
  highwater user create ada --admin --new-password-file ada.password")]
    Create(Create),
    /// List the users
    #[command(after_help = "\
Examples:
  highwater user list")]
    List,
    /// Set a new password; the old password stops working immediately
    #[command(after_help = "\
Examples:
  highwater user passwd billing --new-password-file billing.password")]
    Passwd(NewPassword),
    /// Set a new password; the old password keeps working for a grace period
    #[command(after_help = "\
Examples:
  highwater user rotate billing --generate --grace 7d")]
    Rotate {
        #[command(flatten)]
        new: NewPassword,
        /// How long the old password keeps working, such as 30m or 7d
        #[arg(long, value_name = "TIME", default_value = "24h", value_parser = grace)]
        grace: Duration,
    },
    /// Reject all credentials of a user, and close the user's connections
    #[command(after_help = "\
Examples:
  highwater user block billing")]
    Block(Named),
    /// Allow a blocked user to authenticate again
    #[command(after_help = "\
Examples:
  highwater user unblock billing")]
    Unblock(Named),
    /// Make a user an administrator
    #[command(after_help = "\
Examples:
  highwater user promote ada")]
    Promote(Named),
    /// Make an administrator an ordinary user
    #[command(after_help = "\
Examples:
  highwater user demote ada")]
    Demote(Named),
    /// Delete a user and the user's ACLs
    #[command(after_help = "\
Examples:
  highwater user delete billing")]
    Delete {
        #[command(flatten)]
        named: Named,
        #[command(flatten)]
        consent: Consent,
    },
}

/// The user that a command is about.
#[derive(Debug, Args)]
pub(crate) struct Named {
    /// Name of the user
    #[arg(value_parser = words::user_name)]
    name: String,
}

/// A user and its new password.
#[derive(Debug, Args)]
pub(crate) struct NewPassword {
    #[command(flatten)]
    named: Named,
    #[command(flatten)]
    source: Source,
}

/// Options of `user create`.
#[derive(Debug, Args)]
pub(crate) struct Create {
    #[command(flatten)]
    new: NewPassword,
    /// Make the user an administrator, who has all permissions
    #[arg(long)]
    admin: bool,
    /// Set no password; the user authenticates with a certificate or token
    #[arg(long, conflicts_with = "new_password")]
    no_password: bool,
}

/// A user, as JSON.
#[derive(Debug, Serialize)]
struct Listed {
    name: String,
    admin: bool,
    super_user: bool,
    blocked: bool,
    mechanisms: Vec<&'static str>,
    old_password_until_ms: Option<i64>,
}

/// Runs a command about users.
pub(super) async fn run(command: Command, context: &CommandContext) -> Result<(), Failure> {
    let (Named { name }, action, done) = match command {
        Command::Create(options) => return create(options, context).await,
        Command::List => return list(context).await,
        Command::Passwd(new) => return set_password(new, Duration::ZERO, context).await,
        Command::Rotate { new, grace } => return set_password(new, grace, context).await,
        Command::Block(named) => (named, UserAction::SetBlocked(true), "blocked"),
        Command::Unblock(named) => (named, UserAction::SetBlocked(false), "unblocked"),
        Command::Promote(named) => (named, UserAction::SetAdmin(true), "promoted"),
        Command::Demote(named) => (named, UserAction::SetAdmin(false), "demoted"),
        Command::Delete { named, consent } => {
            let question = format!("Delete user {} and its ACLs?", named.name);
            consent.ask("cannot delete the user", &question)?;
            (named, UserAction::Delete, "deleted")
        }
    };
    let what = format!("cannot {} user \"{name}\"", action.name());
    let (outcome, doubts) = ask(context, &what, async |admin| {
        let demotes = matches!(action, UserAction::SetAdmin(false));
        let mut doubts = match action {
            UserAction::SetBlocked(true) => {
                Doubts::with(&admin, doubts::of_user(&admin, &name).await).await
            }
            _ => Doubts::default(),
        };
        let outcome = admin.alter_user(&name, action).await?;
        if demotes {
            doubts
                .notes
                .extend(doubts::of_demotion(&admin, &name).await);
        }
        Ok((outcome, doubts))
    })
    .await?;
    let summary = format!("user {name} {done}");
    report::print(context, &summary, &outcome, &doubts, None)
}

async fn create(options: Create, context: &CommandContext) -> Result<(), Failure> {
    let name = &options.new.named.name;
    let (mut user, mut generated) = (NewUser::new(name).admin(options.admin), None);
    if !options.no_password {
        let chosen = options.new.source.chosen(context)?;
        user = user.password(chosen.unwrap_or_else(|| generated.insert(Secret::random()).clone()));
    }
    let what = format!("cannot create user \"{name}\"");
    let outcome = ask(context, &what, async |admin| admin.create_user(user).await).await?;
    report::print(
        context,
        &format!("user {name} created"),
        &outcome,
        &Doubts::default(),
        generated.as_ref(),
    )
}

async fn set_password(
    new: NewPassword,
    grace: Duration,
    context: &CommandContext,
) -> Result<(), Failure> {
    let (name, chosen, mut generated) = (&new.named.name, new.source.chosen(context)?, None);
    let password = chosen.unwrap_or_else(|| generated.insert(Secret::random()).clone());
    let what = format!("cannot set the password of \"{name}\"");
    let outcome = ask(context, &what, async |admin| {
        admin.set_password(name, password, grace).await
    })
    .await?;
    let done = if grace.is_zero() {
        "changed"
    } else {
        "rotated"
    };
    report::print(
        context,
        &format!("password of {name} {done}"),
        &outcome,
        &Doubts::default(),
        generated.as_ref(),
    )
}

async fn list(context: &CommandContext) -> Result<(), Failure> {
    let (users, super_users) = ask(context, "cannot list the users", async |admin| {
        tokio::try_join!(admin.users(None), admin.super_users())
    })
    .await?;
    let is_stored = |who: &&Principal| users.iter().any(|it| who.user_name() == Some(&it.name));
    for who in super_users.iter().filter(|who| !is_stored(who)) {
        context.note(&format!("auth.super_users also names {who}"));
    }
    let users: Vec<_> = users.iter().map(|it| listed(it, &super_users)).collect();
    let text = || {
        let mut table = Table::new(["NAME", "ROLE", "STATE", "PASSWORD", "OLD-PASSWORD-UNTIL"]);
        for user in &users {
            let until = user
                .old_password_until_ms
                .map(|ms| Timestamp::from_second(ms / 1000).unwrap_or(Timestamp::MAX));
            table.row([
                &user.name,
                &match (user.super_user, user.admin) {
                    (true, _) => "super-user",
                    (false, true) => "admin",
                    (false, false) => "user",
                },
                &if user.blocked { "blocked" } else { "active" },
                &if user.mechanisms.is_empty() {
                    "no"
                } else {
                    "yes"
                },
                &until.map_or("-".to_owned(), |time| time.to_string()),
            ]);
        }
        table.to_string()
    };
    context.answer(text, || &users)
}

fn listed(user: &User, super_users: &[Principal]) -> Listed {
    let current = Mechanism::ALL
        .iter()
        .filter_map(|one| user.current_verifier(*one));
    Listed {
        name: user.name.clone(),
        admin: user.is_admin,
        super_user: super_users
            .iter()
            .any(|it| it.user_name() == Some(&user.name)),
        blocked: user.is_blocked,
        mechanisms: current.map(|one| one.mechanism.name()).collect(),
        old_password_until_ms: user.verifiers.iter().find_map(|one| one.valid_until_ms),
    }
}

fn grace(text: &str) -> Result<Duration, &'static str> {
    let exact = text
        .parse()
        .and_then(|span: Span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    exact
        .and_then(Duration::try_from)
        .or(Err("use a time such as 30m, 24h or 7d"))
}
