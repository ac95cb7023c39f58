//! `highwater schema config`

use clap::Args;
use highwater_client::schemas::{Compatibility, Mode, Setting, Settings};
use highwater_terminal::Table;
use serde_json::json;

use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// Options of `highwater schema config`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater schema config
  highwater schema config orders-value --compatibility full-transitive")]
pub(crate) struct Options {
    /// The subject, which need not exist yet [default: the whole registry]
    subject: Option<String>,

    /// none, backward (consumers upgrade first), forward (producers upgrade first) or full (both).
    /// Append -transitive to check against all versions instead of the latest
    #[arg(short, long, value_name = "LEVEL")]
    compatibility: Option<Compatibility>,

    /// readwrite, readonly, readonly-override (which also overrides the modes of subjects) or
    /// import
    #[arg(long)]
    mode: Option<Mode>,

    /// Whether to normalize schemas on registration, ignoring insignificant ordering
    #[arg(long, value_name = "BOOL")]
    normalize: Option<bool>,

    /// Reset compatibility, mode or normalize to its default; may be repeated
    #[arg(long, value_name = "NAME")]
    unset: Vec<Setting>,

    /// Switch to import mode even if schemas already exist
    #[arg(long, requires = "mode")]
    force: bool,
}

pub(super) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let subject = options.subject.as_deref();
    let what = match subject {
        Some(subject) => format!("cannot configure subject {subject:?}"),
        None => "cannot configure the schema registry".to_owned(),
    };
    let schemas = context.connect(&what).await?.schemas();
    let failed = |error| explain(&what, &error);
    let set = Settings {
        compatibility: options.compatibility,
        normalize: options.normalize,
        mode: options.mode,
    };
    if set != Settings::default() || !options.unset.is_empty() {
        let altering = schemas.alter_settings(subject, set, &options.unset, options.force);
        altering.await.map_err(failed)?;
    }
    if let Some(subject) = subject
        && schemas.versions(Some(subject)).await.is_err()
    {
        context.note(&format!("subject {subject:?} has no version yet"));
    }
    let (own, effective) = schemas.settings(subject).await.map_err(failed)?;
    let source = |is_own| if is_own { "set here" } else { "inherited" };
    let mut table = Table::new(["SETTING", "VALUE", "SOURCE"]);
    let level = effective.compatibility.unwrap_or_default();
    table.row([
        &Setting::Compatibility,
        &level,
        &source(own.compatibility.is_some()),
    ]);
    let mode = effective.mode.unwrap_or_default();
    table.row([&Setting::Mode, &mode, &source(own.mode == effective.mode)]);
    let normalize = effective.normalize.unwrap_or_default();
    table.row([
        &Setting::Normalize,
        &normalize,
        &source(own.normalize.is_some()),
    ]);
    let json = || json!({"subject": subject, "own": own, "effective": effective});
    context.answer(|| table.to_string(), json)
}
