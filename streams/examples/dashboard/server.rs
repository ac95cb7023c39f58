//! Serves the page, and the newest counts for it. It is an ordinary consumer of the app's output.

use std::collections::BTreeMap;

use highwater_client::{Client, NewTopic, StartOffset};
use highwater_streams::{BoxError, Time, Windowed};
use hyper::header::CONTENT_TYPE;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

const SHOWN_WINDOWS: usize = 12;

/// By the window's start, then by page.
type Counts = BTreeMap<Time, BTreeMap<String, Windowed<u64>>>;

/// Runs until something fails.
pub(crate) async fn serve(
    client: &Client,
    topic: &str,
    listener: TcpListener,
) -> Result<(), BoxError> {
    client.admin().ensure_topic(NewTopic::new(topic)).await?;
    let mut consumer = client
        .consumer()
        .topic(topic, StartOffset::Earliest)
        .build()
        .await?;
    let counts = watch::Sender::new(Counts::new());
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                tokio::spawn(answer(accepted?.0, counts.subscribe()));
            }
            record = consumer.recv() => {
                let record = record?;
                let page = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
                let window: Windowed<u64> = record.json()?;
                counts.send_modify(|counts| {
                    counts.entry(window.start).or_default().insert(page.into(), window);
                    if counts.len() > SHOWN_WINDOWS {
                        counts.pop_first();
                    }
                });
            }
        }
    }
}

async fn answer(connection: TcpStream, counts: watch::Receiver<Counts>) -> hyper::Result<()> {
    let respond = |path: &str| {
        let (kind, body) = match path {
            "/counts" => (
                "application/json",
                serde_json::json!(*counts.borrow()).to_string(),
            ),
            _ => ("text/html", include_str!("page.html").to_owned()),
        };
        Response::builder().header(CONTENT_TYPE, kind).body(body)
    };
    let service =
        service_fn(|request: Request<_>| std::future::ready(respond(request.uri().path())));
    http1::Builder::new()
        .serve_connection(TokioIo::new(connection), service)
        .await
}
