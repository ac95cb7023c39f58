//! Unary calls that do not carry records.
//!
//! A generated gRPC client compiles tonic's whole call stack for each method, and again in each
//! crate that awaits the method. Here a request is encoded first, so that one call stack and one
//! retry loop for each [`Route`] serve all methods.

use bytes::{Buf, BufMut, Bytes};
use futures::future::BoxFuture;
use highwater_proto::buffer_settings;
use tonic::client::Grpc;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Response, Status};

use crate::cluster::{Cluster, MAX_RESPONSE_BYTES, Repeat};
use crate::line::Line;
use crate::{Error, offsets};

mod methods;

/// The request of a unary method. The functions are not generic, so that the protobuf code of a
/// message is compiled in this crate only.
pub(crate) trait Rpc {
    type Response;

    /// The HTTP path of the method.
    const PATH: &'static str;

    fn to_bytes(&self) -> Bytes;

    fn parse_response(bytes: Bytes) -> Result<Self::Response, Status>;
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
        let response = self.call_encoded(route, R::PATH, request.to_bytes());
        Ok(R::parse_response(response.await?)?)
    }

    fn call_encoded<'a>(
        &'a self,
        route: Route<'a>,
        path: &'static str,
        message: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, Error>> {
        Box::pin(async move {
            let send = |line| send_encoded(line, path, self.request(message.clone()));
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
                    let request = self.short_request(message.clone());
                    let response = send_encoded(self.channel(address)?, path, request);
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
    let request = request.map(|message| message.to_bytes());
    let response = send_encoded(line, R::PATH, request).await?;
    R::parse_response(response.into_inner()).map(Response::new)
}

fn send_encoded(
    line: Line,
    path: &'static str,
    request: Request<Bytes>,
) -> BoxFuture<'static, Result<Response<Bytes>, Status>> {
    Box::pin(async move {
        // A line is always ready, so `Grpc::ready` is not needed.
        let mut grpc = Grpc::new(line).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let path = PathAndQuery::from_static(path);
        grpc.unary(request, path, BytesCodec).await
    })
}

/// Passes encoded messages through unchanged.
struct BytesCodec;

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffer_settings()
    }
}
