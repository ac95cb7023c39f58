//! The messages of a produce stream, as its client sent them.
//!
//! When the broker stops reading a stream, it slows the client down by flow control, which counts
//! bytes. HTTP/2 also counts the small frames that wait unread on a connection, and closes it with
//! all of its streams when there are some 20,000 (with the default windows). The stream would
//! hardly notice in time: while its client does not read the answers, the transport does not even
//! poll it. So once a stream has brought many small messages, a separate task reads its messages as
//! fast as they arrive. If too many of them wait, the stream ends with an error, and only that
//! stream.
//!
//! Not covered: a stream of large messages that switches to small ones after it is blocked.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use highwater_net::MessageCharges;
use highwater_net::budget::Charge;
use highwater_proto::task::spawn;
use highwater_proto::{ApiError, Reason, v1};
use prost::Message as _;
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio_stream::{Stream as _, StreamExt as _};
use tonic::{Status, Streaming};

/// HTTP/2 counts the frames that are smaller than this.
const SMALL_BYTES: usize = 256;
/// After this many small messages, a stream is expected to send more. Few enough that their
/// responses fit any client's window.
const MANY: u32 = 100;
/// Small messages that may wait to be read; as many are being stored already
/// (`produce.max_stream_batches`).
const MAX_WAITING: usize = 16_384;

/// A message with the memory that it takes.
pub(super) struct Arrived {
    pub(super) message: v1::ProduceStreamRequest,
    pub(super) charge: Option<Charge>,
}

/// See the module.
pub(super) enum Requests {
    /// They are read when the stream wants one.
    Direct {
        source: Box<Source>,
        /// How many small ones there were.
        small: u32,
    },
    /// A task takes them in.
    Relayed {
        waiting: mpsc::Receiver<Result<Arrived, Status>>,
        /// Set when too many requests were waiting. The remaining ones will not be read.
        is_refused: Arc<AtomicBool>,
    },
    /// There are no more.
    Over,
}

/// Where they come from.
pub(super) struct Source {
    messages: Streaming<v1::ProduceStreamRequest>,
    charges: MessageCharges,
}

impl Source {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Arrived, Status>>> {
        let message = ready!(Pin::new(&mut self.messages).poll_next(cx));
        Poll::Ready(message.map(|message| self.with_charge(message)))
    }

    fn with_charge(
        &self,
        message: Result<v1::ProduceStreamRequest, Status>,
    ) -> Result<Arrived, Status> {
        let message = message?;
        let charge = self.charges.take();
        Ok(Arrived { message, charge })
    }
}

impl Requests {
    pub(super) fn new(
        messages: Streaming<v1::ProduceStreamRequest>,
        charges: MessageCharges,
    ) -> Self {
        Self::Direct {
            source: Box::new(Source { messages, charges }),
            small: 0,
        }
    }

    pub(super) fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Arrived, Status>>> {
        let next = match self {
            Self::Direct { source, small } => {
                let next = ready!(source.poll_next(cx));
                if let Some(Ok(arrived)) = &next {
                    *small += u32::from(is_small(&arrived.message));
                }
                next
            }
            Self::Relayed {
                waiting,
                is_refused,
            } => {
                let next = ready!(waiting.poll_recv(cx));
                let refusal = || is_refused.swap(false, Ordering::AcqRel).then(too_many);
                return Poll::Ready(next.or_else(|| Some(Err(refusal()?.into_status()))));
            }
            Self::Over => return Poll::Ready(None),
        };
        if matches!(self, Self::Direct { small, .. } if *small >= MANY)
            && let Self::Direct { source, .. } = std::mem::replace(self, Self::Over)
        {
            let (relay, waiting) = mpsc::channel(MAX_WAITING);
            let is_refused = Arc::default();
            // It ends with the request, at the latest when the connection does.
            spawn(take_in(source, relay, Arc::clone(&is_refused)));
            *self = Self::Relayed {
                waiting,
                is_refused,
            };
        }
        Poll::Ready(next)
    }
}

/// Reads messages as they arrive, even once they are not needed any more: those that the client
/// sent before it learned that its stream is over count as well.
async fn take_in(
    mut source: Box<Source>,
    relay: mpsc::Sender<Result<Arrived, Status>>,
    is_refused: Arc<AtomicBool>,
) {
    let mut relay = Some(relay);
    while let Some(message) = source.messages.next().await {
        let arrived = source.with_charge(message);
        relay = match relay {
            Some(relay) => pass_on(relay, arrived, &is_refused).await,
            None => None,
        };
    }
}

/// Returns the relay if the stream can accept more messages.
async fn pass_on(
    relay: mpsc::Sender<Result<Arrived, Status>>,
    arrived: Result<Arrived, Status>,
    is_refused: &AtomicBool,
) -> Option<mpsc::Sender<Result<Arrived, Status>>> {
    let is_small = matches!(&arrived, Ok(arrived) if is_small(&arrived.message));
    if !is_small {
        // One by one, so that flow control slows the client down: these take memory.
        relay
            .reserve_many(MAX_WAITING)
            .await
            .ok()?
            .next()?
            .send(arrived);
        return Some(relay);
    }
    match relay.try_send(arrived) {
        Ok(()) => Some(relay),
        Err(TrySendError::Closed(_)) => None,
        Err(TrySendError::Full(_)) => {
            is_refused.store(true, Ordering::Release);
            None
        }
    }
}

fn is_small(message: &v1::ProduceStreamRequest) -> bool {
    // A message with more items is larger, and takes longer to measure.
    message.items.len() <= 2 && message.encoded_len() < SMALL_BYTES
}

fn too_many() -> ApiError {
    let problem = format!(
        "{MAX_WAITING} small messages of the stream wait, besides those that are being stored: put \
         several records into a message, or wait for responses before you send more"
    );
    ApiError::new(Reason::Throttled, problem)
}
