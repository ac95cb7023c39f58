//! An app: its inputs, its settings, and the ways to run it.

use std::marker::PhantomData;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use super::{Everywhere, SharedGraph, Stream, Table};
use crate::runtime::{self, Settings, Until};
use crate::steps::source;
use crate::topology::{Graph, Node};
use crate::{
    Backend, Client, Compression, Credentials, Delivery, Error, Key, Running, Summary, TestDriver,
    Tls, Topic, Value,
};

/// What happens to a record that cannot be decoded, or for which a function fails or panics.
///
/// Some events have no record: results of windows, matches and changes of a table.
/// If a function fails for one of them, the app always ends with
/// [`Error::Step`], and the corrected program gets the event again.
///
/// A record that makes a function panic is dropped at the last operator on its way that waits for
/// order, or for its whole stage if there is none. Earlier operators and other branches keep it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnUnreadable {
    /// It goes to the topic `<app>-dead`. The app ends only if more records go there than
    /// [`App::max_dead_per_thousand`] allows.
    Dead,
    /// The app ends with an error that names the record.
    Stop,
}

/// A stream processing program. All running instances with the same name share its work.
#[must_use]
pub struct App {
    settings: Settings,
    graph: SharedGraph,
}

impl App {
    /// The name is also that of the app's consumer group, and begins the names of its topics. It
    /// may have letters, digits, `-` and `_`.
    pub fn new(name: &str) -> Self {
        Self {
            settings: Settings::new(name),
            graph: SharedGraph::default(),
        }
    }

    /// The number of threads that run tasks. One for each core unless set.
    pub fn workers(mut self, workers: usize) -> Self {
        self.settings.workers = workers;
        self
    }

    /// Where state is kept. Unless set, on disk in the first free folder under
    /// `~/.cache/highwater/apps/<app>`, which follows `XDG_CACHE_HOME`.
    pub fn state(mut self, backend: Backend) -> Self {
        self.settings.backend = Some(backend);
        self
    }

    /// Roughly how much state each worker keeps decoded in memory, counted by its stored size.
    /// 256 MiB unless set. Collections of small values take several times their stored size.
    ///
    /// In memory in addition are the keys and times of open windows, timers, buffered events and
    /// entries that expire, the keys of the left rows of `join_on`, and changes on their way to the
    /// brokers and the disk. An operator that depends on order also keeps about 16 MiB of the
    /// events that wait for their turn, for each input of each task.
    pub fn cache_bytes(mut self, bytes: usize) -> Self {
        self.settings.cache_bytes = bytes;
        self
    }

    /// How many other instances follow the state of each task, so that they can take over without
    /// restoring it. None unless set.
    pub fn standbys(mut self, standbys: u32) -> Self {
        self.settings.standbys = standbys;
        self
    }

    /// How often results become visible. Every 100 ms unless set, and earlier if there are many.
    pub fn commit_every(mut self, interval: Duration) -> Self {
        self.settings.commit_interval = interval;
        self
    }

