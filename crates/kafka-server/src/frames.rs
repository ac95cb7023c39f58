//! Frames on a socket: requests are charged to the memory budget before they are read, responses
//! are written as slices.

use std::io::{self, IoSlice};
use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use highwater_config::RequestsConfig;
use highwater_kafka::{ApiKey, DecodeError, EncodeError, RequestHeader, frame_size};
use highwater_net::budget::{Budget, Charge};
use highwater_proto::ApiError;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

/// Memory that a frame gets before it has arrived: enough for a Java producer's default batch.
const FIRST_BYTES: usize = 20 << 10;
/// The memory of a frame grows by this factor when it is full. So a size alone reserves little.
/// Two steps reach 100 MiB: large frames that needed a third could block each other.
const GROWTH: usize = 72;
/// Smaller responses are not charged: a full budget must not stop heartbeats and acknowledgements.
const FREE_RESPONSE_BYTES: usize = 16 << 10;

/// Why the broker closes a connection. The protocol has no way to tell the client.
#[derive(Debug, thiserror::Error)]
pub(super) enum Disconnect {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the request is malformed: {0}")]
    Malformed(#[from] DecodeError),
    #[error("{source}: send smaller requests, or raise {limit}")]
    TooLarge {
        source: DecodeError,
        limit: &'static str,
    },
    #[error("the client speaks {0}: check its port and its security protocol")]
    OtherProtocol(&'static str),
    #[error("the broker does not serve the API with key {0}")]
    NotServed(i16),
    #[error("the client's version cannot carry the response: {0}")]
    Unanswerable(#[from] EncodeError),
    #[error("the broker has reached requests.memory_bytes; the client may connect again")]
    NoMemory,
    #[error("the client stopped in the middle of a frame for server.stall_timeout_ms")]
    Stalled,
    #[error("the request took longer than requests.timeout_ms; it may have been carried out")]
    TimedOut,
    #[error("this broker may be cut off from the others, so the client should ask one of them")]
    CutOff,
    #[error("{0}")]
    Quota(String),
    #[error("the client is not logged in: {}", .0.message)]
    Login(ApiError),
    #[error("a login must begin with SaslHandshake and continue with SaslAuthenticate only")]
    SaslOrder,
    #[error("a request that needs no login may have 32 KiB at most")]
    LargeLogin,
    #[error("a batch with acks=0 was refused: {0}")]
    Unacknowledged(String),
}

/// The first bytes of a request, which say how large it may be.
#[derive(Clone, Copy, Debug)]
pub(super) struct Head {
    /// Bytes of the frame, the API key among them.
    pub(super) size: usize,
    pub(super) api: ApiKey,
}

impl Head {
    pub(super) async fn read(
        socket: &mut (impl AsyncRead + Unpin),
        limits: &RequestsConfig,
    ) -> Result<Self, Disconnect> {
        let prefix = socket.read_u32().await?.to_be_bytes();
        let within = |most: u32, limit| {
            frame_size(prefix, most as usize).map_err(|source| match &prefix {
                [0x16, 0x03, ..] => Disconnect::OtherProtocol("TLS"),
                b"PRI " => Disconnect::OtherProtocol("gRPC"),
                b"GET " | b"POST" => Disconnect::OtherProtocol("HTTP"),
                _ => Disconnect::TooLarge { source, limit },
            })
        };
        let of_produce = within(
            limits.max_kafka_produce_bytes(),
            "requests.max_produce_bytes above that",
        );
        let of_others = within(limits.max_control_bytes, "requests.max_control_bytes");
        // Refuse a size that no API allows without waiting for the key.
        let (of_produce, of_others) = match (of_produce, of_others) {
            (Err(error), Err(_)) => return Err(error),
            (Ok(0..2), _) => return Err(Disconnect::OtherProtocol("an unknown protocol")),
            sizes => sizes,
        };
        let key = socket.read_i16().await?;
        let api = ApiKey::new(key).ok_or(Disconnect::NotServed(key))?;
        let size = if api == ApiKey::Produce {
            of_produce?
        } else {
            of_others?
        };
        Ok(Self { size, api })
    }

    /// Reads the rest of the frame, and returns all of it.
    pub(super) async fn read_frame(
        self,
        socket: &mut (impl AsyncRead + Unpin),
        budget: &Budget,
        limits: &RequestsConfig,
    ) -> Result<(Bytes, Charge), Disconnect> {
        let mut paid = self.size.min(FIRST_BYTES);
        let mut memory = charge(budget, limits, paid).await?;
        let mut frame = Vec::with_capacity(paid);
        frame.put_i16(self.api as i16);
        while frame.len() < self.size {
            if frame.len() == paid {
                let more = self.size.min(paid.saturating_mul(GROWTH)) - paid;
                memory.merge(match more > limits.max_produce_bytes as usize {
                    true => await_memory(limits, budget.charge_last(more as u64)).await?,
                    false => charge(budget, limits, more).await?,
                });
                frame.reserve_exact(more);
                paid += more;
            }
            let room = paid - frame.len();
            if socket.read_buf(&mut (&mut frame).limit(room)).await? == 0 {
                return Err(Disconnect::Io(io::ErrorKind::UnexpectedEof.into()));
            }
        }
        Ok((frame.into(), memory))
    }
}

/// Waits for memory. The socket is not read meanwhile, which slows the client down.
pub(super) async fn charge(
    budget: &Budget,
    limits: &RequestsConfig,
    bytes: usize,
) -> Result<Charge, Disconnect> {
    let charged = await_memory(limits, budget.clone().charge(bytes as u64)).await?;
    charged.ok_or(Disconnect::NoMemory)
}

async fn await_memory<T>(
    limits: &RequestsConfig,
    charging: impl Future<Output = T>,
) -> Result<T, Disconnect> {
    let patience = Duration::from_millis(limits.memory_wait_ms.into());
    timeout(patience, charging)
        .await
        .map_err(|_| Disconnect::NoMemory)
}

/// An encoded response. The default sends nothing, for `acks=0`.
#[derive(Debug, Default)]
pub(super) struct Response {
    slices: Vec<Bytes>,
    /// Held until it is written.
    _memory: Option<Charge>,
}

impl Response {
    /// Encodes a response and charges it to the memory budget.
    pub(super) fn of(
        header: &RequestHeader,
        response: &impl highwater_kafka::Response,
        budget: &Budget,
    ) -> Result<Self, Disconnect> {
        let slices = header.response(response)?;
        let memory = match slices.iter().map(Bytes::len).sum() {
            0..=FREE_RESPONSE_BYTES => None,
            bytes => Some(
                budget
                    .try_charge(bytes as u64)
                    .ok_or(Disconnect::NoMemory)?,
            ),
        };
        Ok(Self::paid(slices, memory))
    }

    /// A response whose memory is already charged.
    pub(super) fn paid(slices: Vec<Bytes>, memory: Option<Charge>) -> Self {
        Self {
            slices,
            _memory: memory,
        }
    }
}

/// Writes responses in as few system calls as possible.
pub(super) async fn write(
    socket: &mut (impl AsyncWrite + Unpin),
    responses: &[Response],
    patience: Duration,
) -> Result<(), Disconnect> {
    let mut slices = Vec::new();
    for response in responses {
        slices.extend(response.slices.iter().map(|slice| IoSlice::new(slice)));
    }
    let mut rest = &mut slices[..];
    while !rest.is_empty() {
        match unless_stalled(patience, socket.write_vectored(rest)).await? {
            0 => return Err(Disconnect::Io(io::ErrorKind::WriteZero.into())),
            written => IoSlice::advance_slices(&mut rest, written),
        }
    }
    unless_stalled(patience, socket.flush()).await
}

/// Waits for a client no longer than `patience`.
pub(super) async fn unless_stalled<T, E: Into<Disconnect>>(
    patience: Duration,
    transfer: impl Future<Output = Result<T, E>>,
) -> Result<T, Disconnect> {
    let outcome = timeout(patience, transfer).await;
    outcome
        .map_err(|_| Disconnect::Stalled)?
        .map_err(Into::into)
}
