//! Broker connections and cached metadata. Requests that any broker can answer are in [`asking`].

mod asking;
mod connections;
mod heartbeat_thread;
mod topics;

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use highwater_proto::rpc::Connector;
use highwater_proto::{ApiError, Reason, SortIndirect as _, is_unsent, v1};
use hyper::header::HeaderValue;
use tonic::transport::{Channel, Endpoint};
use v1::cluster_service_client::ClusterServiceClient;

use self::asking::is_stranger;
pub(crate) use self::asking::{Repeat, within};
use self::connections::Connections;
pub(crate) use self::connections::{LASTING_CALLS, Slot, current_runtime};
use self::heartbeat_thread::HeartbeatThread;
use crate::Error;
use crate::connector::connector_for;
use crate::coordinator::Coordinators;
use crate::credentials::Credentials;
use crate::line::Line;
use crate::metadata::{Leader, Metadata};
use crate::monitor::Monitor;
use crate::retry::Backoff;
use crate::shortcut::Shortcut;
use crate::tls::{Tls, TlsProblem};
use crate::watch::Watches;

/// Connection settings and timeouts.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) connect_timeout: Duration,
    pub(crate) request_timeout: Duration,
    pub(crate) backoff: Backoff,
    pub(crate) connector: Option<Connector>,
    pub(crate) shortcut: Option<Arc<dyn Shortcut>>,
    pub(crate) tls: Option<Tls>,
    pub(crate) client_id: Option<HeaderValue>,
    pub(crate) credentials: Option<Credentials>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(30),
            backoff: Backoff::default(),
            connector: None,
            shortcut: None,
            tls: None,
            client_id: None,
            credentials: None,
        }
    }
}

/// The name under which brokers list this client.
const USER_AGENT: &str = concat!(env!("CARGO_PKG_NAME"), "/", env!("CARGO_PKG_VERSION"));
/// The largest message taken from a broker, in bytes.
pub(crate) const MAX_RESPONSE_BYTES: usize = 128 << 20;
/// The receive window of one stream, in bytes: enough to keep a fast link busy.
const STREAM_WINDOW_BYTES: u32 = 8 << 20;
/// The same for all streams of a connection.
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// The largest frame taken from a broker, in bytes. HTTP/2's default of 16 KiB costs a read and a
/// wake-up for each.
const FRAME_BYTES: u32 = 256 << 10;
/// A broker that is frozen or cut off is noticed after the interval and the timeout.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// If a broker has not answered after this time, the next broker is asked as well.
const PATIENCE_WITH_ONE: Duration = Duration::from_millis(200);
/// The timeout for details that only one broker knows. A slower broker is left out.
const PATIENCE_WITH_DETAILS: Duration = Duration::from_secs(2);
/// If other clusters answer at all known addresses for this long, the known cluster is gone: a
/// restarting broker would be back by then.
const REPLACED_AFTER: Duration = Duration::from_secs(10);
/// The maximum attempts of a request whose connection closes before it is sent. On a busy machine
/// that can happen several times in a row.
const UNSENT_ATTEMPTS: u32 = 24;
/// The wait after the first such attempt. Each further wait is longer by this much.
const UNSENT_WAIT: Duration = Duration::from_millis(1);
/// How long to retry the lookup of an unknown topic: metadata reaches brokers at different times.
const UNKNOWN_TOPIC_PATIENCE: Duration = Duration::from_secs(1);

/// See the module.
pub(crate) struct Cluster {
    bootstrap: Vec<String>,
    pub(crate) settings: Settings,
    metadata: RwLock<Arc<Metadata>>,
    connections: Mutex<Connections>,
    pub(crate) heartbeat_thread: HeartbeatThread,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) watches: Watches,
    /// Addresses where another cluster answered last.
    strangers: Mutex<HashSet<String>>,
    /// Since when only servers outside this cluster have answered.
    replaced_since: Mutex<Option<Instant>>,
    /// Counts how often the metadata was asked for.
    turn: AtomicUsize,
    /// The broker that answered a request last.
    answered: Mutex<Option<String>>,
    /// When each topic's metadata was last requested by [`Cluster::refresh_unless_since`]. The
    /// holder of the lock sends the request.
    shared: tokio::sync::Mutex<HashMap<String, Instant>>,
    /// The coordinators of consumer groups.
    pub(crate) coordinators: Coordinators,
}