    /// How long an instance may be silent before others take its tasks. 10 s unless set.
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        self.settings.session_timeout = timeout;
        self
    }

    /// Lets this instance keep its tasks if it restarts within the session timeout. Each instance
    /// needs its own id.
    pub fn instance_id(mut self, id: &str) -> Self {
        self.settings.instance_id = Some(id.to_owned());
        self
    }

    /// [`Delivery::ExactlyOnce`] unless set.
    pub fn delivery(mut self, delivery: Delivery) -> Self {
        self.settings.delivery = delivery;
        self
    }

    /// What happens to records that cannot be processed. [`OnUnreadable::Dead`] unless set.
    pub fn unreadable(mut self, on_unreadable: OnUnreadable) -> Self {
        self.settings.tolerance.on_unreadable = on_unreadable;
        self
    }

    /// How many of 1,000 consecutive records of a partition may go to the dead topic. One more ends
    /// the app, because the program is then probably wrong. 500 unless set; 1,000 is no limit.
    /// Null values that a stream cannot read do not count, nor do replayed records.
    pub fn max_dead_per_thousand(mut self, records: usize) -> Self {
        self.settings.tolerance.max_dead_per_thousand = records;
        self
    }

    /// Treats an event as late if an earlier [`App::run_to_end`] has closed its result. Unless set,
    /// such an event ends the app with [`Error::Closed`].
    pub fn allow_late_after_end(mut self) -> Self {
        self.settings.tolerance.allows_late_after_end = true;
        self
    }

    /// States that keys of the type named `old` have the same bytes as those of the type `new`, so
    /// that operators still find their state. Otherwise an app refuses to start with another type
    /// of key. Give the names as that error shows them. The call can go after one start.
    pub fn renamed_key_type(self, old: &str, new: &str) -> Self {
        let names = (old.to_owned(), new.to_owned());
        self.graph.lock().renamed_key_types.push(names);
        self
    }

    /// How long one call of a function may take. A longer one ends this instance with an error that
    /// names the operator, and other instances take its tasks. One minute unless set. For calls
    /// that wait for something, use [`Stream::map_async`].
    pub fn max_call_time(mut self, time: Duration) -> Self {
        self.settings.max_call_time = time;
        self
    }

    /// How all that the app writes is compressed: results, repartitioned events and state. Not at
    /// all unless set.
    pub fn compression(mut self, compression: Compression) -> Self {
        self.settings.compression = compression;
        self
    }

    /// Serves `/metrics`, `/livez` and `/readyz` over HTTP at an address such as `"0.0.0.0:9400"`.
    /// They need no login.
    pub fn http(mut self, address: &str) -> Self {
        self.settings.http = Some(address.to_owned());
        self
    }

    /// Lets [`App::run`], [`App::catch_up`] and [`App::run_to_end`] connect with TLS.
    pub fn tls(mut self, tls: Tls) -> Self {
        self.settings.tls = Some(AssertUnwindSafe(tls));
        self
    }

    /// Lets [`App::run`], [`App::catch_up`] and [`App::run_to_end`] log in.
    pub fn credentials(mut self, credentials: Credentials) -> Self {
        self.settings.credentials = Some(AssertUnwindSafe(credentials));
        self
    }

    /// Reads each record of a topic as an event.
    ///
    /// Operators that work by key expect each record in the partition that murmur2 gives for its
    /// key, as with Highwater's and Kafka's Java producer. If a record is elsewhere, the app
    /// repartitions the topic. See [`Topic::repartition`].
    ///
    /// A record whose value is null goes to the dead topic, unless the topic has
    /// [`Topic::skip_nulls`].
    pub fn stream<K: Key, V: Value>(&self, topic: &Topic<K, V>) -> Stream<K, V> {
        self.read(topic, source::stream(topic))
    }

    /// Like [`App::stream`], but a record whose value is null is an event with the value `None`.
    pub fn stream_with_nulls<K: Key, V: Value>(&self, topic: &Topic<K, V>) -> Stream<K, Option<V>> {
        self.read(topic, source::stream_with_nulls(topic))
    }

    /// Reads a topic as a table. The last record of a key wins, and a null value deletes the key.
    pub fn table<K: Key, V: Value>(&self, topic: &Topic<K, V>) -> Table<K, V> {
        Table::new(self.read(topic, source::table(topic)))
    }

    /// Keeps a whole topic in the memory of each instance, for [`Stream::with_everywhere`].
    pub fn table_everywhere<K: Key, V: Value>(&self, topic: &Topic<K, V>) -> Everywhere<K, V> {
        Everywhere::new(&self.graph, topic)
    }

    /// A topic has one committed offset, so it has one source.
    fn read<K: Key, V: Value, E: Value>(&self, topic: &Topic<K, V>, node: Node) -> Stream<K, E> {
        let mut graph = self.graph.lock();
        let is_table = |node: &Node| node.reading().map(|reading| reading.is_table);
        if let Some((index, earlier)) = graph.sources.get(topic.name()) {
            let is_same = earlier
                .downcast_ref::<(Topic<K, V>, PhantomData<E>)>()
                .is_some_and(|(earlier, _)| topic.is_same(earlier));
            if is_same && is_table(&graph.nodes[*index]) == is_table(&node) {
                return Stream::new(&self.graph, *index);
            }
            graph.problems.push(format!(
                "it reads the topic {} in two ways. Read it once and use the result twice; \
                 `latest()` makes a table of a stream",
                topic.name()
            ));
        }
        let index = graph.add(node);
        let typed = Box::new((topic.clone(), PhantomData::<E>));
        graph
            .sources
            .insert(topic.name().to_owned(), (index, typed));
        Stream::new(&self.graph, index)
    }

    /// Runs an instance of the app until Ctrl-C or SIGTERM. `brokers` is one or more addresses with
    /// commas between them.
    pub async fn run(self, brokers: &str) -> Result<(), Error> {
        let client = self.settings.connect(brokers).await?;
        self.start(&client).await?.until_signal().await.map(drop)
    }

    /// Checks the app against its topics and its stored state, creates the topics that it needs,
    /// and starts an instance in the background. A takeover from running instances and a backfill
    /// happen in the background too, so [`Running::wait`] returns their errors.
    pub async fn start(self, client: &Client) -> Result<Running, Error> {
        runtime::start(client, self.take_graph(), self.settings, Until::Stopped).await
    }

    /// Processes the records that exist now and returns. Windows, joins and timers stay open for
    /// the next run, as after a stop. So a job that runs each night gives the same results as an
    /// app that runs all the time, except that a record that is on its way during one run can be a
    /// straggler in the next. No other instance of the app may be running.
    pub async fn catch_up(self, brokers: &str) -> Result<Summary, Error> {
        let client = self.settings.connect(brokers).await?;
        self.catch_up_on(&client).await
    }

    /// Like [`App::catch_up`], with a client that is already connected.
    pub async fn catch_up_on(self, client: &Client) -> Result<Summary, Error> {
        self.run_bounded(client, Until::CaughtUp).await
    }

    /// Like [`App::catch_up`] for input that is complete: it then also closes all windows and fires
    /// all timers. Rows expire only up to the newest time of the input.
    ///
    /// A later run continues with the same tables. If it meets an event for a result that was
    /// closed in this way, it ends with [`Error::Closed`] before it commits that event.
    pub async fn run_to_end(self, brokers: &str) -> Result<Summary, Error> {
        let client = self.settings.connect(brokers).await?;
        self.run_to_end_on(&client).await
    }

    /// Like [`App::run_to_end`], with a client that is already connected.
    pub async fn run_to_end_on(self, client: &Client) -> Result<Summary, Error> {
        self.run_bounded(client, Until::EndOfInput).await
    }

    async fn run_bounded(self, client: &Client, until: Until) -> Result<Summary, Error> {
        let mut running = runtime::start(client, self.take_graph(), self.settings, until).await?;
        running.wait().await?;
        running.stop().await
    }

    /// Runs the app in a test, without a broker.
    pub fn test(self) -> TestDriver {
        TestDriver::new(
            self.take_graph(),
            self.settings.name,
            self.settings.tolerance,
        )
    }

    pub(crate) fn take_graph(&self) -> Graph {
        std::mem::take(&mut self.graph.lock())
    }
}
