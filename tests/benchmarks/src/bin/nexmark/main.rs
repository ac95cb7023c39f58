//! Queries of the Nexmark benchmark. docs/reference/benchmarks.md has the method and the figures.
//!
//! `NEXMARK_EVENTS` sets the size of the input, `NEXMARK_QUERY` the query, and `NEXMARK_APP` the
//! app's name. With `--calls`, `--delay`, `--restore` or `--takeover` it measures that instead.

mod calls;
mod delay;
mod events;
mod queries;
mod recovery;
#[path = "../../../../../streams/examples/support/mod.rs"]
mod support;

use std::time::Duration;

use highwater_streams::{BoxError, Running, Status};

const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let setting = |name, default: &str| std::env::var(name).unwrap_or(default.to_owned());
    let count = setting("NEXMARK_EVENTS", "1000000").parse()?;
    let name = setting("NEXMARK_APP", "nexmark");
    match std::env::args().nth(1).as_deref() {
        Some("--calls") => return calls::measure(&name, count).await,
        Some("--delay") => return delay::measure(&name, count).await,
        Some("--restore") => return recovery::restore(&name, count).await,
        Some("--takeover") => return recovery::takeover(&name, count).await,
        Some(recovery::COPY) => return recovery::copy(&name).await,
        _ => {}
    }
    let query = setting("NEXMARK_QUERY", "q0");
    let app = queries::app(&query, &setting("NEXMARK_APP", &query));
    let app = app.ok_or("the queries are q0, q1, q2, q5, q7, q8, q11, dedup, reduce and lookup")?;
    support::main(app.workers(1), (0..count).map(events::event)).await
}

/// Waits for a status, unless the copy fails first.
async fn until(copy: &mut Running, holds: impl Fn(&Status) -> bool) -> Result<(), BoxError> {
    while !holds(&copy.status()) {
        if let Ok(ended) = tokio::time::timeout(POLL_INTERVAL, copy.wait()).await {
            ended?;
        }
    }
    Ok(())
}

/// The number of tasks that have restored their state.
fn running_tasks(status: &Status) -> usize {
    status
        .tasks
        .iter()
        .filter(|task| task.restore_records_left.is_none())
        .count()
}
