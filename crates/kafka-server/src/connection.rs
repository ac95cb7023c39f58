//! A connection: requests take effect, and responses leave, in the order in which they were sent.
//!
//! One half reads requests and the other writes responses. Produce requests overlap: each goes to
//! its partitions when it is read, so that many share a sync of the journal. Any other request runs
//! alone. A *window* holds both rules: Produce takes its size from it, the others take all of it.
//! A ShareFetch stops waiting for records when its client sends another request, or leaves.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use highwater_kafka::{ApiKey, RequestHeader};
use highwater_net::budget::Budget;
use highwater_net::login::{self, Session, session_expired};
use highwater_net::{self as net, ConnectionInfo, Listener};
use highwater_operations::Operations;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, ReadHalf, WriteHalf};
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::{Mutex, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::transport::server::Connected as _;
use tracing::{debug, info};

use super::call::Call;
use super::cut_off::Asking;
use super::dispatch::{self, Answering, Request, SERVED};
use super::frames::{self, Disconnect, Head, unless_stalled};
use super::port::Port;
use super::produce::Pipeline;
use super::sasl::{self, Sasl};
use super::share_sessions::OwnSessions;
use super::{fetch, fetch_session, share_fetch, throttle};

/// Bytes that are read ahead. Small, because each idle connection holds them.
const BUFFER_BYTES: usize = 2048;
/// Requests of a connection that await their responses.
const MAX_IN_FLIGHT: usize = 1024;
/// The same while memory is short: the default of Kafka's idempotent producers.
const FEW_IN_FLIGHT: u32 = 5;
/// Responses that are written together.
const MAX_GATHERED: usize = 16;
/// Memory of a decoded element, by which `requests.max_elements` bounds a request.
const ELEMENT_BYTES: usize = 128;
/// Time for the last requests of a client that has left, such as a commit it did not wait for.
const LINGER: Duration = Duration::from_secs(1);

type Input = BufReader<ReadHalf<net::Connection>>;

/// The part of its connection's window that a Produce request takes. Producers that are ahead of
/// the disk must leave memory for consumers and metadata, so fewer requests overlap as it runs out.
/// A few overlap for long, because it may be slow consumers who hold the memory.
fn produce_share(request_bytes: usize, window_bytes: u32, budget: &Budget) -> u32 {
    let least = match (budget.free_bytes(), budget.total_bytes()) {
        (free, total) if free > total / 2 => 0,
        (free, total) if free > total / 8 => window_bytes / FEW_IN_FLIGHT,
        _ => window_bytes,
    };
    u32::try_from(request_bytes).map_or(window_bytes, |bytes| bytes.clamp(least, window_bytes))
}

/// Serves Kafka's clients until `stop`, then answers what they have sent. Dropping the future cuts
/// all connections off. `first_method` is the number of the first served API in the metrics.
pub fn serve(
    listeners: Vec<Listener>,
    operations: Operations,
    first_method: usize,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(accept(listeners, operations, first_method, stop))
}

async fn accept(
    listeners: Vec<Listener>,
    operations: Operations,
    first_method: usize,
    stop: CancellationToken,
) {
    let port = Arc::new(Port::new(&operations));
    let operations = Arc::new(operations);
    let mut incoming = futures::stream::select_all(listeners);
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Some(Ok(socket)) = incoming.next() => {
                let origin = socket.connect_info();
                let connection = Connection::new(&operations, &port, origin, first_method, &stop);
                connections.spawn(connection.run(socket));
            }
            Some(_) = connections.join_next() => {}
            () = stop.cancelled() => break,
        }
    }
    drop(incoming);
    while connections.join_next().await.is_some() {}
}

struct Connection {
    operations: Arc<Operations>,
    port: Arc<Port>,
    origin: ConnectionInfo,
    first_method: usize,
    stop: CancellationToken,
    window: Semaphore,
    window_bytes: u32,
    pipeline: Pipeline,
    fetch_session: Mutex<Option<fetch_session::Session>>,
    share_sessions: OwnSessions,
}

impl Connection {
    fn new(
        operations: &Arc<Operations>,
        port: &Arc<Port>,
        origin: ConnectionInfo,
        first_method: usize,
        stop: &CancellationToken,
    ) -> Self {
        let window_bytes = operations.config.produce.max_stream_bytes;
        let window_bytes = u32::try_from(window_bytes).unwrap_or(u32::MAX);
        Self {
            operations: Arc::clone(operations),
            port: Arc::clone(port),
            origin,
            first_method,
            stop: stop.child_token(),
            window: Semaphore::new(window_bytes as usize),
            window_bytes,
            pipeline: Pipeline::default(),
            fetch_session: Mutex::default(),
            share_sessions: OwnSessions::new(&port.share_sessions),
        }
    }

