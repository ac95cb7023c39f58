//! The start of a connection: the TLS handshake, if TLS is on, and the first bytes of the protocol.
//! A plaintext client of a TLS listener gets an error that it can read.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use highwater_proto::{BrokerId, TLS_ONLY};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tracing::{debug, info};

use crate::tls::{Acceptor, Refusal, Side, brokers_named, noting_certificate};

/// The first byte of a connection with TLS: a record of the type handshake.
const TLS_HANDSHAKE: u8 = 0x16;
/// Bytes read from a refused client, so that it has time to read the answer.
const LAST_BYTES: u64 = 4096;
/// What an HTTP/2 client begins with (RFC 9113, section 3.4).
const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Length, kind, flags and stream of an HTTP/2 frame, in bytes (RFC 9113, section 4.1).
const FRAME_HEADER_BYTES: usize = 9;
/// The kind of the frame that a request begins with.
const HEADERS: u8 = 1;
/// The frame that an HTTP/2 server begins with.
const EMPTY_SETTINGS: [u8; FRAME_HEADER_BYTES] = [0, 0, 0, 4, 0, 0, 0, 0, 0];

/// Whether a client begins with TLS; `None` if it sends nothing in time.
pub(super) async fn begins_with_tls(stream: &TcpStream, patience: Duration) -> Option<bool> {
    let mut first = [0];
    tokio::time::timeout(patience, stream.peek(&mut first))
        .await
        .ok()?
        .ok()?;
    Some(first == [TLS_HANDSHAKE])
}

/// Completes the handshake; `None` where it fails or takes too long.
pub(super) async fn shake_hands(
    acceptor: &Acceptor,
    stream: TcpStream,
    client: SocketAddr,
    listener: &str,
) -> Option<TlsStream<TcpStream>> {
    let patience = acceptor.handshake_timeout();
    let record = |refusal: &Refusal| acceptor.tls().record(refusal, listener, client.ip());
    let problem = match tokio::time::timeout(patience, accept(acceptor, stream, record)).await {
        Ok(Ok(stream)) => return Some(stream),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "it takes too long (server.tls.handshake_timeout_ms)".to_owned(),
    };
    match acceptor.tls().count_failure(&problem) {
        Some(count) => info!(%client, problem, count, "a TLS handshake failed"),
        None => debug!(%client, problem, "a TLS handshake failed again"),
    }
    None
}

/// Reads a client's first bytes: the whole HTTP/2 preface, or some bytes of another protocol.
/// `None` if they do not arrive in time.
pub(super) async fn first_words(
    stream: &mut (impl AsyncRead + Unpin),
    client: SocketAddr,
    patience: Duration,
) -> Option<Bytes> {
    let problem = match tokio::time::timeout(patience, read_first_words(stream)).await {
        Ok(Ok(words)) => return Some(words),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "it takes too long (server.tls.handshake_timeout_ms)".to_owned(),
    };
    debug!(%client, problem, "a connection ended before the client sent any data");
    None
}

async fn read_first_words(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Bytes> {
    let mut words = BytesMut::with_capacity(PREFACE.len());
    while words.len() < PREFACE.len() && PREFACE.starts_with(&words) {
        let left = PREFACE.len() - words.len();
        if stream.read_buf(&mut (&mut words).limit(left)).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(words.freeze())
}

/// `record` gets a refusal at once: a client that does not close must not keep it from the audit
/// log.
async fn accept(
    acceptor: &Acceptor,
    mut stream: TcpStream,
    record: impl Fn(&Refusal),
) -> io::Result<TlsStream<TcpStream>> {
    let mut first = [0];
    if stream.peek(&mut first).await? == 1 && first[0] != TLS_HANDSHAKE {
        send_away(&mut stream, acceptor.side()).await?;
        let problem = "the client does not begin with TLS";
        return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
    }
    let accepting = TlsAcceptor::from(acceptor.config()).accept(stream);
    let (accepted, shown) = noting_certificate(accepting.into_fallible()).await;
    let explain = |error: io::Error| match Refusal::of(&error, shown.as_ref()) {
        Some(refusal) => {
            record(&refusal);
            io::Error::new(error.kind(), refusal.to_string())
        }
        None => error,
    };
    let stream = match accepted {
        Ok(stream) => stream,
        Err((error, mut stream)) => {
            let error = explain(error);
            // The TLS alert was sent. A failure to close cleanly does not change the error.
            drop(take_leave(&mut stream).await);
            return Err(error);
        }
    };
    // The authority of the brokers may have given certificates to others, too.
    if acceptor.side() == Side::Peers && brokers_shown(&stream).is_none_or(|shown| shown.is_empty())
    {
        let problem = "the certificate names no broker";
        return Err(explain(io::Error::new(
            io::ErrorKind::PermissionDenied,
            problem,
        )));
    }
    Ok(stream)
}

/// The brokers that the certificate on the other end speaks for; `None` where it shows none.
fn brokers_shown(stream: &TlsStream<TcpStream>) -> Option<Arc<[BrokerId]>> {
    let certificates = stream.get_ref().1.peer_certificates()?;
    certificates.first().map(|leaf| brokers_named(leaf).into())
}

/// Tells a plaintext client, in its own protocol, that TLS is required.
async fn send_away(stream: &mut TcpStream, side: Side) -> io::Result<()> {
    match side {
        Side::Clients | Side::Peers => {
            stream.write_all(&EMPTY_SETTINGS).await?;
            await_request(stream).await?;
            stream.write_all(&goaway()).await?;
        }
        // The protocol has no such error message.
        Side::Kafka => {}
        Side::Probes | Side::Web => {
            let answer = format!(
                "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\ncontent-length: {}\r\n\
                 connection: close\r\n\r\n{TLS_ONLY}\n",
                TLS_ONLY.len() + 1
            );
            stream.write_all(answer.as_bytes()).await?;
        }
    }
    take_leave(stream).await
}

/// Closes a connection without losing the data sent to the client. Closing with unread bytes would
/// discard that data.
async fn take_leave(stream: &mut TcpStream) -> io::Result<()> {
    stream.shutdown().await?;
    tokio::io::copy(&mut stream.take(LAST_BYTES), &mut tokio::io::sink()).await?;
    Ok(())
}

/// Reads up to the client's first request. A client that is turned away before it has sent one
/// learns only that the connection was closed, not why.
async fn await_request(stream: &mut TcpStream) -> io::Result<()> {
    let mut words = BufReader::new(stream.take(LAST_BYTES));
    words.read_exact(&mut [0; PREFACE.len()]).await?;
    loop {
        let mut header = [0; FRAME_HEADER_BYTES];
        words.read_exact(&mut header).await?;
        let [a, b, c, kind, ..] = header;
        if kind == HEADERS {
            return Ok(());
        }
        let length = u64::from(u32::from_be_bytes([0, a, b, c]));
        tokio::io::copy(&mut (&mut words).take(length), &mut tokio::io::sink()).await?;
    }
}

/// A GOAWAY frame that says TLS is required.
fn goaway() -> Vec<u8> {
    const GOAWAY: [u8; 6] = [7, 0, 0, 0, 0, 0];
    const LAST_STREAM: [u8; 4] = [0; 4];
    const INADEQUATE_SECURITY: [u8; 4] = [0, 0, 0, 0xc];
    let length = u8::try_from(8 + TLS_ONLY.len()).expect("a short sentence");
    [
        &[0, 0, length][..],
        &GOAWAY,
        &LAST_STREAM,
        &INADEQUATE_SECURITY,
        TLS_ONLY.as_bytes(),
    ]
    .concat()
}
