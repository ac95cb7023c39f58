//! A broker with logins, and ways to look at it.

use std::fmt::Debug;
use std::path::Path;

use highwater_auth::scram::{Hash, Verifier};
use highwater_broker::{Broker, BrokerBuilder};
use highwater_client::{ApiError, Client, Credentials, Error, Reason};
use highwater_kit::eventually;
use highwater_proto::v1::access_service_client::AccessServiceClient;
use highwater_proto::v1::alter_user_request::{Action, Create};
use highwater_proto::v1::auth_service_client::AuthServiceClient;
use highwater_proto::v1::cluster_service_client::ClusterServiceClient;
use highwater_proto::v1::{self, WatchMetadataResponse};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Streaming};

pub(crate) const HOUR_MS: u32 = 3_600_000;

/// `ada` may do everything, however she logs in.
pub(crate) fn with_methods(builder: BrokerBuilder, methods: &str) -> BrokerBuilder {
    builder.http_address("127.0.0.1:0").configure(|config| {
        config.auth.methods = methods.to_owned();
        config.auth.super_users = "User:ada".to_owned();
        config.auth.login_timeout_ms = 600_000;
        config.server.tls.handshake_timeout_ms = 600_000;
    })
}

pub(crate) fn builder(methods: &str) -> BrokerBuilder {
    with_methods(Broker::builder().in_memory(), methods)
}

pub(crate) async fn log_in(broker: &Broker, credentials: Credentials) -> Result<Client, Error> {
    Client::builder()
        .credentials(credentials)
        .connect(broker.address())
        .await
}

/// The message of a refused login.
#[track_caller]
pub(crate) fn refusal(outcome: Result<impl Debug, impl Into<Error>>) -> String {
    let error = outcome.map_err(Into::into).unwrap_err();
    assert_eq!(error.reason(), Reason::AuthenticationFailed, "{error}");
    error.to_string()
}

pub(crate) fn verifiers(password: &str) -> Vec<v1::PasswordVerifier> {
    let derive = |hash| Verifier::from_password(hash, &password.into(), b"salt", 4096);
    Vec::from(Hash::ALL.map(derive).map(|verifier| v1::PasswordVerifier {
        mechanism: verifier.mechanism as i32,
        salt: verifier.salt.into(),
        iterations: verifier.iterations,
        stored_key: verifier.stored_key.into(),
        server_key: verifier.server_key.into(),
        valid_until_ms: None,
    }))
}

pub(crate) async fn create_ada(broker: &Broker, password: &str) {
    let verifiers = verifiers(password);
    alter_ada(
        broker,
        Action::Create(Create {
            verifiers,
            ..Default::default()
        }),
    )
    .await;
}

pub(crate) async fn alter_ada(broker: &Broker, action: Action) {
    let local = endpoint(broker).connect_with_connector_lazy(broker.connector());
    let request = v1::AlterUserRequest {
        name: "ada".to_owned(),
        action: Some(action),
    };
    AccessServiceClient::new(local)
        .alter_user(request)
        .await
        .unwrap();
}

pub(crate) fn endpoint(broker: &Broker) -> Endpoint {
    Endpoint::from_shared(format!("http://{}", broker.address())).unwrap()
}

/// A gRPC client that sends one `authorization` header with each call.
pub(crate) struct WithHeader(pub(crate) Channel, pub(crate) String);

impl WithHeader {
    pub(crate) fn new(broker: &Broker, header: impl Into<String>) -> Self {
        Self(endpoint(broker).connect_lazy(), header.into())
    }

    pub(crate) async fn principal(&self) -> Result<String, ApiError> {
        let answer = AuthServiceClient::new(self.0.clone())
            .who_am_i(self.request())
            .await?;
        Ok(answer.into_inner().principal)
    }

    /// Opens a stream that does not end by itself.
    pub(crate) async fn watch(&self) -> Streaming<WatchMetadataResponse> {
        let opened = ClusterServiceClient::new(self.0.clone())
            .watch_metadata(self.request())
            .await;
        opened.unwrap().into_inner()
    }

    pub(crate) fn request<T: Default>(&self) -> Request<T> {
        let mut request = Request::new(T::default());
        request
            .metadata_mut()
            .insert("authorization", self.1.parse().unwrap());
        request
    }
}

/// Waits for the error that ends a stream.
pub(crate) async fn end_of<T>(mut stream: Streaming<T>) -> ApiError {
    eventually(async || stream.message().await.err())
        .await
        .into()
}

/// The whole HTTP response.
pub(crate) async fn get(broker: &Broker, path: &str, token: &str) -> String {
    let mut socket = TcpStream::connect(broker.addresses().http.unwrap())
        .await
        .unwrap();
    let request = format!("GET {path} HTTP/1.0\r\nauthorization: Bearer {token}\r\n\r\n");
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).await.unwrap();
    response
}

pub(crate) async fn wait_for_text(broker: &Broker, path: &str, text: &str) {
    println!("waiting for {text:?} at {path}");
    eventually(async || get(broker, path, "").await.contains(text).then_some(())).await;
}

/// Waits for a failed login in the audit log that has the fields of `expected`, and returns it.
pub(crate) async fn failed_login(audit: &Path, expected: Value) -> Value {
    println!("waiting for {expected} in the audit log");
    let fields = expected.as_object().unwrap();
    eventually(async || {
        let text = std::fs::read_to_string(audit).unwrap();
        let mut lines = text.lines().filter_map(|line| line.parse::<Value>().ok());
        lines.find(|line| {
            line["event"] == "login_failed" && fields.iter().all(|(key, value)| line[key] == *value)
        })
    })
    .await
}
