//! The table of methods that brokers call on each other, and the check of their senders.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use highwater_controller::ClusterView;
use highwater_machines::Hosted;
use highwater_net::{ConnectionInfo, Methods, ResponseFuture, UnaryHandler};
use highwater_proto::internal::v1 as wire;
use highwater_proto::rpc::{DEFAULT_MESSAGE_BYTES, Outgoing, Unary, decode};
use highwater_proto::{ApiError, Reason};
use prost::Message;
use tonic::{Extensions, Request, Response, Status, Streaming};

use super::queue_leaders::MAX_QUEUE_MESSAGE_BYTES;
use super::ranges::Ranges;
use super::relay::RelayResponses;
use super::schema_log::MAX_SCHEMA_LOG_MESSAGE_BYTES;
use super::watermarks::Watermarks;
use super::{DiskSurvey, Evictions, QueueLeaders, Relay, SchemaLog, TransactionSteps};
use crate::peer::check_member;

/// Bytes of one step of a transaction, which may carry all offsets of a commit.
const MAX_STEP_BYTES: usize = 64 << 20;

/// The services that only brokers of the same cluster may call.
pub struct PeerServices {
    pub cluster: Arc<ClusterView>,
    pub hosted: Arc<Hosted>,
    pub disks: DiskSurvey,
    pub evictions: Evictions,
    pub queues: QueueLeaders,
    pub relay: Relay,
    pub schemas: SchemaLog,
    pub transactions: TransactionSteps,
}

/// Adds a row for each method: its service, the largest request, and its handler.
macro_rules! table {
    (
        $methods:expr, $cluster:expr;
        $($api:ident for $service:expr, $max_bytes:expr => { $($name:ident: $call:ident,)+ })+
    ) => {$(
        let service = Arc::new($service);
        $(
            add_peer_method(
                $methods,
                $cluster,
                &wire::$api::$name,
                $max_bytes,
                &service,
                |service, request| Box::pin(service.$call(request)),
            );
        )+
    )+};
}

impl PeerServices {
    pub fn add_to(self, methods: &mut Methods) {
        let ranges = Ranges {
            hosted: Arc::clone(&self.hosted),
            cluster: Arc::clone(&self.cluster),
        };
        let watermarks = Watermarks {
            hosted: self.hosted,
        };
        table! {
            methods, &self.cluster;
            bucket_service for self.evictions, DEFAULT_MESSAGE_BYTES => {
                FIND_EVICTED: find_evicted,
                REPORT_LOST_CHUNK: report_lost_chunk,
            }
            disk_service for self.disks, DEFAULT_MESSAGE_BYTES => {
                DESCRIBE_DISK: describe_disk,
            }
            queue_leader_service for self.queues, MAX_QUEUE_MESSAGE_BYTES => {
                CONTROL_QUEUE: control_queue,
                READ_QUEUE: read_queue,
                APPEND_DEAD_LETTERS: append_dead_letters,
            }
            range_service for ranges, DEFAULT_MESSAGE_BYTES => {
                FETCH_RANGE: fetch_range,
            }
            schema_log_service for self.schemas, MAX_SCHEMA_LOG_MESSAGE_BYTES => {
                READ_SCHEMA_LOG: read_schema_log,
                APPEND_TO_SCHEMA_LOG: append_to_schema_log,
            }
            transaction_service for self.transactions, MAX_STEP_BYTES => {
                TAKE_STEP: take_step,
            }
            watermark_service for watermarks, DEFAULT_MESSAGE_BYTES => {
                GET_HIGH_WATERMARKS: get_high_watermarks,
                MEASURE_LAG: measure_lag,
                GET_CLEAN_OFFSETS: get_clean_offsets,
            }
        }
        methods.bidi_streaming(
            &wire::relay_service::RELAY,
            DEFAULT_MESSAGE_BYTES,
            &Arc::new((self.cluster, self.relay)),
            |(cluster, relay), request| Box::pin(open_relay(cluster, relay, request)),
        );
    }
}

/// The first message of a relayed connection names its sender.
async fn open_relay(
    cluster: &ClusterView,
    relay: &Relay,
    request: Request<Streaming<wire::RelayRequest>>,
) -> Result<Response<RelayResponses>, Status> {
    let (_, extensions, mut requests) = request.into_parts();
    let first = requests.message().await?.and_then(|first| first.client);
    let client = admit(cluster, &extensions, first.unwrap_or_default())?;
    Ok(Response::new(relay.accept(&client, requests).await?))
}

/// A handler of the service `S`, for a request whose sender has been checked.
type PeerHandler<S, Q, R, E> = for<'a> fn(&'a S, Q) -> BoxFuture<'a, Result<R, E>>;

