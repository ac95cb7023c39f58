//! `highwater app list`

use highwater_client::{Error, Reason};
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
        let app = match StoredApp::find(context, &client, name).await {
            Ok(Some(app)) => app,
            Ok(None) => continue,
            Err(error) if is_denied(&error) => {
                context.note(&format!("note: app {name} is not listed: {error}"));
                continue;
            }
            Err(error) => return Err(failure(error)),
        };
        // Whoever may write one plan must not be able to hide all other apps.
        let stages = match app.plan(&format!("app {name} is not listed")) {
            Ok(plan) => plan.stages,
            Err(unreadable) => {
                context.note(&format!("note: {}", unreadable.message()));
                continue;
            }
        };
        apps.push(Listed {
            app: app.name,
            copies: app.copies.len(),
            stages: stages.len(),
            tasks: stages.iter().map(|stage| u64::from(stage.tasks)).sum(),
        });
    }
    let mut table = Table::new(["APP", "INSTANCES", "STAGES", "TASKS"]);
    for app in &apps {
        table.row([&app.app, &app.copies, &app.stages, &app.tasks]);
    }
    context.answer(|| table.to_string(), || &apps)
}

fn is_denied(error: &Error) -> bool {
    matches!(
        error.reason(),
        Reason::TopicAuthorizationFailed | Reason::GroupAuthorizationFailed
    )
}
