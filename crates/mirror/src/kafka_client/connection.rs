//! One connection to a Kafka broker, with one request at a time.

use std::fmt::Display;
use std::io;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::{Buf, Bytes};
use highwater_kafka::messages::{ApiVersion, ApiVersionsRequest};
use highwater_kafka::{ApiKey, ClientRequest, RequestHeader, frame_size};
use highwater_proto::boxed;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::KafkaTls;
use super::response::check;
use crate::{Error, Result};

/// How long a broker may work on a request.
pub(super) const BROKER_TIMEOUT_MS: i32 = 30_000;
/// The same, with time for the transfer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// For TCP, TLS and the first response together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Bounds a response's frame, and again its decoded form. Kafka's own limit for requests, and so
/// for batches, is 100 MiB.
const MAX_RESPONSE_BYTES: usize = 128 << 20;
const CLIENT_ID: &str = "highwater-mirror";
const CHECK_ADDRESS: &str = "check that a Kafka broker can be reached there, and try again";

trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

/// After an error or a cancelled request, a connection must not be used again.
pub(super) struct Connection {
    address: String,
    stream: Box<dyn Stream>,
    versions: Vec<ApiVersion>,
    correlation_id: i32,
}

impl Connection {
    #[boxed(?Send)]
    pub(super) async fn open(address: &str, tls: Option<&KafkaTls>) -> Result<Self> {
        let opened = timeout(CONNECT_TIMEOUT, Self::handshake(address, tls)).await;
        opened.map_err(|_| silence(address, CONNECT_TIMEOUT).remedy(CHECK_ADDRESS))?
    }

    async fn handshake(address: &str, tls: Option<&KafkaTls>) -> Result<Self> {
        let tcp = TcpStream::connect(address).await;
        let tcp = tcp.and_then(|tcp| tcp.set_nodelay(true).map(|()| tcp));
        let tcp = tcp.map_err(|error| failure(address, error).remedy(CHECK_ADDRESS))?;
        let stream: Box<dyn Stream> = match tls {
            Some(tls) => Box::new(tls.handshake(address, tcp).await.map_err(|error| {
                failure(address, format!("TLS failed: {error}")).remedy(
                    "check that the listener uses TLS, and its CA: --kafka-tls-ca. It may also \
                     need --kafka-tls-certificate",
                )
            })?),
            None => Box::new(tcp),
        };
        let mut connection = Self {
            address: address.to_owned(),
            stream,
            versions: Vec::new(),
            correlation_id: 0,
        };
        let remedy = match tls {
            Some(_) => "if the listener requires a client certificate, add --kafka-tls-certificate",
            None => "check that this is a Kafka listener; if it uses TLS, add --kafka-tls",
        };
        let response = connection.send(0, &ApiVersionsRequest::default()).await;
        let response = response.map_err(|error| error.remedy(remedy))?;
        check(response.error_code, None)?;
        connection.versions = response.api_keys;
        Ok(connection)
    }

    /// Sends a request in the highest of `versions` that the broker supports.
    pub(super) async fn ask<R: ClientRequest>(
        &mut self,
        versions: RangeInclusive<i16>,
        request: &R,
    ) -> Result<R::Response> {
        self.send(self.version(R::API, versions)?, request).await
    }

    /// The highest of `versions` that the broker supports.
    pub(super) fn version(&self, api: ApiKey, mut versions: RangeInclusive<i16>) -> Result<i16> {
        let offer = self.versions.iter().find(|one| one.api_key == api as i16);
        let offer = offer.map(|offer| offer.min_version..=offer.max_version);
        let common = offer.and_then(|offer| versions.rfind(|version| offer.contains(version)));
        common.ok_or_else(|| {
            let (address, api) = (&self.address, api.name());
            Error::permanent(format!("Kafka at {address} has no usable version of {api}"))
                .remedy("name a broker, not a controller, of Kafka 2.4 or later")
        })
    }

    pub(super) async fn send<R: ClientRequest>(
        &mut self,
        version: i16,
        request: &R,
    ) -> Result<R::Response> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader {
            api: R::API,
            version,
            correlation_id: self.correlation_id,
            client_id: Some(CLIENT_ID.into()),
        };
        let frame = header
            .encode_request(request)
            .map_err(|error| Error::permanent(format!("cannot encode a request: {error}")))?;
        let frame = self.round_trip(frame).await?;
        match header.decode_response_within(frame, MAX_RESPONSE_BYTES) {
            Ok((id, response)) if id == header.correlation_id => Ok(response),
            Ok(_) => Err(failure(&self.address, "it responded to another request")),
            Err(error) => Err(failure(
                &self.address,
                format!("malformed response: {error}"),
            )),
        }
    }

    async fn round_trip(&mut self, frame: Bytes) -> Result<Bytes> {
        let answered = timeout(REQUEST_TIMEOUT, exchange(&mut *self.stream, frame)).await;
        let answered = answered.map_err(|_| silence(&self.address, REQUEST_TIMEOUT))?;
        answered.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => failure(&self.address, "it closed the connection"),
            _ => failure(&self.address, error),
        })
    }
}

async fn exchange(mut stream: &mut dyn Stream, request: Bytes) -> io::Result<Bytes> {
    let size = i32::try_from(request.len()).map_err(io::Error::other)?;
    let mut prefix = size.to_be_bytes();
    let mut frame = Buf::chain(&prefix[..], request);
    AsyncWriteExt::write_all_buf(&mut stream, &mut frame).await?;
    stream.flush().await?;

    stream.read_exact(&mut prefix).await?;
    let size = frame_size(prefix, MAX_RESPONSE_BYTES)
        .map_err(|error| io::Error::other(format!("not a Kafka response: {error}")))?;
    // Memory is taken as bytes arrive, not as the peer announces them.
    let mut response = Vec::new();
    if stream.take(size as u64).read_to_end(&mut response).await? < size {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(response.into())
}

fn failure(address: &str, why: impl Display) -> Error {
    Error::transient(format!("Kafka at {address}: {why}"))
}

fn silence(address: &str, waited: Duration) -> Error {
    failure(
        address,
        format!("no response within {} s", waited.as_secs()),
    )
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn broken_responses_are_errors() {
        let cases: [(&[u8], &str); 5] = [
            (b"HTTP/1.1 400 Bad Request", "not a Kafka response"),
            (b"\xff\xff\xff\xff", "not a Kafka response"),
            (b"\x07\0\0\0cut", "closed the connection"),
            (b"\0\0\0\x0a\0\0\0\x01\0\0\x7f\xff\xff\xff", "malformed"),
            (b"\0\0\0\x0a\0\0\0\x09\0\0\0\0\0\0", "another request"),
        ];
        for (response, expected) in cases {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap().to_string();
            let serve = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                stream.write_all(response).await.unwrap();
                stream.shutdown().await.unwrap();
                stream
            };
            let (opened, _stream) = tokio::join!(Connection::open(&address, None), serve);
            let error = opened.err().unwrap();
            assert!(error.message.contains(expected), "{error}");
        }
    }
}