impl Cluster {
    pub(crate) fn new(bootstrap: Vec<String>, settings: Settings) -> Self {
        Self {
            bootstrap,
            connections: Mutex::new(Connections::new(settings.tls.clone())),
            settings,
            metadata: RwLock::default(),
            heartbeat_thread: HeartbeatThread::default(),
            monitor: Arc::default(),
            watches: Watches::default(),
            strangers: Mutex::default(),
            replaced_since: Mutex::default(),
            turn: AtomicUsize::new(0),
            answered: Mutex::default(),
            shared: tokio::sync::Mutex::default(),
            coordinators: Coordinators::default(),
        }
    }

    /// The cached metadata.
    pub(crate) fn metadata(&self) -> Arc<Metadata> {
        Arc::clone(&self.metadata.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Opens a dedicated connection for the caller.
    pub(crate) fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<Line, Error>> {
        // Boxed, so that the transport is compiled once instead of in each crate that connects.
        Box::pin(async move {
            let endpoint = self.endpoint(address, self.connections_to(address).tls())?;
            let connector = connector_for(&endpoint, self.settings.connector.as_ref());
            match connector.connect(&endpoint).await {
                Ok(channel) => Ok(self.line(address, channel)),
                Err(error) => {
                    self.monitor.broker_failed(address, &root_cause(&error));
                    Err(Cause::of(&error).at(address.to_owned()))
                }
            }
        })
    }

    /// The shared connection to an address; established when first used, and again when lost.
    pub(crate) fn channel(&self, address: &str) -> Result<Line, Error> {
        self.channel_for(address, &Slot::default())
    }

    /// The same for a long-lived call. The caller keeps the slot until the call has ended.
    pub(crate) fn channel_for(&self, address: &str, slot: &Slot) -> Result<Line, Error> {
        self.connections_to(address).line(address, slot, |tls| {
            let endpoint = self.endpoint(address, tls)?;
            let connector = connector_for(&endpoint, self.settings.connector.as_ref());
            Ok(self.line(address, connector.connect_lazy(&endpoint)))
        })
    }

    /// A slot for a stream to the broker at an address.
    pub(crate) fn stream_slot(&self, address: &str) -> Slot {
        self.connections()
            .streams
            .entry(address.to_owned())
            .or_default()
            .take()
    }

    /// A slot for all heartbeats of a member: brokers expect them on one connection.
    pub(crate) fn member_slot(&self) -> Slot {
        self.connections().members.take()
    }

    /// The connections, with the certificates that a new one to `address` needs.
    fn connections_to(&self, address: &str) -> MutexGuard<'_, Connections> {
        let mut connections = self.connections();
        connections.renew_tls(|| !self.monitor.is_connected(address));
        connections
    }

    fn connections(&self) -> MutexGuard<'_, Connections> {
        self.connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn line(&self, address: &str, channel: Channel) -> Line {
        let monitor = Arc::clone(&self.monitor);
        Line::new(address, channel, self.settings.request_timeout, monitor)
            .with_credentials(self.settings.credentials.clone())
            .with_client_id(self.settings.client_id.clone())
            .with_shortcut(self.settings.shortcut.clone())
    }

    fn endpoint(&self, address: &str, tls: Option<&Tls>) -> Result<Endpoint, Error> {
        let scheme = if tls.is_some() { "https" } else { "http" };
        let mut endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))
            .and_then(|endpoint| endpoint.user_agent(USER_AGENT))
            .map_err(|error| Error::config("address", format!("{address:?}: {error}")))?;
        if let Some(tls) = tls {
            endpoint = endpoint
                .tls_config(tls.config()?)
                .map_err(|error| Error::config("tls", root_cause(&error)))?;
        }
        Ok(endpoint
            .connect_timeout(self.settings.connect_timeout)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true))
    }

    /// Asks for the metadata of `topics`, of all when empty. Every known broker is tried once.
    ///
    /// Each call starts with a different broker, because an isolated broker serves stale metadata
    /// without knowing it. If a broker is slow, the next is asked too; the first answer wins.
    pub(crate) fn refresh<'a>(
        &'a self,
        topics: &'a [String],
    ) -> BoxFuture<'a, Result<Arc<Metadata>, Error>> {
        // Boxed, so that it is compiled once instead of in each crate that makes a request.
        Box::pin(async move {
            match self.ask_everybody(topics).await {
                Err(error)
                    if error.reason() == Reason::InconsistentClusterId && self.is_replaced() =>
                {
                    self.ask_everybody(topics).await
                }
                answer => answer,
            }
        })
    }

    /// Whether this cluster's brokers are gone while others answer at their addresses. If so, the
    /// client forgets the cluster and adopts the next one that answers.
    fn is_replaced(&self) -> bool {
        let mut replaced_since = self
            .replaced_since
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let since = *replaced_since.get_or_insert_with(Instant::now);
        if since.elapsed() < REPLACED_AFTER {
            return false;
        }
        *replaced_since = None;
        drop(replaced_since);
        tracing::warn!(
            "this client's cluster no longer responds; switching to the cluster that does"
        );
        let mut metadata = self
            .metadata
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        Arc::make_mut(&mut metadata).forget_cluster();
        true
    }

    async fn ask_everybody(&self, topics: &[String]) -> Result<Arc<Metadata>, Error> {
        let mut addresses = self.addresses();
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        if !addresses.is_empty() {
            let first = turn % addresses.len();
            addresses.rotate_left(first);
        }
        let mut addresses = addresses.into_iter();
        let mut asked = FuturesUnordered::new();
        let mut last = None;
        loop {
            let next = addresses.next();
            let more = next.is_some();
            asked.extend(next.map(|address| self.ask_for_metadata(address, topics)));
            if asked.is_empty() {
                break;
            }
            let answer = tokio::select! {
                Some(answer) = asked.next() => answer,
                () = tokio::time::sleep(PATIENCE_WITH_ONE), if more => continue,
            };
            match answer {
                Ok(metadata) => return Ok(metadata),
                // A wrong cluster is a more useful error than a missing answer.
                Err(error) if last.as_ref().is_none_or(|(_, last)| !is_stranger(last)) => {
                    last = Some(error);
                }
                Err(_) => {}
            }
        }
        Err(match last {
            Some((cause, error)) if error.reason != Reason::NetworkException => match cause {
                None => Error::Api(error),
                Some(cause) => cause.at(self.addresses().join(",")),
            },
            last => {
                let cause = last.map(|(cause, error)| cause.unwrap_or(Cause::Other(error.message)));
                let cause = cause.unwrap_or_else(|| Cause::Other("no address given".to_owned()));
                cause.at(self.addresses().join(","))
            }
        })
    }

    /// Refreshes, unless another caller has requested all of `topics` since the given time.
    /// Concurrent callers share one request.
    pub(crate) async fn refresh_unless_since(
        &self,
        topics: &[String],
        since: Instant,
    ) -> Result<Arc<Metadata>, Error> {
        let mut shared = self.shared.lock().await;
        let is_fresh = |topic: &String| shared.get(topic).is_some_and(|at| *at >= since);
        if topics.iter().all(is_fresh) {
            return Ok(self.metadata());
        }
        let asked_at = Instant::now();
        let metadata = self.refresh(topics).await?;
        shared.retain(|topic, _| metadata.topic(topic).is_some());
        shared.extend(topics.iter().map(|topic| (topic.clone(), asked_at)));
        Ok(metadata)
    }

    /// Requests metadata from one broker and merges it into the cache. A failure in the local
    /// transport comes with its cause.
    async fn ask_for_metadata(
        &self,
        address: String,
        topics: &[String],
    ) -> Result<Arc<Metadata>, (Option<Cause>, ApiError)> {
        let channel = self.channel(&address).map_err(|error| {
            let error = ApiError::new(error.reason(), error.to_string());
            (None, error)
        })?;
        let mut client =
            ClusterServiceClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let mut attempts = 1..UNSENT_ATTEMPTS;
        let status = loop {
            let request = v1::GetMetadataRequest {
                topics: topics.to_vec(),
                // The data path must not depend on the controller.
                linearizable: false,
            };
            match client.get_metadata(self.request(request)).await {
                Ok(answer) => {
                    let answer = answer.into_inner().metadata.unwrap_or_default();
                    let taken_up = self.heard(&address, topics, answer);
                    return taken_up.map_err(|error| (None, error));
                }
                Err(status) if is_unsent(&status) => match attempts.next() {
                    Some(attempt) => tokio::time::sleep(UNSENT_WAIT * attempt).await,
                    None => break status,
                },
                Err(status) => break status,
            }
        };
        let made_here = std::error::Error::source(&status).is_some();
        let cause = made_here.then(|| Cause::of(&status));
        Err((cause, ApiError::from(status)))
    }

    /// Applies the leader hint in a broker's error. Returns the leader if it is new.
    pub(crate) fn hint(&self, topic: &str, partition: u32, error: &ApiError) -> Option<Leader> {
        if error.reason != Reason::NotLeaderOrFollower {
            return None;
        }
        let mut metadata = self
            .metadata
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        Arc::make_mut(&mut metadata).hint(topic, partition, error)
    }

    /// Caches a broker's metadata for `topics`, or for all topics if that is empty.
    ///
    /// # Errors
    /// It belongs to another cluster.
    pub(crate) fn heard(
        &self,
        address: &str,
        topics: &[String],
        answer: v1::ClusterMetadata,
    ) -> Result<Arc<Metadata>, ApiError> {
        let mut metadata = self
            .metadata
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        self.check_cluster(address, &metadata, &answer)?;
        Arc::make_mut(&mut metadata).update(topics, answer);
        Ok(Arc::clone(&metadata))
    }

    /// Refuses an address where another cluster answers, and leaves it out until that changes.
    fn check_cluster(
        &self,
        address: &str,
        known: &Metadata,
        answer: &v1::ClusterMetadata,
    ) -> Result<(), ApiError> {
        let mut strangers = self
            .strangers
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let Err(error) = known.check_cluster(address, answer) else {
            strangers.remove(address);
            drop(strangers);
            let mut replaced_since = self
                .replaced_since
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            *replaced_since = None;
            drop(replaced_since);
            let mut answered = self.answered.lock().unwrap_or_else(PoisonError::into_inner);
            answered.get_or_insert_with(|| address.to_owned());
            return Ok(());
        };
        if strangers.insert(address.to_owned()) {
            tracing::warn!("{}", error.message);
        }
        Err(error)
    }

    /// The same for an answer that is not cached.
    pub(crate) fn check_answer(
        &self,
        line: &Line,
        answer: &v1::ClusterMetadata,
    ) -> Result<(), ApiError> {
        self.check_cluster(line.address(), &self.metadata(), answer)
    }

    /// A request with the client's request timeout.
    pub(crate) fn request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.set_timeout(self.settings.request_timeout);
        request
    }

    /// A request with a short deadline, for optional information.
    pub(crate) fn short_request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.set_timeout(self.settings.request_timeout.min(PATIENCE_WITH_DETAILS));
        request
    }

    /// The addresses of all known brokers, with the bootstrap addresses last.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let mut addresses: Vec<String> =
            self.metadata().addresses().map(ToOwned::to_owned).collect();
        addresses.sort_indirect();
        for address in &self.bootstrap {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        addresses
    }
}

