//! `highwater app delete`

use clap::Args;
use highwater_proto::SortIndirect as _;
use highwater_streams_plan::topics;
use highwater_terminal::counted;
use serde_json::json;

use super::stored::{StoredApp, or_no_group};
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// Options of `highwater app delete`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  highwater app delete word-count")]
pub(crate) struct Options {
    /// Name of the app
    app: String,

    #[command(flatten)]
    consent: Consent,
}

pub(super) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = format!("cannot delete app \"{}\"", options.app);
    let failure = |error| explain(&what, &error);
    let client = context.connect(&what).await?;
    let look_up = || StoredApp::get_stopped(context, &client, &options.app, &what);
    let mut app = look_up().await?;
    let owned = counted(app.topics.len() as u64, "topic");
    let deed = format!("delete app {} with its offsets and {owned}", app.name);
    options.consent.ask_of_cluster(context, &what, &deed)?;
    // It may have run while the question was open.
    if options.consent.is_awaited(context) {
        app = look_up().await?;
    }
    let admin = client.admin().override_owner();
    for group in [&app.name, &app.replay_group()] {
        or_no_group(admin.delete_group(group).await).map_err(failure)?;
    }
    // The plan goes last, so that an interrupted deletion can be repeated.
    let plan = topics::plan(&app.name);
    app.topics.sort_indirect_by_key(|topic| topic.name == plan);
    for topic in &app.topics {
        let deleted = admin.delete_topic(&topic.name, Some(topic.id)).await;
        deleted.map_err(failure)?;
    }
    let names: Vec<_> = app.topics.iter().map(|topic| &*topic.name).collect();
    context.answer(
        || format!("deleted {}\n", names.join(", ")),
        || json!({ "app": app.name, "topics": names }),
    )
}
