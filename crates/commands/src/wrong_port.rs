//! Recognises the other ports of a broker, which are easily taken for the one for clients.

use std::io;

use highwater_client::{Error, Reason};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::context::PATIENCE;
use crate::explain::is_silence;
use crate::failure::Failure;

/// More than the whole answer to `/livez`.
const ANSWER_BYTES_MAX: u64 = 1024;

/// The failure to do `what` if `error` came from connecting to another port of a broker.
pub(crate) async fn explain(what: &str, address: &str, error: &Error) -> Option<Failure> {
    // An address that stayed silent is not waited for a second time.
    let was_silent = is_silence(error);
    let port = match error {
        Error::Api(api) if api.is_foreign() && api.reason == Reason::Unsupported => {
            "speaks gRPC but serves no clients, like a broker's port for other brokers"
        }
        _ if !was_silent && timeout(PATIENCE, is_probe_port(address)).await.ok()?.ok()? => {
            "is a broker's port for probes and metrics"
        }
        _ => return None,
    };
    let failure = Failure::new(what, format!("{address} {port}"));
    Some(failure.remedy("use the port in the broker's line `ready HOST:PORT`, by default 7410"))
}

async fn is_probe_port(address: &str) -> io::Result<bool> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(b"GET /livez HTTP/1.0\r\n\r\n").await?;
    let mut answer = Vec::new();
    stream
        .take(ANSWER_BYTES_MAX)
        .read_to_end(&mut answer)
        .await?;
    Ok(answer.ends_with(b"\r\n\r\nlive\n"))
}
