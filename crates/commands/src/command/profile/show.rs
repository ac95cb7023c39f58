//! `highwater profile show`

use std::path::PathBuf;

use clap::Args;
use highwater_terminal::Summary;

use super::{Shown, completer, which};
use crate::context::CommandContext;
use crate::failure::Failure;
use crate::profile::{Field, file};

/// The error prefix.
const WHAT: &str = "cannot show the profile";

/// Options of `highwater profile show`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater profile show prod
  highwater profile show --key brokers")]
pub(crate) struct Options {
    /// Name of the profile [default: the current profile]
    #[arg(value_name = "NAME", add = completer())]
    name: Option<String>,

    /// Print only this value, in the form that `profile set` accepts
    #[arg(long, value_name = "KEY")]
    key: Option<Field>,
}

/// Shows a profile; if none is given, the `named` one or the one in use.
pub(super) fn run(
    options: &Options,
    named: Option<&str>,
    context: &CommandContext,
) -> Result<(), Failure> {
    let profiles = file::read()?;
    let name = which(&profiles, options.name.as_deref(), named, WHAT)?;
    let profile = profiles.get(&name, WHAT)?;
    if let Some(key) = options.key {
        let value = profile.value(key);
        return context.answer(|| format!("{value}\n"), || &value);
    }
    let shown = Shown::new(&name, profile, profiles.current.as_deref());
    context.answer(|| text(&shown), || &shown)
}

fn text(shown: &Shown) -> String {
    let yes = |is: bool| if is { "yes" } else { "no" };
    let mut summary = Summary::default();
    summary
        .line("PROFILE", &shown.profile)
        .line("CURRENT", yes(shown.current))
        .line("BROKERS", shown.brokers.join(","))
        .line("TLS", yes(shown.tls));
    let file = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
    for (name, value) in [
        ("TLS CA", &shown.tls_ca),
        ("TLS CERTIFICATE", &shown.tls_certificate),
        ("TLS KEY", &shown.tls_key),
        ("USER", &shown.login.user),
        ("PASSWORD FILE", &file(&shown.login.password_file)),
        ("MECHANISM", &shown.login.mechanism),
        ("TOKEN FILE", &file(&shown.login.token_file)),
        ("TOKEN COMMAND", &shown.login.token_command),
    ] {
        if let Some(value) = value {
            summary.line(name, value);
        }
    }
    summary.to_string()
}
