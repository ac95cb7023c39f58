//! Calls that reach a broker in the same process without a connection's HTTP/2.

use std::fmt::Debug;

use futures::future::BoxFuture;
use hyper::{Request, Response};
use tonic::Status;
use tonic::body::Body;

/// Makes one call, and returns its response.
pub type DirectCall =
    Box<dyn FnOnce(Request<Body>) -> BoxFuture<'static, Result<Response<Body>, Status>> + Send>;

/// Offers a faster way than the connection to some brokers. The client asks before each call.
pub trait Shortcut: Debug + Send + Sync {
    /// The way to the broker at `HOST:PORT`, or `None` if the call must use the connection.
    fn to(&self, address: &str) -> Option<DirectCall>;
}
