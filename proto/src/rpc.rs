//! What the clients and servers of all gRPC methods share.
//!
//! The code that tonic generates compiles its framing again for each method, and in each crate that
//! calls the method. Here all unary calls go through one function, and a method adds only the
//! encoding and decoding of its messages.
//!
//! Each service has two generated modules. `admin_service` describes the methods, as a [`Unary`],
//! [`ServerStreaming`] or [`BidiStreaming`]. `admin_service_client` has a function for each.

mod client;
mod codec;
mod connector;

use std::marker::PhantomData;
use std::pin::Pin;

use bytes::Bytes;
use prost::Message;
use tonic::Status;

pub use client::{Call, Client, StreamingCall, Transport, call_unary};
pub use codec::{Outgoing, SizedCodec, UnaryCodec, decode};
pub use connector::Connector;

type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The largest message that is accepted where no other limit is set. It is gRPC's default.
pub const DEFAULT_MESSAGE_BYTES: usize = 4 << 20;

/// A method with one request of type `Q` and one response of type `R`.
#[derive(Debug)]
pub struct Unary<Q, R> {
    /// The HTTP/2 path, such as `/highwater.v1.AdminService/CreateTopic`.
    pub path: &'static str,
    // With these pointers in a static, the messages' code is compiled in this crate, and not in
    // each crate that calls the method.
    /// Erases the type of a request.
    pub encode: fn(Q) -> Outgoing,
    /// Decodes a response.
    pub decode: fn(Bytes) -> Result<R, Status>,
}

impl<Q: Message + 'static, R: Message + Default> Unary<Q, R> {
    pub(crate) const fn new(path: &'static str) -> Self {
        Self {
            path,
            encode: Outgoing::new,
            decode,
        }
    }
}

/// A method with one request of type `Q` and a stream of responses of type `R`.
#[derive(Debug)]
pub struct ServerStreaming<Q, R> {
    /// The HTTP/2 path.
    pub path: &'static str,
    messages: PhantomData<fn(Q) -> R>,
}

impl<Q, R> ServerStreaming<Q, R> {
    pub(crate) const fn new(path: &'static str) -> Self {
        Self {
            path,
            messages: PhantomData,
        }
    }
}

/// A method with a stream of requests of type `Q` and a stream of responses of type `R`.
#[derive(Debug)]
pub struct BidiStreaming<Q, R> {
    /// The HTTP/2 path.
    pub path: &'static str,
    messages: PhantomData<fn(Q) -> R>,
}

impl<Q, R> BidiStreaming<Q, R> {
    pub(crate) const fn new(path: &'static str) -> Self {
        Self {
            path,
            messages: PhantomData,
        }
    }
}
