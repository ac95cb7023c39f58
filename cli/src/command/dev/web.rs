//! The ports of `highwater dev` for the console and the HTTP API.

use std::net::{SocketAddr, TcpListener};

use clap::Args;
use highwater_broker::{Broker, BrokerBuilder};
use highwater_commands::failure::Failure;

use super::{CANNOT_START, DEFAULT_LISTEN, resolve};

const DEFAULT_PORT: u16 = 8081;

#[derive(Debug, Args)]
#[group(skip)]
pub(super) struct Options {
    /// Address of the web console and the HTTP API [default: 127.0.0.1:8081; a free port with
    /// --listen or if 8081 is in use]
    #[arg(long, value_name = "HOST:PORT")]
    web_listen: Option<String>,

    /// Do not serve the web console and the HTTP API
    #[arg(long, conflicts_with = "web_listen")]
    no_web: bool,
}

impl Options {
    /// Gives the first broker the port. `listen` is its address for gRPC.
    pub(super) async fn open(
        &self,
        listen: SocketAddr,
        first: BrokerBuilder,
    ) -> Result<BrokerBuilder, Failure> {
        let socket = match &self.web_listen {
            _ if self.no_web => return Ok(first),
            Some(address) => TcpListener::bind(resolve(address).await?).map_err(|error| {
                let why = format!("cannot listen for the console at {address}: {error}");
                Failure::new(CANNOT_START, why)
                    .remedy("take any free port: --web-listen 127.0.0.1:0")
            })?,
            None => {
                let is_default = listen.to_string() == DEFAULT_LISTEN;
                match is_default.then(|| TcpListener::bind((listen.ip(), DEFAULT_PORT))) {
                    Some(Ok(socket)) => socket,
                    _ => return Ok(first.web_address(SocketAddr::new(listen.ip(), 0))),
                }
            }
        };
        Ok(first.web_listener(socket))
    }
}

/// The line that tells users where the console is; empty if there is none.
pub(super) fn console(brokers: &[Broker]) -> String {
    let address = brokers.first().and_then(Broker::web_address);
    address.map_or_else(String::new, |at| {
        format!("console and HTTP API: http://{at}\n")
    })
}
