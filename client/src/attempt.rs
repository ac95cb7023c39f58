//! Calls whose types are erased, so that a retry loop is compiled once for all requests.

use std::any::Any;
use std::future::Future;

use futures::future::BoxFuture;
use highwater_proto::ApiError;

use crate::Error;

/// One attempt at a call.
pub(crate) type Attempt<'a> = BoxFuture<'a, Result<Answer, ApiError>>;

/// All attempts at a call.
pub(crate) type Attempts<'a> = BoxFuture<'a, Result<Answer, Error>>;

/// What an attempt returned.
pub(crate) struct Answer(Box<dyn Any + Send>);

impl Answer {
    /// The answer with the type that [`attempt`] erased.
    pub(crate) fn take<T: 'static>(self) -> T {
        let answer = self.0.downcast();
        *answer.expect("a retry loop returns the response of its own call")
    }
}

/// Erases the type of a call.
pub(crate) fn attempt<'a, T: Send + 'static>(
    call: impl Future<Output = Result<T, ApiError>> + Send + 'a,
) -> Attempt<'a> {
    Box::pin(async { Ok(Answer(Box::new(call.await?))) })
}
