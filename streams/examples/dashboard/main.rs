//! Runs the app in app.rs and serves its results. docs/build/streams-examples.md walks through it.

mod app;
mod server;
#[path = "../support/mod.rs"]
mod support;

use highwater_client::Client;
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<(), highwater_streams::BoxError> {
    let run = support::main(app::app(), app::input());
    if std::env::args().len() > 1 {
        return run.await;
    }
    let client = Client::connect(&support::brokers()).await?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    println!("open http://{}", listener.local_addr()?);
    tokio::select! {
        ended = run => ended,
        failed = server::serve(&client, app::COUNTS, listener) => failed,
    }
}
