//! Unary calls that do not carry records.
//!
//! The type of a request is erased first, so that the retry loop of each [`Route`] is compiled once
//! for all methods, and not again in each crate that awaits a call.

use bytes::Bytes;
use futures::future::BoxFuture;
use highwater_proto::rpc::{Client, Outgoing, Unary, call_unary};
use tonic::{Request, Response, Status};

use crate::cluster::{Cluster, MAX_RESPONSE_BYTES, Repeat};
use crate::line::Line;
use crate::{Error, offsets};

mod methods;

/// The request of a unary method.
pub(crate) trait Rpc: Clone + Sync + 'static {
    type Response: 'static;

    fn method() -> &'static Unary<Self, Self::Response>;
}

/// Which broker gets a request, and whether the request is retried.
#[derive(Clone, Copy)]
pub(crate) enum Route<'a> {
    /// The brokers in turn, until the request timeout has passed.
    Any(Repeat),
    /// The coordinator of this group or transaction.
    Coordinator(&'a str, Repeat),
    /// The leader of this topic's partition. The request must be safe to repeat.
    Leader(&'a str, u32),
    /// The broker at this address, once.
    Broker(&'a str),
    /// As `Broker`, with a short timeout, for information that the caller can do without.
    BrokerBriefly(&'a str),
}

impl Cluster {
    /// Sends a request along a route and returns the response.
    pub(crate) async fn call<R: Rpc>(
        &self,
        route: Route<'_>,
        request: &R,
    ) -> Result<R::Response, Error> {
        let method = R::method();
        let message = || (method.encode)(request.clone());
        let response = self.call_erased(route, method.path, &message).await?;
        Ok((method.decode)(response)?)
    }

    fn call_erased<'a>(
        &'a self,
        route: Route<'a>,
        path: &'static str,
        message: &'a (dyn Fn() -> Outgoing + Sync),
    ) -> BoxFuture<'a, Result<Bytes, Error>> {
        Box::pin(async move {
            let send = |line| send_erased(line, path, self.request(message()));
            let attempt = |line| {
                let response = send(line);
                async { Ok(response.await?.into_inner()) }
            };
            match route {
                Route::Any(repeat) => self.ask(repeat, send).await,
                Route::Coordinator(key, repeat) => {
                    let timeout = self.settings.request_timeout;
                    self.ask_coordinator(key, repeat, timeout, attempt).await
                }
                Route::Leader(topic, partition) => {
                    offsets::at_leader(self, topic, partition, attempt).await
                }
                Route::Broker(address) => Ok(send(self.channel(address)?).await?.into_inner()),
                Route::BrokerBriefly(address) => {
                    let request = self.short_request(message());
                    let response = send_erased(self.channel(address)?, path, request);
                    Ok(response.await?.into_inner())
                }
            }
        })
    }
}

/// Makes one attempt, for a caller that must see the response to decide about a retry.
pub(crate) async fn send<R: Rpc>(
    line: Line,
    request: Request<R>,
) -> Result<Response<R::Response>, Status> {
    let mut client = Client::new(line).max_decoding_message_size(MAX_RESPONSE_BYTES);
    client.unary(R::method(), request).await
}

async fn send_erased(
    mut line: Line,
    path: &'static str,
    request: Request<Outgoing>,
) -> Result<Response<Bytes>, Status> {
    call_unary(&mut line, path, request, MAX_RESPONSE_BYTES).await
}