/// Why a connection to a broker failed.
enum Cause {
    Tls(TlsProblem),
    /// A message from the operating system or an intermediary.
    Other(String),
}

impl Cause {
    fn of(error: &(dyn std::error::Error + 'static)) -> Self {
        match TlsProblem::of(error) {
            Some(problem) => Self::Tls(problem),
            None => Self::Other(root_cause(error)),
        }
    }

    /// The error of a client that tried these addresses.
    fn at(self, addresses: String) -> Error {
        match self {
            Self::Tls(problem) => Error::Tls { addresses, problem },
            Self::Other(problem) => Error::Connect { addresses, problem },
        }
    }
}

/// The message of the innermost error, such as "Connection refused". The outer errors only name the
/// layers that it passed.
pub(crate) fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    match error.source() {
        Some(source) => root_cause(source),
        None if error.is::<tokio::time::error::Elapsed>() => "no connection in time".to_owned(),
        None => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use futures::stream::BoxStream;
    use tokio::net::TcpListener;
    use tokio_stream::wrappers::TcpListenerStream;
    use tokio_util::task::AbortOnDropHandle;
    use tonic::transport::Server;
    use tonic::{Request, Response, Status};
    use v1::cluster_service_server::{ClusterService, ClusterServiceServer};

    use super::*;

    /// Clients of one broker.
    const CLIENTS: usize = 20;

    /// A broker that knows every topic, and counts how often it is asked.
    struct Broker {
        address: String,
        asked: Arc<AtomicUsize>,
        _server: AbortOnDropHandle<()>,
    }

    impl Broker {
        async fn start() -> Self {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap().to_string();
            let asked = Arc::default();
            let service = ClusterServiceServer::new(Asked(Arc::clone(&asked)));
            let server = Server::builder().add_service(service);
            let serving = server.serve_with_incoming(TcpListenerStream::new(listener));
            let server = tokio::spawn(async { serving.await.unwrap() });
            Self {
                address,
                asked,
                _server: AbortOnDropHandle::new(server),
            }
        }

        fn client(&self) -> Cluster {
            Cluster::new(vec![self.address.clone()], Settings::default())
        }

        /// How often it was asked since this was called last.
        fn asked(&self) -> usize {
            self.asked.swap(0, Ordering::SeqCst)
        }
    }

    struct Asked(Arc<AtomicUsize>);

    #[tonic::async_trait]
    impl ClusterService for Asked {
        async fn get_metadata(
            &self,
            request: Request<v1::GetMetadataRequest>,
        ) -> Result<Response<v1::GetMetadataResponse>, Status> {
            self.0.fetch_add(1, Ordering::SeqCst);
            let topics = request.into_inner().topics.into_iter();
            let topics = topics.map(|name| v1::TopicMetadata {
                name,
                topic_id: vec![1; 16].into(),
                ..v1::TopicMetadata::default()
            });
            let metadata = v1::ClusterMetadata {
                topics: topics.collect(),
                ..v1::ClusterMetadata::default()
            };
            Ok(Response::new(v1::GetMetadataResponse {
                metadata: Some(metadata),
            }))
        }

        type WatchMetadataStream = BoxStream<'static, Result<v1::WatchMetadataResponse, Status>>;

        async fn watch_metadata(
            &self,
            _: Request<v1::WatchMetadataRequest>,
        ) -> Result<Response<Self::WatchMetadataStream>, Status> {
            Err(Status::unimplemented("not in this broker"))
        }

        async fn describe_cluster(
            &self,
            _: Request<v1::DescribeClusterRequest>,
        ) -> Result<Response<v1::DescribeClusterResponse>, Status> {
            Err(Status::unimplemented("not in this broker"))
        }
    }

    #[test]
    fn a_cluster_that_is_gone_gives_way_to_the_one_that_answers() {
        let cluster = Cluster::new(vec!["one:1".to_owned()], Settings::default());
        let answer = |id: u8| v1::ClusterMetadata {
            cluster_id: vec![id; 16].into(),
            ..v1::ClusterMetadata::default()
        };
        cluster.heard("one:1", &[], answer(1)).unwrap();
        cluster.heard("one:1", &[], answer(2)).unwrap_err();
        assert!(!cluster.is_replaced(), "its brokers may be back soon");
        *cluster.replaced_since.lock().unwrap() = Instant::now().checked_sub(REPLACED_AFTER);
        assert!(cluster.is_replaced());
        cluster.heard("one:1", &[], answer(2)).unwrap();
        cluster.heard("one:1", &[], answer(1)).unwrap_err();
    }

    #[tokio::test]
    async fn consumers_of_one_client_ask_once_where_those_of_many_ask_each() {
        let broker = Broker::start().await;
        let (one, topics) = (broker.client(), ["a".to_owned(), "b".to_owned()]);
        let many: Vec<_> = (0..CLIENTS).map(|_| broker.client()).collect();
        // All consumers repeatedly need metadata that is newer than their suspicion.
        for _ in 0..3 {
            let doubted_at = Instant::now();
            let together = (0..CLIENTS).map(|_| one.refresh_unless_since(&topics, doubted_at));
            for metadata in join_all(together).await {
                assert!(metadata.unwrap().topic("b").is_some());
            }
            // One more asks after the others have their answer.
            one.refresh_unless_since(&topics[1..], doubted_at)
                .await
                .unwrap();
            assert_eq!(broker.asked(), 1);
            let apart = many
                .iter()
                .map(|client| client.refresh_unless_since(&topics, doubted_at));
            assert!(join_all(apart).await.iter().all(Result::is_ok));
            assert_eq!(broker.asked(), CLIENTS);
        }
    }

    #[tokio::test]
    async fn what_is_older_or_of_other_topics_is_asked_for() {
        let broker = Broker::start().await;
        let (client, topics) = (broker.client(), ["a".to_owned(), "b".to_owned()]);
        let start = Instant::now();
        for (topics, since, requests) in [
            (&topics[..1], start, 1),
            (&topics[..1], start, 0),
            (&topics[..], start, 1),
            (&topics[1..], start, 0),
        ] {
            client.refresh_unless_since(topics, since).await.unwrap();
            assert_eq!(broker.asked(), requests, "{topics:?}");
        }
        client
            .refresh_unless_since(&topics, Instant::now())
            .await
            .unwrap();
        assert_eq!(broker.asked(), 1, "newer than what is known");
    }

    #[tokio::test]
    async fn who_is_not_answered_leaves_the_question_to_the_next() {
        let broker = Broker::start().await;
        let nowhere = Cluster::new(vec!["127.0.0.1:1".to_owned()], Settings::default());
        let (start, topics) = (Instant::now(), ["a".to_owned()]);
        let error = nowhere
            .refresh_unless_since(&topics, start)
            .await
            .unwrap_err();
        assert!(error.to_string().contains("127.0.0.1:1"), "{error}");
        let found = Cluster {
            bootstrap: vec![broker.address.clone()],
            ..nowhere
        };
        assert!(found.refresh_unless_since(&topics, start).await.is_ok());
        assert_eq!(broker.asked(), 1);
    }
}