    async fn run(self, socket: net::Connection) {
        let (input, output) = tokio::io::split(socket);
        let (in_flight, to_write) = mpsc::channel(MAX_IN_FLIGHT);
        let mut writing = Box::pin(self.write(output, to_write));
        let reading = Box::pin(self.read(BufReader::with_capacity(BUFFER_BYTES, input), in_flight));
        let end = tokio::select! {
            // `gathered` depends on this order.
            biased;
            () = self.stop.cancelled() => writing.await,
            read = reading => read.and(timeout(LINGER, writing).await.unwrap_or(Ok(()))),
            written = &mut writing => written,
        };
        let client = self.origin.client.as_deref();
        let client_id = client.map(|client| client.name());
        let address = client
            .and_then(|client| client.address)
            .map(tracing::field::display);
        match end {
            Ok(()) => {}
            Err(Disconnect::Io(error)) => debug!(address, client_id, %error, "connection lost"),
            Err(reason) => info!(address, client_id, %reason, "closed a Kafka connection"),
        }
    }

    async fn read<'a>(
        &'a self,
        mut input: Input,
        in_flight: mpsc::Sender<Answering<'a>>,
    ) -> Result<(), Disconnect> {
        let idle = self.operations.config.server.kafka.idle_timeout_ms;
        let (authenticator, authorizer) =
            (&self.operations.authenticator, &self.operations.authorizer);
        let mut sasl = Sasl::new(authenticator, authorizer, &self.origin).await?;
        let (mut asking, mut waiting) = (Asking::default(), None::<DropGuard>);
        loop {
            sasl.check()?;
            let was_busy = self.window.available_permits() < self.window_bytes as usize;
            match timeout(Duration::from_millis(idle.into()), input.fill_buf()).await {
                Ok(Ok([])) => return Ok(()),
                Ok(Ok(_)) => {}
                Ok(Err(error)) => return Err(error.into()),
                Err(_) if was_busy => continue,
                Err(_) => return Ok(()),
            }
            drop(waiting.take());
            let Ok(place) = in_flight.reserve().await else {
                return Ok(());
            };
            let beginning = self.begin(&mut input, &mut sasl, &mut asking, &mut waiting);
            place.send(beginning.await?);
        }
    }

    /// Reads the next request when it is its turn.
    async fn begin(
        &self,
        input: &mut Input,
        sasl: &mut Sasl<'_>,
        asking: &mut Asking,
        waiting: &mut Option<DropGuard>,
    ) -> Result<Answering<'_>, Disconnect> {
        let operations = &*self.operations;
        let limits = &operations.config.requests;
        let head = unless_stalled(self.patience(), Head::read(input, limits)).await?;
        let served = SERVED.iter().position(|api| *api == head.api);
        let method = self.first_method + served.ok_or(Disconnect::NotServed(head.api as i16))?;
        let session = sasl.admit(head)?;
        let separate = sasl::needs_no_login(head.api).then(login::separate_budget);
        let budget = separate.as_ref().unwrap_or(&operations.budget);
        let is_produce = head.api == ApiKey::Produce;
        let share = match is_produce {
            true => produce_share(head.size, self.window_bytes, budget),
            false => self.window_bytes,
        };
        let turn = self.window.acquire_many(share).await;
        self.await_quotas(head.api, session.as_deref()).await?;
        let reading = head.read_frame(input, budget, limits);
        let reading = unless_stalled(self.patience(), reading);
        let (frame, mut memory) = during(session.as_deref(), reading).await?;
        let arrived = Instant::now();
        let (header, body) = RequestHeader::decode(frame)?;
        let decoded_bytes = decoded_bytes(head).min(limits.max_elements as usize * ELEMENT_BYTES);
        let call = self.call(
            &header,
            session.as_deref(),
            method,
            arrived + limits.timeout(),
        );
        call.count_connection(&self.origin)?;
        asking.admit(head.api, arrived, || {
            operations.cluster.partitions.may_be_cut_off()
        })?;
        let request = Request {
            header,
            body,
            decoded_bytes,
            max_elements: limits.max_elements as usize,
            sends_files: self.origin.sends_files,
            call,
        };
        let (answering, memory) = if is_produce {
            (
                self.pipeline.begin(operations, request, memory).await?,
                None,
            )
        } else if matches!(head.api, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) {
            let response = Box::pin(sasl.answer(request, budget)).await?;
            (std::future::ready(Ok(response)).boxed(), None)
        } else {
            memory.merge(frames::charge(budget, limits, decoded_bytes).await?);
            (self.answer(request, waiting), Some(memory))
        };
        let session = session.filter(|session| ends_with(session, head.api));
        Ok(Box::pin(async move {
            let response = during(session.as_deref(), answering).await;
            drop((turn, memory));
            operations
                .metrics
                .requests
                .answered(Some(method), arrived.elapsed());
            response
        }))
    }

    /// Answers a request that runs alone. A ShareFetch waits until `waiting` is dropped.
    fn answer(&self, request: Request, waiting: &mut Option<DropGuard>) -> Answering<'_> {
        let (operations, sessions) = (&*self.operations, &self.share_sessions);
        match request.header.api {
            ApiKey::Fetch => fetch::answer(operations, &self.fetch_session, request).boxed(),
            ApiKey::ShareFetch => {
                let interruption = CancellationToken::new();
                *waiting = Some(interruption.clone().drop_guard());
                share_fetch::fetch(operations, sessions, request, interruption).boxed()
            }
            ApiKey::ShareAcknowledge => {
                share_fetch::acknowledge(operations, sessions, request).boxed()
            }
            _ => dispatch::answer(operations, request),
        }
    }

    /// Waits until quotas let the next request be read.
    async fn await_quotas(&self, api: ApiKey, session: Option<&Session>) -> Result<(), Disconnect> {
        let Operations {
            authorizer, config, ..
        } = &*self.operations;
        if !authorizer.has_quotas() {
            return Ok(());
        }
        throttle::unmuted(self.origin.client.as_deref()).await;
        let login = session.map(|session| Arc::clone(&session.login));
        let caller = net::caller(authorizer, Some(&self.origin), login, None, None);
        during(
            session,
            throttle::affordable(caller, api, config.requests.timeout()),
        )
        .await
    }

    fn call(
        &self,
        header: &RequestHeader,
        session: Option<&Session>,
        method: usize,
        deadline: Instant,
    ) -> Call {
        let client_id = header.client_id.as_deref();
        let caller = net::caller(
            &self.operations.authorizer,
            Some(&self.origin),
            session.map(|session| Arc::clone(&session.login)),
            client_id,
            Some(deadline),
        )
        .with_password_of(session)
        .with_method(header.api.name());
        let caller =
            throttle::with_patience(caller, header, self.operations.config.requests.timeout());
        Call {
            address: caller.client().and_then(|client| client.address),
            caller,
            api: header.api,
            version: header.version,
            client_id: client_id.unwrap_or_default().into(),
            metrics: Arc::clone(&self.operations.metrics),
            method,
            port: Arc::clone(&self.port),
        }
    }

    async fn write(
        &self,
        mut output: WriteHalf<net::Connection>,
        in_flight: mpsc::Receiver<Answering<'_>>,
    ) -> Result<(), Disconnect> {
        let mut ready = gathered(in_flight);
        while let Some(outcomes) = ready.next().await {
            let mut responses = Vec::with_capacity(outcomes.len());
            let mut outcomes = outcomes.into_iter();
            let end = outcomes.try_for_each(|outcome| outcome.map(|one| responses.push(one)));
            frames::write(&mut output, &responses, self.patience()).await?;
            end?;
        }
        unless_stalled(LINGER, output.shutdown()).await
    }

    fn patience(&self) -> Duration {
        Duration::from_millis(self.operations.config.server.stall_timeout_ms.into())
    }
}

