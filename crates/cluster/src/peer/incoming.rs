//! Handles requests and messages from other brokers.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::{self as raft, GroupId, PeerMessage, ReplicaId, TERM_LIMIT};
use highwater_controller::CONTROLLER_GROUP;
use highwater_net::{ConnectionInfo, Methods};
use highwater_proto::internal::v1::peer_service::{CONTROL, DATA, DESCRIBE, SEED};
use highwater_proto::internal::v1::{
    ControlRequest, ControlResponse, DataRequest, DataResponse, DescribeRequest, DescribeResponse,
    Hello, Leadership, RaftMessage, SeedRequest,
};
use highwater_storage::Term;
use tokio_stream::Stream;
use tonic::{Request, Response, Status, Streaming};
use uuid::Uuid;

use super::duplicates::Run;
use super::local_broker::Sender;
use super::log_copy::{Given, give};
use super::pieces::Assembly;
use super::shared::{Groups, Shared};
use super::speaker::check_speaker;
use super::{Peers, wire};

/// How long a stream may take to identify its sender.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// Voters that a group has at most, those of a joint configuration counted together. No correct
/// broker announces more.
const MAX_VOTERS: usize = 64;

/// Answers other brokers.
#[derive(Clone)]
pub(super) struct Incoming {
    pub(super) shared: Arc<Shared>,
    pub(super) groups: Arc<dyn Groups>,
    pub(super) peers: Peers,
}

