//! `highwater cluster upgrade`

use serde::Serialize;

use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// The text below the options in `--help`.
pub(super) const HELP: &str = "\
Run this after every broker has been restarted with the new version. It raises the cluster's
feature level, which turns on the defaults that store data in a new form. It cannot be undone:
brokers of the previous release cannot run in the cluster afterwards.

Examples:
  highwater cluster upgrade";

/// An upgraded cluster, as JSON.
#[derive(Debug, Serialize)]
struct Upgraded {
    feature_level: u32,
}

/// Raises the cluster to the latest feature level.
pub(crate) async fn run(context: &CommandContext) -> Result<(), Failure> {
    let what = "cannot upgrade the cluster";
    let admin = context.connect(what).await?.admin();
    let upgraded = admin.upgrade_cluster().await;
    let feature_level = upgraded.map_err(|error| explain(what, &error))?;
    context.answer(
        || format!("the cluster is at feature level {feature_level}\n"),
        || Upgraded { feature_level },
    )
}
