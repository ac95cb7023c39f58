//! The port for metrics and health.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use super::Instance;
use crate::error::{Error, Result};

const MAX_CONNECTIONS: usize = 64;
/// A connection serves one request, and is closed after this time at the latest.
const CONNECTION_TIME: Duration = Duration::from_secs(5);
const MAX_HEADER_BYTES: usize = 16 << 10;

/// It serves until it is dropped.
pub(super) struct Server {
    pub(super) address: SocketAddr,
    _serving: AbortOnDropHandle<()>,
}

impl Server {
    pub(super) async fn start(instance: &Arc<Instance>, address: &str) -> Result<Self> {
        let failed = |error| {
            Error::Invalid(format!(
                "it cannot listen at {address:?}: {error}. Give `App::http` a free HOST:PORT"
            ))
        };
        let listener = TcpListener::bind(address).await.map_err(failed)?;
        Ok(Self {
            address: listener.local_addr().map_err(failed)?,
            _serving: AbortOnDropHandle::new(tokio::spawn(accept(listener, Arc::clone(instance)))),
        })
    }
}

async fn accept(listener: TcpListener, instance: Arc<Instance>) {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        if connections.len() == MAX_CONNECTIONS {
            connections.join_next().await;
        }
        match listener.accept().await {
            Ok((socket, _)) => drop(connections.spawn(serve(socket, Arc::clone(&instance)))),
            // The process is out of files, and another attempt at once would fail too.
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

async fn serve(socket: TcpStream, instance: Arc<Instance>) {
    let service = service_fn(|request: Request<Incoming>| {
        let (status, text) = page(request.uri().path(), &instance);
        let mut response = Response::new(text);
        *response.status_mut() = status;
        let kind = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
        response.headers_mut().insert(CONTENT_TYPE, kind);
        std::future::ready(Ok::<_, Infallible>(response))
    });
    let connection = http1::Builder::new()
        .keep_alive(false)
        .max_buf_size(MAX_HEADER_BYTES)
        .serve_connection(TokioIo::new(socket), service);
    drop(tokio::time::timeout(CONNECTION_TIME, connection).await);
}

fn page(path: &str, instance: &Instance) -> (StatusCode, String) {
    match path {
        "/metrics" => (StatusCode::OK, instance.status().prometheus()),
        "/livez" => (StatusCode::OK, "live\n".to_owned()),
        "/readyz" => match obstacle(instance) {
            None => (StatusCode::OK, "ready\n".to_owned()),
            Some(why) => (
                StatusCode::SERVICE_UNAVAILABLE,
                format!("not ready: {why}\n"),
            ),
        },
        _ => (
            StatusCode::NOT_FOUND,
            "the pages are /metrics, /livez and /readyz\n".to_owned(),
        ),
    }
}

/// Why the copy is not processing its tasks.
fn obstacle(instance: &Instance) -> Option<String> {
    if !instance.client.health().is_ok() {
        return Some("it waits for the brokers".to_owned());
    }
    let board = instance.board();
    if board.takeover.is_some() {
        return board.activity();
    }
    let mut tasks = board.tasks.values();
    let is_restoring = tasks.any(|task| task.status.restore_records_left.is_some());
    let long_call = board.long_calls.values().next().cloned();
    long_call.or(is_restoring.then(|| "it restores state".to_owned()))
}
