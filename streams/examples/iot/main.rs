//! Runs the app in app.rs. docs/build/streams-examples.md walks through it.

mod app;
#[path = "../support/mod.rs"]
mod support;

#[tokio::main]
async fn main() -> Result<(), highwater_streams::BoxError> {
    support::main(app::app(), app::input()).await
}