/// Adds a unary method whose handler sees only requests from brokers of this cluster.
pub fn add_peer_method<S, Q, R, E>(
    methods: &mut Methods,
    cluster: &Arc<ClusterView>,
    method: &Unary<Q, R>,
    max_bytes: usize,
    service: &Arc<S>,
    handler: PeerHandler<S, Q, R, E>,
) where
    S: Send + Sync + 'static,
    Q: PeerRequest + Message + Default + 'static,
    R: Message + 'static,
    E: Into<Status> + 'static,
{
    let checked = CheckedHandler {
        cluster: Arc::clone(cluster),
        service: Arc::clone(service),
        handler,
    };
    methods.erased_unary(method.path, max_bytes, Arc::new(checked));
}

struct CheckedHandler<S, Q, R, E> {
    cluster: Arc<ClusterView>,
    service: Arc<S>,
    handler: PeerHandler<S, Q, R, E>,
}

impl<S, Q, R, E> UnaryHandler for CheckedHandler<S, Q, R, E>
where
    S: Send + Sync,
    Q: PeerRequest + Message + Default,
    R: Message + 'static,
    E: Into<Status>,
{
    fn handle(&self, request: Request<Bytes>) -> Result<ResponseFuture<'_, Outgoing>, Status> {
        let (_, extensions, bytes) = request.into_parts();
        let request = admit(&self.cluster, &extensions, decode::<Q>(bytes)?)?;
        let response = (self.handler)(&self.service, request);
        Ok(Box::pin(async move {
            let response = response.await.map_err(Into::into)?;
            Ok(Response::new(Outgoing::new(response)))
        }))
    }
}

/// Returns the request if its sender is a broker of this cluster.
fn admit<Q: PeerRequest>(
    cluster: &ClusterView,
    extensions: &Extensions,
    request: Q,
) -> Result<Q, ApiError> {
    check_sender(cluster, extensions.get(), request.sender())?;
    Ok(request)
}

/// A refusal reaches the client on whose behalf the broker asks, and is retriable: after a start,
/// the image names no cluster until the controller's log is applied, or the one before a recovery.
fn check_sender(
    cluster: &ClusterView,
    origin: Option<&ConnectionInfo>,
    sender: Sender<'_>,
) -> Result<(), ApiError> {
    let image = cluster.image();
    let own = image.cluster_id();
    if own.is_none_or(|own| *sender.cluster_id != own.as_bytes()[..]) {
        let message = "a broker is still starting, or belongs to another cluster than the one that \
                       asked it: try again";
        return Err(ApiError::new(Reason::BrokerNotAvailable, message));
    }
    check_member(origin, sender.broker_id, &image)
}

/// The broker that a request claims to come from. The default belongs to no cluster.
#[derive(Default)]
pub struct Sender<'a> {
    cluster_id: &'a [u8],
    broker_id: u32,
}

/// A request that names its sender.
pub trait PeerRequest {
    fn sender(&self) -> Sender<'_>;
}

/// For requests with the fields `cluster_id` and `asking_broker_id`.
macro_rules! sender_in_fields {
    ($($request:ident),+) => {$(
        impl PeerRequest for wire::$request {
            fn sender(&self) -> Sender<'_> {
                Sender {
                    cluster_id: &self.cluster_id,
                    broker_id: self.asking_broker_id,
                }
            }
        }
    )+};
}

sender_in_fields!(
    AppendToSchemaLogRequest,
    DescribeDiskRequest,
    FetchRangeRequest,
    FindEvictedRequest,
    GetCleanOffsetsRequest,
    GetHighWatermarksRequest,
    MeasureLagRequest,
    QueueTarget,
    ReadSchemaLogRequest,
    RelayedClient,
    ReportLostChunkRequest,
    TakeStepRequest
);

/// For requests that have these fields in their `target`.
macro_rules! sender_in_target {
    ($($request:ident),+) => {$(
        impl PeerRequest for wire::$request {
            fn sender(&self) -> Sender<'_> {
                self.target.as_ref().map(PeerRequest::sender).unwrap_or_default()
            }
        }
    )+};
}

sender_in_target!(
    AppendDeadLettersRequest,
    ControlQueueRequest,
    ReadQueueRequest
);

impl PeerRequest for wire::TakePointStepRequest {
    fn sender(&self) -> Sender<'_> {
        let Some(point) = &self.point else {
            return Sender::default();
        };
        Sender {
            cluster_id: &point.cluster_id,
            broker_id: self.asking_broker_id,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_that_has_no_metadata_yet_refuses_others_only_for_now() {
        let request = wire::DescribeDiskRequest {
            cluster_id: Bytes::from_static(&[7; 16]),
            asking_broker_id: 2,
        };
        let refusal = admit(&ClusterView::default(), &Extensions::new(), request).unwrap_err();
        assert!(refusal.is_retriable(), "{refusal}");
    }
}