/// Whether a request ends with its session. Users who change or delete their own password end their
/// session, and must still get the answer.
fn ends_with(session: &Session, api: ApiKey) -> bool {
    let may_change_own_user = api == ApiKey::AlterUserScramCredentials;
    if may_change_own_user {
        session.linger();
    }
    !may_change_own_user
}

/// Does the work of a request, unless its session ends first.
async fn during<T>(
    session: Option<&Session>,
    work: impl Future<Output = Result<T, Disconnect>>,
) -> Result<T, Disconnect> {
    let Some(session) = session else {
        return work.await;
    };
    let outcome = session.ended().run_until_cancelled(work).await;
    outcome.unwrap_or_else(|| Err(Disconnect::Login(session_expired())))
}

/// The most memory that a request takes when it is decoded. Lists of short names grow most.
/// Requests that wait hold their memory for long, so they are charged closer to their need.
fn decoded_bytes(head: Head) -> usize {
    let most = 32 * head.size;
    match head.api {
        ApiKey::JoinGroup | ApiKey::SyncGroup => most.min((16 << 10) + 3 * head.size),
        ApiKey::Fetch => 1024 + 8 * head.size,
        // Each byte may be the acknowledgement of an offset.
        ApiKey::ShareFetch | ApiKey::ShareAcknowledge => ELEMENT_BYTES * head.size,
        _ => most,
    }
}

/// The responses in order; those that are ready at the same time come together.
///
/// The channel registers no waker, so the task must poll this after each poll of the sender. A task
/// that wakes itself is queued again, and for that the runtime wakes a second thread.
fn gathered(
    mut in_flight: mpsc::Receiver<Answering<'_>>,
) -> futures::stream::BoxStream<'_, Vec<Result<frames::Response, Disconnect>>> {
    let requests = futures::stream::poll_fn(move |_| match in_flight.try_recv() {
        Ok(answering) => Poll::Ready(Some(answering)),
        Err(TryRecvError::Empty) => Poll::Pending,
        Err(TryRecvError::Disconnected) => Poll::Ready(None),
    });
    let responses = requests.then(|answering| answering);
    responses.ready_chunks(MAX_GATHERED).boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fewer_produce_requests_overlap_as_memory_runs_out() {
        let overlapping = |used_kib: u64| {
            let budget = Budget::new(1024 << 10);
            let _used = budget.try_charge(used_kib << 10).unwrap();
            1_000 / produce_share(10, 1_000, &budget)
        };
        assert_eq!([0, 600, 1_000].map(overlapping), [100, FEW_IN_FLIGHT, 1]);
    }
}
