//! The connection to one broker, on which this one sends.
//!
//! It reconnects with increasing backoff, or immediately when the peer is heard from. A peer whose
//! process is down is dialled several times a second: if it returns without its disk, it then
//! learns of this cluster before it founds another one.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use highwater_consensus::{Leadership, PeerMessage};
use highwater_proto::internal::v1::peer_service_client::PeerServiceClient;
use highwater_proto::internal::v1::{self, ControlRequest, DataRequest, Hello};
use highwater_proto::{ApiError, BrokerId};
use prometheus::IntCounter;
use rand::RngExt as _;
use tokio_stream::Stream;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};
use tracing::{debug, info, warn};

use super::endpoint::Way;
use super::outbox::{Lane, Outbox};
use super::pieces::Pieces;
use super::routes::Address;
use super::shared::Shared;
use super::wire;

/// The first and the longest wait before connecting again.
const FIRST_WAIT: Duration = Duration::from_millis(50);
const LONGEST_WAIT: Duration = Duration::from_secs(1);
/// Maximum backoff for a peer that may be about to start. A broker listens for calls this long
/// before it founds a cluster.
const LONGEST_WAIT_FOR_START: Duration = Duration::from_millis(400);
/// How long the peer may take to accept a stream.
const OPENING_TIMEOUT: Duration = Duration::from_secs(2);

/// See the module's documentation.
pub(super) struct PeerConnection {
    pub(super) shared: Arc<Shared>,
    pub(super) broker: BrokerId,
    pub(super) address: Address,
    pub(super) outbox: Arc<Outbox>,
}

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
enum Ended {
    #[error("{0} is not a valid address")]
    Address(Address),
    #[error("it cannot be reached: {}", chain(.0))]
    Unreachable(tonic::transport::Error),
    #[error("it did not respond in time")]
    Silent,
    #[error("{}", .0.message())]
    Refused(Status),
    #[error("the connection ended: {}", .0.message())]
    Broken(Status),
}

impl Ended {
    /// The other broker's reason, if it refused.
    fn refusal(&self) -> Option<String> {
        match self {
            Self::Refused(status) if status.source().is_none() => Some(status.message().to_owned()),
            _ => None,
        }
    }

    /// Whether the other broker's process appears not to be running, or belongs to no cluster yet.
    /// With TLS, a failure after the connection was accepted is more likely a certificate problem,
    /// so frequent handshakes would be wasted.
    fn may_start(&self, with_tls: bool) -> bool {
        match self {
            Self::Unreachable(error) => !with_tls || is_refused(error),
            Self::Refused(status) if status.source().is_none() => {
                status.code() == Code::Unavailable
            }
            Self::Refused(_) => !with_tls,
            _ => false,
        }
    }
}

impl PeerConnection {
    /// Keeps the connection until `stop`.
    pub(super) async fn run(self, stop: CancellationToken) {
        tokio::select! {
            () = self.keep() => {}
            () = stop.cancelled() => {}
        }
        self.outbox.disconnected();
    }

    async fn keep(&self) {
        let broker = self.broker;
        let mut wait = FIRST_WAIT;
        let mut is_told = false;
        let mut refusal = None;
        let mut failures = 0;
        loop {
            let address = self.address_after(failures);
            let ended = self.connect(&address).await;
            self.outbox.disconnected();
            if !matches!(ended, Ended::Broken(_)) {
                failures += 1;
            }
            // A new refusal is reported even if the broker was already unreachable.
            let is_news = ended.refusal().is_some() && ended.refusal() != refusal;
            refusal = ended.refusal().or(refusal);
            if matches!(ended, Ended::Broken(_)) {
                warn!(%broker, %address, reason = %ended, "connection to a broker lost");
                (wait, is_told) = (FIRST_WAIT, true);
            } else if is_told && !is_news {
                debug!(%broker, %address, reason = %ended, "no connection to a broker yet");
            } else {
                warn!(%broker, %address, reason = %ended, "no connection to a broker");
                is_told = true;
            }
            if ended.may_start(self.shared.tls.is_some()) {
                wait = wait.min(LONGEST_WAIT_FOR_START);
            }
            let jitter = rand::rng().random_range(0.5..1.0);
            tokio::select! {
                () = tokio::time::sleep(wait.mul_f64(jitter)) => {
                    wait = (wait * 2).min(LONGEST_WAIT);
                }
                () = self.outbox.retry.notified() => {}
            }
        }
    }

    /// Each failure leads to the next address where the broker may be.
    fn address_after(&self, failures: usize) -> Address {
        let mut addresses = self.shared.routes.addresses(self.broker);
        if addresses.is_empty() {
            return self.address.clone();
        }
        addresses.swap_remove(failures % addresses.len())
    }

