//! Spawns and joins futures with little generated code.
//!
//! Tokio compiles its task machinery for each type of future or closure that is spawned, and
//! `futures` compiles a queue and a heap for each type that is joined. These functions erase the
//! type first, so that the machinery is compiled once. That costs one or two more allocations for
//! each future.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinHandle};

type AnyOutput = Box<dyn Any + Send>;

/// Like [`tokio::spawn`], for a future without an output.
pub fn spawn(future: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    spawn_boxed(None, Box::pin(future))
}

/// Like [`Handle::spawn`], for a future without an output.
pub fn spawn_on(
    runtime: &Handle,
    future: impl Future<Output = ()> + Send + 'static,
) -> JoinHandle<()> {
    spawn_boxed(Some(runtime), Box::pin(future))
}

#[inline(never)]
fn spawn_boxed(runtime: Option<&Handle>, future: BoxFuture<'static, ()>) -> JoinHandle<()> {
    match runtime {
        Some(runtime) => runtime.spawn(future),
        None => tokio::spawn(future),
    }
}

/// Like [`tokio::task::spawn_blocking`]: `work` starts at once, on a thread that may block.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> BlockingTask<T> {
    BlockingTask {
        handle: spawn_boxed_blocking(Box::new(move || -> AnyOutput { Box::new(work()) })),
        output: PhantomData,
    }
}

#[inline(never)]
fn spawn_boxed_blocking(work: Box<dyn FnOnce() -> AnyOutput + Send>) -> JoinHandle<AnyOutput> {
    tokio::task::spawn_blocking(work)
}

/// The result of [`spawn_blocking`]. The work continues if this is dropped.
#[derive(Debug)]
pub struct BlockingTask<T> {
    handle: JoinHandle<AnyOutput>,
    output: PhantomData<fn() -> T>,
}

impl<T: 'static> Future for BlockingTask<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let output = ready!(poll_output(&mut self.handle, cx))?;
        let output: Box<T> = output.downcast().expect("the work returns a `T`");
        Poll::Ready(Ok(*output))
    }
}

#[inline(never)]
fn poll_output(
    handle: &mut JoinHandle<AnyOutput>,
    cx: &mut Context<'_>,
) -> Poll<Result<AnyOutput, JoinError>> {
    Pin::new(handle).poll(cx)
}

/// Like [`futures::future::join_all`]: runs the futures concurrently in the calling task, and
/// returns their outputs in the order of the futures.
pub fn join_all<'a, F>(futures: impl IntoIterator<Item = F>) -> BoxFuture<'a, Vec<F::Output>>
where
    F: Future + Send + 'a,
    F::Output: Send + 'a,
{
    // Plain loops, because iterator adapters would be compiled for each caller.
    let mut slots = Vec::new();
    for future in futures {
        slots.push(Slot {
            future: Some(future),
            output: None,
        });
    }
    Box::pin(async move {
        let mut running: Vec<BoxFuture<'_, ()>> = Vec::with_capacity(slots.len());
        for slot in &mut slots {
            running.push(Box::pin(slot.run()));
        }
        run_all(running).await;
        let mut outputs = Vec::with_capacity(slots.len());
        for slot in &mut slots {
            outputs.push(slot.output.take().expect("every future has finished"));
        }
        outputs
    })
}

/// A future of [`join_all`], and then its output.
struct Slot<F, T> {
    future: Option<F>,
    output: Option<T>,
}

impl<F: Future<Output = T>, T> Slot<F, T> {
    async fn run(&mut self) {
        if let Some(future) = self.future.take() {
            self.output = Some(future.await);
        }
    }
}

#[inline(never)]
fn run_all(futures: Vec<BoxFuture<'_, ()>>) -> BoxFuture<'_, Vec<()>> {
    Box::pin(futures::future::join_all(futures))
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn joined_futures_run_concurrently_and_keep_their_order() {
        for count in [0, 1, 3, 100] {
            let all_started = tokio::sync::Barrier::new(count);
            let numbers: Vec<usize> = (0..count).collect();
            let futures = numbers.iter().map(|number| {
                let all_started = &all_started;
                async move {
                    all_started.wait().await;
                    *number
                }
            });
            assert_eq!(join_all(futures).await, numbers);
        }
    }

    #[tokio::test]
    async fn blocking_work_returns_its_output_or_its_panic() {
        assert_eq!(spawn_blocking(|| "done").await.unwrap(), "done");
        let failed = spawn_blocking::<()>(|| panic!("planted")).await;
        assert!(failed.unwrap_err().is_panic());
    }

    #[tokio::test]
    async fn work_starts_without_being_awaited() {
        let (blocking_ran, blocking) = oneshot::channel();
        drop(spawn_blocking(move || blocking_ran.send(())));
        blocking.await.unwrap();

        let (future_ran, future) = oneshot::channel();
        drop(spawn(async move { future_ran.send(()).unwrap() }));
        future.await.unwrap();
    }
}
