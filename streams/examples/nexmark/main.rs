//! Queries of the Nexmark benchmark. docs/benchmarks.md has the method and the figures.
//!
//! `NEXMARK_EVENTS` sets the size of the input, `NEXMARK_QUERY` the query, and `NEXMARK_APP` the
//! app's name.

mod events;
mod queries;
#[path = "../support/mod.rs"]
mod support;

#[tokio::main]
async fn main() -> Result<(), highwater_streams::BoxError> {
    let setting = |name, default: &str| std::env::var(name).unwrap_or(default.to_owned());
    let count = setting("NEXMARK_EVENTS", "1000000").parse()?;
    let query = setting("NEXMARK_QUERY", "q0");
    let app = queries::app(&query, &setting("NEXMARK_APP", &query));
    let app = app.ok_or("the queries are q0, q1, q2, q5, q7 and q8")?;
    support::main(app.workers(1), (0..count).map(events::event)).await
}
