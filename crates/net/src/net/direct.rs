//! Calls from the web listener to the gRPC services of its own broker, without HTTP/2.
//!
//! A direct call belongs to a relayed connection, and passes the same authentication and the same
//! gate as a call over that connection. So ACLs, quotas, limits and the audit log apply unchanged.
//! The caller's task polls the handler, which saves the framing and the switches between threads.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, poll_fn};
use highwater_storage::mutex::lock;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Frame;
use tokio::runtime::Handle;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::Status;
use tonic::body::Body;
use tower::ServiceExt as _;
use tower::util::BoxCloneService;

use super::connection::ConnectionInfo;
use crate::clients::Client;

pub(super) type GrpcService = BoxCloneService<Request<Body>, Response<Body>, Infallible>;

/// The server's side of a connection's direct calls. Dropping it ends them.
#[derive(Debug, Default)]
pub(super) struct DirectServer(Arc<OnceLock<DirectTarget>>);

impl DirectServer {
    /// Returns the caller's side.
    pub(super) fn calls(&self) -> DirectCalls {
        DirectCalls(Arc::downgrade(&self.0))
    }

    /// Begins to accept direct calls. Must be called on the server's runtime.
    pub(super) fn open(&self, service: &GrpcService, connection: &ConnectionInfo) {
        self.0.get_or_init(|| DirectTarget {
            service: Arc::new(Mutex::new(service.clone())),
            connection: connection.clone(),
            runtime: Handle::current(),
            closed: connection.cut.token().child_token(),
        });
    }
}

impl Drop for DirectServer {
    fn drop(&mut self) {
        if let Some(target) = self.0.get() {
            target.closed.cancel();
        }
    }
}

/// The caller's side of a connection's direct calls. It does not keep the connection open.
#[derive(Clone, Debug)]
pub struct DirectCalls(Weak<OnceLock<DirectTarget>>);

impl DirectCalls {
    /// Whether the connection has ended.
    pub fn has_ended(&self) -> bool {
        self.0.strong_count() == 0
    }

    /// Returns `None` until the server has accepted the connection, and after the connection's end.
    pub fn target(&self) -> Option<DirectTarget> {
        let accepted = self.0.upgrade()?;
        let target = accepted.get()?;
        (!target.closed.is_cancelled()).then(|| target.clone())
    }
}

/// The gRPC services, as one connection reaches them.
#[derive(Clone, Debug)]
pub struct DirectTarget {
    service: Arc<Mutex<GrpcService>>,
    connection: ConnectionInfo,
    /// Handlers are polled inside this runtime's context. Otherwise the tasks and the connections
    /// to other brokers that a handler starts would depend on the caller's thread.
    runtime: Handle,
    closed: CancellationToken,
}

impl DirectTarget {
    /// Makes one call.
    ///
    /// # Errors
    /// `UNAVAILABLE` if the connection ends before the response begins.
    pub fn call(
        self,
        request: Request<Body>,
    ) -> BoxFuture<'static, Result<Response<Body>, Status>> {
        let client = self.connection.client.clone();
        let mut request = request.map(|body| count_inbound(body, client.clone()));
        request.extensions_mut().insert(self.connection);
        let service = lock(&self.service).clone();
        let mut closed = Box::pin(self.closed.cancelled_owned());
        let runtime = self.runtime;
        Box::pin(async move {
            let mut handling = service.oneshot(request);
            let response = poll_fn(|context| {
                if closed.poll_unpin(context).is_ready() {
                    return Poll::Ready(Err(connection_closed()));
                }
                let _entered = runtime.enter();
                let Ok(response) = ready!(handling.poll_unpin(context));
                Poll::Ready(Ok(response))
            });
            Ok(response.await?.map(|body| {
                Body::new(DirectBody {
                    body,
                    client,
                    runtime,
                    closed,
                })
            }))
        })
    }
}

fn count_inbound(body: Body, client: Option<Arc<Client>>) -> Body {
    Body::new(body.map_frame(move |frame| {
        if let (Some(client), Some(data)) = (&client, frame.data_ref()) {
            client.inbound.add_bytes(data.len());
        }
        frame
    }))
}

fn connection_closed() -> Status {
    Status::unavailable("the broker closed the connection")
}

/// The response of a direct call. Polling it runs the handler of a stream.
struct DirectBody {
    body: Body,
    client: Option<Arc<Client>>,
    runtime: Handle,
    closed: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl hyper::body::Body for DirectBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        if this.closed.poll_unpin(context).is_ready() {
            return Poll::Ready(Some(Err(connection_closed())));
        }
        let _entered = this.runtime.enter();
        let frame = ready!(Pin::new(&mut this.body).poll_frame(context));
        if let (Some(client), Some(Ok(frame))) = (&this.client, &frame)
            && let Some(data) = frame.data_ref()
        {
            client.outbound.add_bytes(data.len());
        }
        Poll::Ready(frame)
    }
}

impl Drop for DirectBody {
    /// A handler may start a task when it is dropped, for example to release what it holds.
    fn drop(&mut self) {
        let _entered = self.runtime.enter();
        self.body = Body::empty();
    }
}
