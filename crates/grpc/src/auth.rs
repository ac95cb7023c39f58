//! Logins by SASL, and who a caller is.

use std::sync::Arc;

use futures::stream::{self, BoxStream, StreamExt as _};
use highwater_net::access::Authorizer;
use highwater_net::login::{Authenticator, Exchange, SessionToken, Step};
use highwater_net::{self as net, ConnectionInfo, MessageCharges, explain};
use highwater_proto::v1;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::decode::caller;

/// The auth service.
pub(crate) struct Auth {
    pub(crate) authenticator: Arc<Authenticator>,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) stop: CancellationToken,
}

impl Auth {
    pub(crate) async fn login(
        &self,
        request: Request<Streaming<v1::LoginRequest>>,
    ) -> Result<Response<BoxStream<'static, Result<v1::LoginResponse, Status>>>, Status> {
        let call = LoginCall {
            authenticator: Arc::clone(&self.authenticator),
            authorizer: Arc::clone(&self.authorizer),
            connection: ConnectionInfo::of(request.extensions())?.clone(),
            charges: request.extensions().get().cloned().unwrap_or_default(),
            requests: request.into_inner(),
            exchange: None,
            token: SessionToken::new(Arc::clone(&self.authenticator)),
        };
        let responses = stream::try_unfold(call, |mut call| async move {
            Ok(call.next().await?.map(|response| (response, call)))
        });
        Ok(Response::new(
            responses
                .take_until(self.stop.clone().cancelled_owned())
                .boxed(),
        ))
    }

    pub(crate) async fn who_am_i(
        &self,
        request: Request<v1::WhoAmIRequest>,
    ) -> Result<Response<v1::WhoAmIResponse>, Status> {
        let caller = caller(&request)?;
        let login = caller.login();
        Ok(Response::new(v1::WhoAmIResponse {
            principal: login.principal.to_string(),
            groups: login.groups.iter().map(ToString::to_string).collect(),
            method: login.method.name().to_owned(),
            is_admin: !self.authenticator.is_on() || self.authorizer.is_admin(login),
            address: login
                .address
                .map(|address| address.to_string())
                .unwrap_or_default(),
        }))
    }
}

/// An open Login stream. Its token is valid until it is dropped.
struct LoginCall {
    authenticator: Arc<Authenticator>,
    authorizer: Arc<Authorizer>,
    connection: ConnectionInfo,
    charges: MessageCharges,
    requests: Streaming<v1::LoginRequest>,
    exchange: Option<Exchange>,
    token: SessionToken,
}

impl LoginCall {
    /// The response to the next request; `None` when the client has closed the stream.
    async fn next(&mut self) -> Result<Option<v1::LoginResponse>, Status> {
        let Some(request) = self
            .requests
            .message()
            .await
            .map_err(|status| explain(&status))?
        else {
            return Ok(None);
        };
        let _memory = self.charges.take();
        let (authenticator, origin) = (&self.authenticator, &self.connection.origin);
        let exchange = match self.exchange.take() {
            Some(exchange) => exchange,
            None => authenticator.begin(origin, &request.mechanism)?,
        };
        Ok(Some(
            match authenticator
                .step(origin, exchange, &request.message)
                .await?
            {
                Step::Challenge(exchange, message) => {
                    self.exchange = Some(exchange);
                    v1::LoginResponse {
                        message,
                        ..Default::default()
                    }
                }
                Step::LoggedIn(session, message) => {
                    let (connection, login) = (&self.connection, Arc::clone(&session.login));
                    let caller =
                        net::caller(&self.authorizer, Some(connection), Some(login), None, None);
                    connection.take_place(&caller)?;
                    v1::LoginResponse {
                        message,
                        lifetime_ms: authenticator.lifetime_ms(&session).unsigned_abs(),
                        session_token: self.token.bind(session),
                    }
                }
            },
        ))
    }
}
