//! The HTTP API, the schema registry's REST API, and the console.
//!
//! A request passes `guard`, which keeps foreign pages out, and `sessions`, which finds its login.
//! `clients` gives it a client of the cluster with that login, and `routes` says what to do with
//! it: run a command of `highwater`, or work on `records`. The paths of `registry` go the same way.
//! The console is in `ui/`, and uses only these two APIs.
//!
//! All of it runs on one thread of its own, so that no search takes more than a core from the
//! broker's other clients.

mod answer;
mod api;
mod assets;
mod body;
mod clients;
mod commands;
mod error;
mod guard;
mod memory;
mod own_broker;
mod parameters;
mod readers;
mod records;
mod registry;
mod routes;
mod server;
mod sessions;
mod shares;
mod stall;
mod turns;

use std::sync::Arc;

use futures::future::BoxFuture;
use highwater_cluster::{ControllerClient, Relay};
use highwater_config::Config;
use highwater_net::Listener;
use highwater_net::access::Authorizer;
use highwater_net::budget::Budget;
use highwater_net::login::Authenticator;
use tokio::sync::oneshot;
use tokio::task::LocalSet;
use tokio_util::sync::CancellationToken;
use tracing::error;

/// What the listener needs of its broker.
pub struct Sources {
    /// The broker's configuration.
    pub config: Arc<Config>,
    /// Checks credentials.
    pub authenticator: Arc<Authenticator>,
    /// Knows who is an administrator.
    pub authorizer: Arc<Authorizer>,
    /// Has the newest passwords.
    pub controller: ControllerClient,
    /// Pays for requests and answers.
    pub budget: Budget,
    /// Connects to the brokers in a client's name.
    pub relay: Relay,
    /// Cancelled when the broker stops.
    pub stop: CancellationToken,
}

/// Serves until the broker stops, and then finishes the requests in flight. Dropping the future
/// cuts them off.
pub fn serve(listener: Listener, sources: Sources) -> BoxFuture<'static, ()> {
    let (mut running, ended) = oneshot::channel::<()>();
    let work = move || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        match runtime.enable_all().build() {
            Ok(runtime) => LocalSet::new().block_on(&runtime, async {
                tokio::select! {
                    () = server::accept(listener, sources) => {}
                    () = running.closed() => {}
                }
            }),
            Err(error) => error!(%error, "the web listener cannot start"),
        }
    };
    if let Err(error) = std::thread::Builder::new().name("web".into()).spawn(work) {
        error!(%error, "the web listener cannot start");
    }
    Box::pin(async { drop(ended.await) })
}
