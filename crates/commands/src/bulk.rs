//! Requests about many things, many at a time, with a progress bar.

use std::cell::Cell;
use std::time::Duration;

use futures::{StreamExt, stream};
use highwater_terminal::Progress;

use crate::context::CommandContext;
use crate::failure::Failure;
use crate::interrupts::Interrupts;

/// Changes in flight: half of what a broker allows a connection by default. Changes that arrive
/// together share the controller's syncs, and one new image of the cluster.
const CHANGES_AT_ONCE: usize = 128;
/// Reads share nothing: more of them would only wait longer for a busy broker.
const READS_AT_ONCE: usize = 32;
/// Up to this many requests are made in order, so that placement is the same each time.
const FEW: usize = 16;
const DRAW_INTERVAL: Duration = Duration::from_millis(200);

/// The answers to a request for each item, in their order. `done` is as in `topics described`.
pub(crate) async fn ask<T, F: Future>(
    items: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
    done: &'static str,
    request: impl Fn(T) -> F,
) -> Vec<F::Output> {
    let (items, mut answers) = (items.into_iter(), Vec::new());
    collect(
        items.len(),
        READS_AT_ONCE,
        items.map(request),
        done,
        &mut answers,
    )
    .await;
    answers
}

/// The same for requests that change something. After Ctrl-C no more are made, those in flight are
/// waited for until the next Ctrl-C, and the user sees how many were completed.
pub(crate) async fn change<T, A, E, F: Future<Output = Result<A, E>>>(
    context: &CommandContext,
    items: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
    done: &'static str,
    request: impl Fn(T) -> F,
) -> Result<Vec<Result<A, E>>, Failure> {
    if context.embedded.is_some() {
        let requests = stream::iter(items.into_iter().map(request));
        return Ok(requests.buffered(CHANGES_AT_ONCE).collect().await);
    }
    let mut interrupts = Interrupts::listen()?;
    let (items, mut answers) = (items.into_iter(), Vec::new());
    let (total, started, is_interrupted) = (items.len(), Cell::new(0), Cell::new(false));
    let items = items.take_while(|_| !is_interrupted.get());
    let requests = items
        .inspect(|_| started.update(|count| count + 1))
        .map(request);
    let second_interrupt = async {
        context.end_with(interrupts.next().await);
        is_interrupted.set(true);
        context.note("interrupted: waiting for requests in flight; Ctrl-C again does not wait");
        interrupts.next().await;
    };
    tokio::select! {
        () = collect(total, CHANGES_AT_ONCE, requests, done, &mut answers) => {}
        () = second_interrupt => {}
    }
    if is_interrupted.get() {
        let succeeded = answers.iter().flatten().count();
        let unknown = match started.get() - answers.len() {
            0 => String::new(),
            count => format!("; the next {count} may or may not be"),
        };
        context.note(&format!(
            "interrupted: {succeeded} of {total} {done}{unknown}"
        ));
    }
    Ok(answers)
}

async fn collect<F: Future>(
    total: usize,
    at_once: usize,
    requests: impl Iterator<Item = F>,
    done: &'static str,
    answers: &mut Vec<F::Output>,
) {
    let progress = Progress::of_items(total as u64);
    let mut pending = stream::iter(requests).buffered(if total <= FEW { 1 } else { at_once });
    let mut draws = tokio::time::interval(DRAW_INTERVAL);
    loop {
        tokio::select! {
            answer = pending.next() => {
                let Some(answer) = answer else { return };
                answers.push(answer);
                progress.advance(1);
            }
            _ = draws.tick(), if total > 1 => progress.draw(done),
        }
    }
}
