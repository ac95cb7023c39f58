//! `highwater app resume`

use clap::Args;
use highwater_client::{Client, Error, Record};
use highwater_streams_plan::{HALT_KEY, topics};
use serde_json::json;

use super::stored::StoredApp;
use crate::confirm::Consent;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// Options of `highwater app resume`.
#[derive(Debug, Args)]
#[command(
    after_help = "The app keeps its state, so its results may stay wrong. For right results, \
                  use `app reset` or `app restore` instead."
)]
pub(crate) struct Options {
    /// Name of the app
    app: String,

    #[command(flatten)]
    consent: Consent,
}

pub(super) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let name = &options.app;
    let what = format!("cannot resume app \"{name}\"");
    let client = context.connect(&what).await?;
    let app = StoredApp::get(context, &client, name, &what).await?;
    let cause = app.halt();
    let mut text = format!("app {name} is not halted\n");
    if let Some(cause) = cause {
        let deed = format!("let app {name} go on with state that may be wrong");
        options.consent.ask_of_cluster(context, &what, &deed)?;
        let removed = remove_halt(&client, name).await;
        removed.map_err(|error| explain(&what, &error))?;
        let cause = highwater_terminal::visible(cause.as_bytes());
        text = format!("app {name} can start again. It was halted because {cause}\n");
    }
    context.answer(|| text, || json!({ "app": name, "halted": cause }))
}

async fn remove_halt(client: &Client, app: &str) -> Result<(), Error> {
    let producer = client.producer().override_owner().build()?;
    let topic = topics::plan(app);
    let sent = producer.send(Record::to(&topic).key(HALT_KEY)).await?;
    sent.await.map(drop)
}
