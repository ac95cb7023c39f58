//! Serves unary methods through one codec over bytes.
//!
//! A generated server compiles tonic's framing and body again for each method. Here a method adds
//! only the decoding of its request and the encoding of its response.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use futures::future::BoxFuture;
use prost::Message;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http;
use tonic::server::{Grpc, UnaryService};
use tonic::service::Routes;
use tonic::{Request, Response, Status};

type Answer<'a, T> = BoxFuture<'a, Result<Response<T>, Status>>;

/// A method, from the bytes of its request to those of its response.
#[derive(Clone)]
pub(crate) struct Method(Arc<dyn Fn(Request<Bytes>) -> Answer<'static, Bytes> + Send + Sync>);

impl Method {
    /// `_declared` is the same method of the generated trait. Only its types are used.
    pub(crate) fn new<S, Q, R, Api: ?Sized>(
        service: &Arc<S>,
        call: for<'a> fn(&'a S, Request<Q>) -> Answer<'a, R>,
        _declared: for<'a> fn(&'a Api, Request<Q>) -> Answer<'a, R>,
    ) -> Self
    where
        S: Send + Sync + 'static,
        Q: Message + Default + 'static,
        R: Message + 'static,
    {
        let service = Arc::clone(service);
        Self(Arc::new(move |request| {
            let service = Arc::clone(&service);
            Box::pin(async move {
                let (metadata, extensions, bytes) = request.into_parts();
                // The status that tonic gives a message it cannot decode. The gate explains it.
                let message = Q::decode(bytes).map_err(|why| Status::internal(why.to_string()))?;
                let request = Request::from_parts(metadata, extensions, message);
                let response = call(&service, request).await?;
                Ok(response.map(|message| message.encode_to_vec().into()))
            })
        }))
    }

    pub(crate) fn add_to(self, routes: Routes, path: &str) -> Routes {
        let serve = tower::service_fn(move |request: http::Request<_>| {
            let method = self.clone();
            async move {
                let mut grpc = Grpc::new(Verbatim).max_decoding_message_size(ANY_SIZE);
                Ok::<_, Infallible>(grpc.unary(method, request).await)
            }
        });
        routes.into_axum_router().route_service(path, serve).into()
    }
}

/// The gate checks the size of a message before it comes here.
pub(crate) const ANY_SIZE: usize = usize::MAX;

impl UnaryService<Bytes> for Method {
    type Response = Bytes;
    type Future = Answer<'static, Bytes>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        (self.0)(request)
    }
}

/// The codec that leaves messages as bytes.
struct Verbatim;

impl Codec for Verbatim {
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

impl Encoder for Verbatim {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        highwater_proto::buffer_settings()
    }
}

impl Decoder for Verbatim {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }

    fn buffer_settings(&self) -> BufferSettings {
        highwater_proto::buffer_settings()
    }
}
