//! Calls methods over a connection.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use prost::Message;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::tokio_stream::{self, Stream};
use tonic::codegen::{StdError, http};
use tonic::{Request, Response, Status, Streaming};
use tower::Service;

use super::{
    BidiStreaming, BoxFuture, DEFAULT_MESSAGE_BYTES, Outgoing, ServerStreaming, SizedCodec, Unary,
    UnaryCodec,
};

type HttpFuture = BoxFuture<'static, Result<http::Response<Body>, StdError>>;

/// A connection that carries calls: tonic's `Channel`, or a `tower` service around one.
pub trait Transport: Send {
    /// As [`Service::poll_ready`].
    fn poll_capacity(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), StdError>>;

    /// As [`Service::call`].
    fn send_request(&mut self, request: http::Request<Body>) -> HttpFuture;
}

impl<T, B> Transport for T
where
    T: Service<http::Request<Body>, Response = http::Response<B>> + Send,
    T::Error: Into<StdError>,
    T::Future: Send + 'static,
    B: hyper::body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<StdError>,
{
    fn poll_capacity(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        self.poll_ready(cx).map_err(Into::into)
    }

    fn send_request(&mut self, request: http::Request<Body>) -> HttpFuture {
        let response = self.call(request);
        Box::pin(async move {
            let response = response.await.map_err(Into::<StdError>::into)?;
            Ok(response.map(Body::new))
        })
    }
}

/// The only service type that tonic's client is compiled for.
struct AnyTransport<'a>(&'a mut dyn Transport);

impl Service<http::Request<Body>> for AnyTransport<'_> {
    type Response = http::Response<Body>;
    type Error = StdError;
    type Future = HttpFuture;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        self.0.poll_capacity(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> HttpFuture {
        self.0.send_request(request)
    }
}

/// Calls any method over a transport. Each generated client wraps one.
#[derive(Clone, Debug)]
pub struct Client<T> {
    transport: T,
    max_response_bytes: usize,
}

impl<T: Transport> Client<T> {
    /// A client that accepts responses of up to [`DEFAULT_MESSAGE_BYTES`].
    pub fn new(transport: T) -> Self {
        Self {
            transport,
            max_response_bytes: DEFAULT_MESSAGE_BYTES,
        }
    }

    /// Sets the size of the largest response that is accepted.
    #[must_use]
    pub fn max_decoding_message_size(mut self, bytes: usize) -> Self {
        self.max_response_bytes = bytes;
        self
    }

    /// Calls a unary method. Nothing is sent until the call is polled.
    pub fn unary<Q, R>(&mut self, method: &Unary<Q, R>, request: Request<Q>) -> Call<'_, R> {
        let request = request.map(method.encode);
        let limit = self.max_response_bytes;
        Call {
            response: call_unary(&mut self.transport, method.path, request, limit),
            decode: method.decode,
        }
    }

    /// Sends one request, and opens the stream of responses.
    pub fn server_streaming<Q, R>(
        &mut self,
        method: &ServerStreaming<Q, R>,
        request: Request<Q>,
    ) -> StreamingCall<'_, R>
    where
        Q: Message + 'static,
        R: Message + Default + 'static,
    {
        let requests = request.map(tokio_stream::once);
        let limit = self.max_response_bytes;
        open_stream(&mut self.transport, method.path, requests, limit)
    }

    /// Opens a stream in both directions.
    pub fn bidi_streaming<Q, R>(
        &mut self,
        method: &BidiStreaming<Q, R>,
        requests: Request<impl Stream<Item = Q> + Send + 'static>,
    ) -> StreamingCall<'_, R>
    where
        Q: Message + 'static,
        R: Message + Default + 'static,
    {
        let limit = self.max_response_bytes;
        open_stream(&mut self.transport, method.path, requests, limit)
    }
}

/// A call that opens a stream of responses of type `R`.
pub type StreamingCall<'a, R> = BoxFuture<'a, Result<Response<Streaming<R>>, Status>>;

/// A unary call whose response has type `R`.
#[must_use = "a call is sent only when it is awaited"]
pub struct Call<'a, R> {
    response: BoxFuture<'a, Result<Response<Bytes>, Status>>,
    decode: fn(Bytes) -> Result<R, Status>,
}

impl<R> Future for Call<'_, R> {
    type Output = Result<Response<R>, Status>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let response = ready!(self.response.as_mut().poll(cx))?;
        let (metadata, bytes, extensions) = response.into_parts();
        let message = (self.decode)(bytes)?;
        Poll::Ready(Ok(Response::from_parts(metadata, message, extensions)))
    }
}

impl<R> fmt::Debug for Call<'_, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Call")
    }
}

/// Calls a unary method whose types are erased. The future is boxed, because it would otherwise be
/// compiled again in each crate that awaits it.
pub fn call_unary<'a>(
    transport: &'a mut dyn Transport,
    path: &'static str,
    request: Request<Outgoing>,
    max_response_bytes: usize,
) -> BoxFuture<'a, Result<Response<Bytes>, Status>> {
    let mut grpc = Grpc::new(AnyTransport(transport)).max_decoding_message_size(max_response_bytes);
    Box::pin(async move {
        grpc.ready().await.map_err(not_ready)?;
        let path = PathAndQuery::from_static(path);
        grpc.unary(request, path, UnaryCodec).await
    })
}

fn open_stream<'a, Q, R>(
    transport: &'a mut dyn Transport,
    path: &'static str,
    requests: Request<impl Stream<Item = Q> + Send + 'static>,
    max_response_bytes: usize,
) -> StreamingCall<'a, R>
where
    Q: Message + 'static,
    R: Message + Default + 'static,
{
    let mut grpc = Grpc::new(AnyTransport(transport)).max_decoding_message_size(max_response_bytes);
    Box::pin(async move {
        grpc.ready().await.map_err(not_ready)?;
        let path = PathAndQuery::from_static(path);
        grpc.streaming(requests, path, SizedCodec::default()).await
    })
}

fn not_ready(error: StdError) -> Status {
    Status::unknown(format!("Service was not ready: {error}"))
}
