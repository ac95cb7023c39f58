//! The table of a gRPC server: which function handles which method.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::Stream;
use futures::future::{self, BoxFuture};
use highwater_proto::rpc::{
    BidiStreaming, Outgoing, ServerStreaming, SizedCodec, Unary, UnaryCodec, decode,
};
use prost::Message;
use tonic::body::Body;
use tonic::server::{Grpc, NamedService, UnaryService};
use tonic::{Request, Response, Status, Streaming};
use tower::{Service, ServiceExt as _};

use super::gate::Answer;

/// The response of a handler, once it is ready.
pub type ResponseFuture<'a, R> = BoxFuture<'a, Result<Response<R>, Status>>;

/// A handler of the service `S`, from a request with `Q` to a response with `R`.
pub type Handler<S, Q, R> = for<'a> fn(&'a S, Request<Q>) -> ResponseFuture<'a, R>;

/// A handler of a unary method, with the types of its messages erased.
pub trait UnaryHandler: Send + Sync {
    /// Decodes a request and begins to handle it.
    ///
    /// # Errors
    /// The request is malformed, or is refused at once.
    fn handle(&self, request: Request<Bytes>) -> Result<ResponseFuture<'_, Outgoing>, Status>;
}

type Route = Arc<dyn Fn(http::Request<Body>) -> Answer + Send + Sync>;

/// Routes each call by its path. Cloning is cheap.
///
/// The `max_bytes` of a method is the size of the largest request message that it accepts.
#[derive(Clone, Default)]
pub struct Methods {
    /// By the path of a method, or by the name of a service that routes its own methods.
    routes: Arc<HashMap<&'static str, Route>>,
}

impl Methods {
    pub fn unary<S, Q, R>(
        &mut self,
        method: &Unary<Q, R>,
        max_bytes: usize,
        service: &Arc<S>,
        handler: Handler<S, Q, R>,
    ) where
        S: Send + Sync + 'static,
        Q: Message + Default + 'static,
        R: Message + 'static,
    {
        let service = Arc::clone(service);
        let handler = Arc::new(TypedHandler { service, handler });
        self.erased_unary(method.path, max_bytes, handler);
    }

    /// Adds a unary method. All of them share this one copy of tonic's framing.
    pub fn erased_unary(
        &mut self,
        path: &'static str,
        max_bytes: usize,
        handler: Arc<dyn UnaryHandler>,
    ) {
        let route = move |request: http::Request<Body>| -> Answer {
            let handler = ErasedHandler(Arc::clone(&handler));
            Box::pin(async move {
                let mut grpc = Grpc::new(UnaryCodec).max_decoding_message_size(max_bytes);
                Ok(grpc.unary(handler, request).await)
            })
        };
        self.insert(path, Arc::new(route));
    }

    pub fn server_streaming<S, Q, R, Responses>(
        &mut self,
        method: &ServerStreaming<Q, R>,
        max_bytes: usize,
        service: &Arc<S>,
        handler: Handler<S, Q, Responses>,
    ) where
        S: Send + Sync + 'static,
        Q: Message + Default + 'static,
        R: Message + 'static,
        Responses: Stream<Item = Result<R, Status>> + Send + 'static,
    {
        let service = Arc::clone(service);
        let route = move |request: http::Request<Body>| -> Answer {
            let service = Arc::clone(&service);
            let handler = TypedHandler { service, handler };
            Box::pin(async move {
                let codec = SizedCodec::<R, Q>::default();
                let mut grpc = Grpc::new(codec).max_decoding_message_size(max_bytes);
                Ok(grpc.server_streaming(handler, request).await)
            })
        };
        self.insert(method.path, Arc::new(route));
    }

    pub fn bidi_streaming<S, Q, R, Responses>(
        &mut self,
        method: &BidiStreaming<Q, R>,
        max_bytes: usize,
        service: &Arc<S>,
        handler: Handler<S, Streaming<Q>, Responses>,
    ) where
        S: Send + Sync + 'static,
        Q: Message + Default + 'static,
        R: Message + 'static,
        Responses: Stream<Item = Result<R, Status>> + Send + 'static,
    {
        let service = Arc::clone(service);
        let route = move |request: http::Request<Body>| -> Answer {
            let service = Arc::clone(&service);
            let handler = TypedHandler { service, handler };
            Box::pin(async move {
                let codec = SizedCodec::<R, Q>::default();
                let mut grpc = Grpc::new(codec).max_decoding_message_size(max_bytes);
                Ok(grpc.streaming(handler, request).await)
            })
        };
        self.insert(method.path, Arc::new(route));
    }