    /// Connects, and sends until the connection ends.
    async fn connect(&self, address: &Address) -> Ended {
        let Some(cluster_id) = self.shared.identity.entered().await else {
            return Ended::Silent;
        };
        let hello = self.shared.identity.hello_to(self.broker, cluster_id);
        let way = Way::to(self.broker, address, &self.shared);
        let Some(way) = way else {
            return Ended::Address(address.clone());
        };
        let channel = match way.connect().await {
            Ok(channel) => channel,
            Err(error) => return Ended::Unreachable(error),
        };
        let mut control_client = PeerServiceClient::new(channel.clone());
        let mut data_client = PeerServiceClient::new(channel);
        let control = control_client.control(ControlLane(self.lane(Lane::Control, hello.clone())));
        let data = data_client.data(DataLane(self.lane(Lane::Data, hello), Pieces::default()));
        let opened = async { tokio::try_join!(control, data) };
        let (mut control, mut data) = match tokio::time::timeout(OPENING_TIMEOUT, opened).await {
            Ok(Ok((control, data))) => (control.into_inner(), data.into_inner()),
            Ok(Err(status)) => {
                self.shared
                    .runs
                    .note_refusal(&ApiError::from_status(&status));
                return Ended::Refused(status);
            }
            Err(_) => return Ended::Silent,
        };
        self.connected(address);
        let ended = tokio::select! {
            answer = control.message() => answer.map(drop),
            answer = data.message() => answer.map(drop),
        };
        let nothing_said = || Status::unavailable("the other broker ended it");
        Ended::Broken(ended.err().unwrap_or_else(nothing_said))
    }

    fn connected(&self, address: &Address) {
        let broker = self.broker;
        self.shared.routes.found(broker, address);
        // Later announcements are queued; earlier ones are in the table.
        self.outbox.connected(|| self.shared.leaders.own());
        // Once the connection is visible, it can be used for sending.
        info!(%broker, %address, "connected to a broker");
        let connects = &self.shared.metrics.connects;
        connects.with_label_values(&[broker.to_string()]).inc();
    }

    fn lane(&self, lane: Lane, hello: Hello) -> LaneEnd {
        LaneEnd {
            outbox: Arc::clone(&self.outbox),
            hello: Some(hello),
            sent: self.shared.metrics.sent.with_label_values(&[lane.label()]),
            unsendable: self.shared.lost.form.clone(),
        }
    }
}

/// The end of a lane from which the transport reads.
struct LaneEnd {
    outbox: Arc<Outbox>,
    /// `None` once it is sent.
    hello: Option<Hello>,
    sent: IntCounter,
    unsendable: IntCounter,
}

impl LaneEnd {
    fn encode(&self, messages: Vec<PeerMessage>) -> Vec<v1::RaftMessage> {
        let mut encoded = Vec::with_capacity(messages.len());
        for message in messages {
            let group = message.group.0;
            match wire::encode(message) {
                Ok(message) => encoded.push(message),
                Err(error) => {
                    self.unsendable.inc();
                    warn!(group, %error, "a message cannot be sent");
                }
            }
        }
        self.sent.inc_by(encoded.len() as u64);
        encoded
    }
}

struct ControlLane(LaneEnd);

impl Stream for ControlLane {
    type Item = ControlRequest;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<ControlRequest>> {
        if let Some(hello) = self.0.hello.take() {
            return Poll::Ready(Some(ControlRequest {
                hello: Some(hello),
                ..ControlRequest::default()
            }));
        }
        self.0.outbox.poll_control(cx).map(|piece| {
            Some(ControlRequest {
                hello: None,
                heartbeat: piece.beat,
                leaderships: piece.leaderships.iter().map(encode_leadership).collect(),
                messages: self.0.encode(piece.messages),
            })
        })
    }
}

struct DataLane(LaneEnd, Pieces);

impl Stream for DataLane {
    type Item = DataRequest;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<DataRequest>> {
        if let Some(hello) = self.0.hello.take() {
            return Poll::Ready(Some(DataRequest {
                hello: Some(hello),
                messages: Vec::new(),
            }));
        }
        let mut messages = match self.0.outbox.poll_data(cx) {
            Poll::Ready(messages) => self.0.encode(messages),
            Poll::Pending if self.1.is_sending() => Vec::new(),
            Poll::Pending => return Poll::Pending,
        };
        self.1.exchange(&mut messages);
        Poll::Ready(Some(DataRequest {
            hello: None,
            messages,
        }))
    }
}

fn encode_leadership(leadership: &Leadership) -> v1::Leadership {
    v1::Leadership {
        group_id: leadership.group.0,
        term: leadership.term.0,
        replica_id: leadership.replica.0,
        in_sync_replica_ids: leadership.in_sync.iter().map(|id| id.0).collect(),
    }
}

/// An error with all its causes.
fn chain(error: &(dyn Error + 'static)) -> String {
    let texts: Vec<_> = causes(error).map(ToString::to_string).collect();
    texts.join(": ")
}

/// Whether no process listens at the address.
fn is_refused(error: &(dyn Error + 'static)) -> bool {
    causes(error).any(|cause| {
        let cause = cause.downcast_ref::<io::Error>();
        cause.is_some_and(|cause| cause.kind() == ErrorKind::ConnectionRefused)
    })
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    let mut next = Some(error);
    std::iter::from_fn(move || {
        let cause = next?;
        next = cause.source();
        Some(cause)
    })
}
