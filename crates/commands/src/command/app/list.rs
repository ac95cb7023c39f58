//! `highwater app list`

use highwater_streams_plan::topics;
use highwater_terminal::Table;
use serde::Serialize;

use super::stored::StoredApp;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

const WHAT: &str = "cannot list apps";

/// An app, as JSON.
#[derive(Debug, Serialize)]
struct Listed {
    app: String,
    copies: usize,
    stages: usize,
    tasks: u64,
}

pub(super) async fn run(context: &CommandContext) -> Result<(), Failure> {
    let failure = |error| explain(WHAT, &error);
    let client = context.connect(WHAT).await?;
    let mut apps = Vec::new();
    for topic in client.admin().topics().await.map_err(failure)? {
        let Some(name) = topics::parse_plan(&topic.name) else {
            continue;
        };
        let found = StoredApp::find(context, &client, name).await;
        if let Some(app) = found.map_err(failure)? {
            let stages = app.plan(WHAT)?.stages;
            apps.push(Listed {
                app: app.name,
                copies: app.copies.len(),
                stages: stages.len(),
                tasks: stages.iter().map(|stage| u64::from(stage.tasks)).sum(),
            });
        }
    }
    let mut table = Table::new(["APP", "COPIES", "STAGES", "TASKS"]);
    for app in &apps {
        table.row([&app.app, &app.copies, &app.stages, &app.tasks]);
    }
    context.answer(|| table.to_string(), || &apps)
}