    /// Adds a server that tonic has generated, such as that of health checks. `build` runs at the
    /// first call, so a server that nobody calls costs no time at the start and no memory.
    pub fn service<S>(&mut self, build: impl FnOnce() -> S + Send + 'static)
    where
        S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
        S: NamedService + Clone + Send + Sync + 'static,
        S::Future: Send,
    {
        let service = LazyLock::new(build);
        let route = move |request| -> Answer { Box::pin(S::clone(&service).oneshot(request)) };
        self.insert(S::NAME, Arc::new(route));
    }

    fn insert(&mut self, key: &'static str, route: Route) {
        let replaced = Arc::make_mut(&mut self.routes).insert(key, route);
        assert!(replaced.is_none(), "{key} has two handlers");
    }

    fn find(&self, path: &str) -> Option<&Route> {
        if let Some(route) = self.routes.get(path) {
            return Some(route);
        }
        let (service, _method) = path.strip_prefix('/')?.split_once('/')?;
        self.routes.get(service)
    }
}

impl Service<http::Request<Body>> for Methods {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Answer;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Answer {
        match self.find(request.uri().path()) {
            Some(route) => route(request),
            None => Box::pin(future::ok(Status::unimplemented("").into_http())),
        }
    }
}

struct ErasedHandler(Arc<dyn UnaryHandler>);

impl UnaryService<Bytes> for ErasedHandler {
    type Response = Outgoing;
    type Future = ResponseFuture<'static, Outgoing>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let handler = Arc::clone(&self.0);
        Box::pin(async move { handler.handle(request)?.await })
    }
}

struct TypedHandler<S, Q, R> {
    service: Arc<S>,
    handler: Handler<S, Q, R>,
}

/// How tonic calls the handler of a stream.
impl<S, Q, R> Service<Request<Q>> for TypedHandler<S, Q, R>
where
    S: Send + Sync + 'static,
    Q: Send + 'static,
    R: 'static,
{
    type Response = Response<R>;
    type Error = Status;
    type Future = ResponseFuture<'static, R>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Q>) -> Self::Future {
        let service = Arc::clone(&self.service);
        let handler = self.handler;
        Box::pin(async move { handler(&service, request).await })
    }
}

impl<S, Q, R> UnaryHandler for TypedHandler<S, Q, R>
where
    S: Send + Sync,
    Q: Message + Default,
    R: Message + 'static,
{
    fn handle(&self, request: Request<Bytes>) -> Result<ResponseFuture<'_, Outgoing>, Status> {
        let message = decode(request.get_ref().clone())?;
        let response = (self.handler)(&self.service, request.map(|_| message));
        Ok(Box::pin(
            async move { Ok(response.await?.map(Outgoing::new)) },
        ))
    }
}

/// Adds unary methods of one service to [`Methods`], each with the function that handles it. The
/// compiler checks the function's types against the method's `.proto` file.
#[macro_export]
macro_rules! unary_methods {
    (
        $methods:expr, $api:path, $max_bytes:expr,
        $service:expr => { $($name:ident: $call:ident),+ $(,)? }
    ) => {{
        use $api as api;
        let service = $service;
        $(
            $methods.unary(&api::$name, $max_bytes, &service, |service, request| {
                Box::pin(service.$call(request))
            });
        )+
    }};
}

#[cfg(test)]
mod tests {
    use highwater_proto::v1;
    use tonic::Code;
    use v1::admin_service::DESCRIBE_TOPIC;
    use v1::admin_service_client::AdminServiceClient;

    use super::*;

    const MAX_BYTES: usize = 100;

    /// A client of a server that has one method, which finds only the topic `flights`.
    fn client() -> AdminServiceClient<Methods> {
        let mut methods = Methods::default();
        methods.unary(&DESCRIBE_TOPIC, MAX_BYTES, &Arc::new(()), |(), request| {
            Box::pin(async move {
                if request.get_ref().name != "flights" {
                    return Err(Status::not_found("no such topic"));
                }
                Ok(Response::new(v1::DescribeTopicResponse::default()))
            })
        });
        AdminServiceClient::new(methods)
    }

    async fn describe(name: &str) -> Result<(), Code> {
        let request = v1::DescribeTopicRequest {
            name: name.to_owned(),
            ..Default::default()
        };
        let response = client().describe_topic(request).await;
        response.map(drop).map_err(|status| status.code())
    }

    #[tokio::test]
    async fn a_unary_call_returns_what_its_handler_returns() {
        assert_eq!(describe("flights").await, Ok(()));
        assert_eq!(describe("trains").await, Err(Code::NotFound));
    }

    #[tokio::test]
    async fn a_request_above_the_methods_limit_is_refused() {
        let name = "x".repeat(MAX_BYTES);
        assert_eq!(describe(&name).await, Err(Code::OutOfRange));
    }

    #[tokio::test]
    async fn a_method_without_a_row_is_unimplemented() {
        let request = v1::DeleteTopicRequest::default();
        let status = client().delete_topic(request).await.unwrap_err();
        assert_eq!(status.code(), Code::Unimplemented);
    }
}
