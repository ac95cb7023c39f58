//! How asynchronous calls are made: how many at once, for how long, and how often.

use std::fmt::Display;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::{Key, Value};

const MAX_LIMIT: usize = 100_000;
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// The settings of [`Stream::map_async`](crate::Stream::map_async).
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Calls {
    pub(crate) limit: usize,
    timeout: Duration,
    retries: u32,
}

/// An event for which every attempt of a call has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Failed<V> {
    /// The event's value.
    pub value: V,
    /// The error of the last attempt.
    pub reason: String,
}

impl<V> Display for Failed<V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.reason)
    }
}

/// Makes all attempts for an event.
pub(crate) type Caller<K, V, W> =
    Arc<dyn Fn(K, V) -> BoxFuture<'static, Result<W, String>> + Send + Sync>;

impl Calls {
    /// Each instance of the app has at most `limit` calls of the operator running.
    pub fn at_most(limit: usize) -> Self {
        Self {
            limit,
            timeout: Duration::from_secs(30),
            retries: 0,
        }
    }

    /// An attempt that takes longer is dropped, and fails. 30 s unless set.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// How often a failed call is tried again. The pause doubles from 100 ms up to 10 s. Never
    /// unless set.
    pub fn retries(self, retries: u32) -> Self {
        Self { retries, ..self }
    }

    pub(crate) fn problem(self) -> Option<String> {
        let is_valid = (1..=MAX_LIMIT).contains(&self.limit);
        (!is_valid).then(|| format!("`Calls::at_most` takes 1 to {MAX_LIMIT}"))
    }

    pub(crate) fn caller<K: Key, V: Value, W: Value, E: Display, F>(
        self,
        call: impl Fn(K, V) -> F + Send + Sync + 'static,
    ) -> Caller<K, V, W>
    where
        F: Future<Output = Result<W, E>> + Send + 'static,
    {
        let shared = Arc::new((call, Semaphore::new(self.limit.min(MAX_LIMIT))));
        Arc::new(move |key, value| {
            let shared = Arc::clone(&shared);
            Box::pin(async move {
                let (call, places) = &*shared;
                // A call keeps its place while it pauses, which spares a service that is failing.
                let _place = places.acquire().await;
                let (mut pause, mut retries) = (FIRST_PAUSE, 0..self.retries);
                loop {
                    let attempt = async {
                        let result = call(key.clone(), value.clone()).await;
                        result.map_err(|error| error.to_string())
                    };
                    let result = self.attempt(attempt).await;
                    if result.is_ok() || retries.next().is_none() {
                        return result;
                    }
                    tokio::time::sleep(pause).await;
                    pause = MAX_PAUSE.min(pause * 2);
                }
            })
        })
    }

    async fn attempt<W>(self, call: impl Future<Output = Result<W, String>>) -> Result<W, String> {
        match tokio::time::timeout(self.timeout, AssertUnwindSafe(call).catch_unwind()).await {
            Ok(Ok(result)) => result,
            Ok(Err(panic)) => Err(crate::error::describe(&*panic)),
            Err(_) => Err(format!("no response within {:?}", self.timeout)),
        }
    }
}