/// A response stream that reports only how the call ended.
type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Incoming {
    /// A table of the peer service's methods. They identify their callers by a `Hello`, because
    /// brokers call them before they know the cluster.
    pub(super) fn into_methods(self, max_bytes: usize) -> Methods {
        let incoming = Arc::new(self);
        let mut methods = Methods::default();
        methods.unary(&DESCRIBE, max_bytes, &incoming, |incoming, request| {
            Box::pin(incoming.describe(request))
        });
        methods.bidi_streaming(&CONTROL, max_bytes, &incoming, |incoming, request| {
            Box::pin(incoming.control(request))
        });
        methods.bidi_streaming(&DATA, max_bytes, &incoming, |incoming, request| {
            Box::pin(incoming.data(request))
        });
        methods.server_streaming(&SEED, max_bytes, &incoming, |incoming, request| {
            Box::pin(incoming.seed(request))
        });
        methods
    }

    async fn describe(
        &self,
        request: Request<DescribeRequest>,
    ) -> Result<Response<DescribeResponse>, Status> {
        let asking = Uuid::from_slice(&request.get_ref().asking_incarnation_id).ok();
        let routes = &self.shared.routes;
        Ok(Response::new(DescribeResponse {
            known_start_number: asking.map_or(0, |directory| routes.known_start(directory)),
            is_start_of_directory: true,
            is_asking_retired: asking.is_some_and(|directory| routes.is_retired(directory)),
            ..self.shared.describe()
        }))
    }

    async fn control(
        &self,
        request: Request<Streaming<ControlRequest>>,
    ) -> Result<Response<Answers<ControlResponse>>, Status> {
        let origin = request.extensions().get::<ConnectionInfo>().cloned();
        let mut requests = request.into_inner();
        let first = first(&mut requests).await?;
        let sender = self.meet(first.hello, origin.as_ref())?;
        let run = self.admit_run(&sender).await?;
        // The other broker is up, so an immediate connection attempt may succeed.
        if let Some(outbox) = self.shared.outboxes.load().get(&sender.broker) {
            outbox.retry.notify_one();
        }
        let incoming = self.clone();
        Ok(Response::new(until_it_ends(run, async move {
            while let Some(request) = requests.message().await? {
                incoming.take_control(&sender, request);
            }
            Ok(())
        })))
    }

    async fn data(
        &self,
        request: Request<Streaming<DataRequest>>,
    ) -> Result<Response<Answers<DataResponse>>, Status> {
        let origin = request.extensions().get::<ConnectionInfo>().cloned();
        let mut requests = request.into_inner();
        let first = first(&mut requests).await?;
        let sender = self.meet(first.hello, origin.as_ref())?;
        let run = self.admit_run(&sender).await?;
        let incoming = self.clone();
        Ok(Response::new(until_it_ends(run, async move {
            let mut assembly = Assembly::default();
            while let Some(request) = requests.message().await? {
                let whole = incoming.assemble(&mut assembly, request.messages);
                incoming.take_messages(&sender, whole);
            }
            Ok(())
        })))
    }

    async fn seed(&self, request: Request<SeedRequest>) -> Result<Response<Given>, Status> {
        let origin = request.extensions().get::<ConnectionInfo>().cloned();
        let mut request = request.into_inner();
        let sender = self.meet(request.hello.take(), origin.as_ref())?;
        self.admit_pull(&sender, &request)?;
        let permit = Arc::clone(&self.shared.givers).try_acquire_owned();
        let permit = permit.map_err(|_| {
            Status::resource_exhausted(
                "too many replica copies are running from this broker; try again later",
            )
        })?;
        let given = give(
            Arc::clone(&self.shared),
            Arc::clone(&self.groups),
            request,
            permit,
        )
        .await?;
        Ok(Response::new(given))
    }

    /// Whether `sender` may pull for the replica that is named: it must hold it.
    fn admit_pull(&self, sender: &Sender, request: &SeedRequest) -> Result<(), Status> {
        let table = self.shared.routes.read();
        let holder = table.broker_of(ReplicaId(request.to_replica_id));
        let is_known = table.is_registered(sender.broker, sender.incarnation_id);
        drop(table);
        let refused = match holder {
            Some(holder) if is_known && holder == sender.broker => return Ok(()),
            Some(holder) if holder != sender.broker => {
                Status::permission_denied("the replica that copies the log is not on that broker")
            }
            // The image may be behind.
            _ => Status::unavailable("the broker, or its replica, is not known here yet"),
        };
        self.refuse("seeding");
        Err(refused)
    }

    /// Identifies the sender of a stream from its `hello` and the origin of its connection.
    fn meet(
        &self,
        hello: Option<Hello>,
        origin: Option<&ConnectionInfo>,
    ) -> Result<Sender, Status> {
        let hello = hello.ok_or_else(|| {
            Status::invalid_argument("the first message of a stream must identify its sender")
        })?;
        if let Some((broker, cluster_id)) = self.shared.identity.stranger(&hello)
            && origin.is_none_or(|origin| origin.may_be(broker))
        {
            self.shared.strangers.called(broker, cluster_id);
        }
        let met = self.shared.identity.meet(&hello).and_then(|sender| {
            check_speaker(origin, sender.broker)?;
            Ok(sender)
        });
        met.inspect_err(|_| self.refuse("hello"))
    }

    /// Refuses a second process for a running broker.
    async fn admit_run(&self, sender: &Sender) -> Result<Arc<Run>, Status> {
        let admitted = self.peers.admit(sender).await;
        Ok(admitted.inspect_err(|_| self.refuse("hello"))?)
    }

    fn take_control(&self, sender: &Sender, request: ControlRequest) {
        if let Some(beat) = request.heartbeat {
            self.shared.heard(sender, beat, &*self.groups);
        }
        if !request.leaderships.is_empty() {
            self.take_leaderships(sender, &request.leaderships);
        }
        self.take_messages(sender, request.messages);
    }

    /// The messages that are whole.
    fn assemble(
        &self,
        assembly: &mut Assembly,
        messages: Vec<RaftMessage>,
    ) -> impl Iterator<Item = RaftMessage> {
        let max_bytes = self.shared.message_limits.snapshot_bytes;
        messages.into_iter().filter_map(move |message| {
            let taken = assembly.take(message, max_bytes);
            taken.inspect_err(|why| self.refuse(why.label())).ok()?
        })
    }

    fn take_messages(&self, sender: &Sender, messages: impl IntoIterator<Item = RaftMessage>) {
        let is_up = self.shared.up.borrow().contains(&sender.broker);
        let mut taken = 0;
        for message in messages {
            match wire::decode(message, &self.shared.message_limits) {
                Err(refused) => self.refuse(refused.label()),
                Ok(mut message) => match self.admit(sender, &message) {
                    Err(cause) => self.refuse(cause),
                    Ok(()) => {
                        taken += 1;
                        if !is_up {
                            message.keep_awake();
                        }
                        self.groups.deliver(message);
                    }
                },
            }
        }
        self.shared.metrics.received.inc_by(taken);
    }

    /// Whether `sender` may speak for the replica that sent the message. A broker whose image lags
    /// behind learns of the others through the controller group, so that one is open to all brokers
    /// of the cluster.
    fn admit(&self, sender: &Sender, message: &PeerMessage) -> Result<(), &'static str> {
        let routes = &self.shared.routes;
        if message.group == CONTROLLER_GROUP {
            let is_there = routes.learn(message.from(), sender.broker);
            return if is_there { Ok(()) } else { Err("elsewhere") };
        }
        let table = routes.read();
        if !table.is_registered(sender.broker, sender.incarnation_id) {
            return Err("unregistered");
        }
        match table.broker_of(message.from()) {
            Some(broker) if broker == sender.broker => Ok(()),
            Some(_) => Err("elsewhere"),
            None => Err("unknown"),
        }
    }

    /// Accepts announcements even for brokers and replicas that the local image does not know yet,
    /// because they are not repeated.
    fn take_leaderships(&self, sender: &Sender, leaderships: &[Leadership]) {
        let table = self.shared.routes.read();
        let is_there = |leadership: &&Leadership| {
            let holder = table.broker_of(ReplicaId(leadership.replica_id));
            holder.is_none_or(|holder| holder == sender.broker)
                && (1..TERM_LIMIT).contains(&leadership.term)
                && leadership.in_sync_replica_ids.len() <= MAX_VOTERS
        };
        let taken: Vec<_> = leaderships
            .iter()
            .filter(is_there)
            .map(|leadership| raft::Leadership {
                group: GroupId(leadership.group_id),
                term: Term(leadership.term),
                replica: ReplicaId(leadership.replica_id),
                in_sync: leadership
                    .in_sync_replica_ids
                    .iter()
                    .copied()
                    .map(ReplicaId)
                    .collect(),
            })
            .collect();
        drop(table);
        let refused = leaderships.len() - taken.len();
        if refused > 0 {
            let counter = &self.shared.metrics.refused;
            let counter = counter.with_label_values(&["leadership"]);
            counter.inc_by(refused as u64);
        }
        self.shared.leaders.learn(&taken);
    }

    fn refuse(&self, cause: &str) {
        self.shared
            .metrics
            .refused
            .with_label_values(&[cause])
            .inc();
    }
}

async fn first<T>(requests: &mut Streaming<T>) -> Result<T, Status> {
    let first = tokio::time::timeout(HELLO_TIMEOUT, requests.message()).await;
    let first = first
        .map_err(|_| Status::deadline_exceeded("the stream sent no first message in time"))??;
    first.ok_or_else(|| Status::invalid_argument("the stream is empty"))
}

/// Reads until the stream closes or its process is displaced, and responds with how it ended.
fn until_it_ends<T: Send + 'static>(
    run: Arc<Run>,
    reading: impl Future<Output = Result<(), Status>> + Send + 'static,
) -> Answers<T> {
    use futures::StreamExt as _;
    let ended = futures::stream::once(async move {
        let read = run.displaced.run_until_cancelled(reading).await;
        read.unwrap_or_else(|| Err(Status::aborted("the broker runs as another process")))
    });
    Box::pin(ended.filter_map(|ended| std::future::ready(ended.err().map(Err))))
}
