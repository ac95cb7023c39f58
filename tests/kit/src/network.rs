//! The network between the brokers of a cluster, or between a broker and its clients: it can be
//! cut, slowed down and broken, in one direction or in both.
//!
//! Each broker has a *door*, an address that the others use instead of its own. The door forwards
//! the bytes to the broker. It identifies the caller by the process that owns the other end of the
//! connection, so that each pair of brokers can be treated separately. That is looked up when a
//! test first touches the network.
//!
//! A *way* leads from one broker to another and carries the bytes of that direction on all
//! connections between the two, whichever broker opened them. While a way is cut, bytes wait. They
//! arrive when it is healed, like TCP retransmissions, and no connection gets an error.
//!
//! Clients, and brokers in the test's process, cannot be told apart, so their bytes take no way.
//! [`Network::close`], [`Network::set_stalled`] and [`Network::break_after`] act on the doors, and
//! so on every caller.
//!
//! Left out: loss, duplicates and reordering of packets, which TCP hides.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::{OnceCell, mpsc, watch};
use tokio::time::Instant;

use crate::socket_owner;

/// Bytes that are read in one go.
const CHUNK_BYTES: usize = 16 << 10;
/// Chunks that may be on their way on one connection and direction.
const CHUNKS_ON_THEIR_WAY: usize = 1_024;

/// How a way is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Condition {
    is_cut: bool,
    delay: Duration,
    /// How often all connections that use the way were broken.
    breaks: u64,
}

/// How the doors are, for every caller.
#[derive(Default)]
struct Doors {
    /// The brokers to which no connection leads.
    closed: Vec<u32>,
    is_stalled: bool,
    chunks_until_break: Option<u32>,
    /// How often all connections were broken.
    breaks: u64,
}

impl Doors {
    /// Returns whether all connections break at this chunk.
    fn count_chunk(&mut self) -> bool {
        let is_break = self.chunks_until_break == Some(0);
        self.chunks_until_break = self.chunks_until_break.and_then(|left| left.checked_sub(1));
        self.breaks += u64::from(is_break);
        is_break
    }
}

/// A way, by the numbers of its brokers.
type Way = (u32, u32);

struct Shared {
    doors: watch::Sender<Doors>,
    ways: BTreeMap<Way, watch::Sender<Condition>>,
    /// The ways of callers that are not brokers: always open.
    elsewhere: watch::Sender<Condition>,
    /// Processes by broker.
    processes: Mutex<BTreeMap<u32, u32>>,
    /// Whether a way was ever changed.
    is_touched: watch::Sender<bool>,
    /// Those through any door, until then.
    connections: Mutex<Vec<Weak<Connection>>>,
}

/// A proxy in front of each broker, on a thread of its own. Dropping it closes all doors.
pub struct Network {
    shared: Arc<Shared>,
    doors: BTreeMap<u32, SocketAddr>,
    /// Taken in drop only.
    runtime: Option<Runtime>,
}

impl Network {
    /// Opens a door for each broker, given by its number and the address at which it listens for
    /// the others.
    ///
    /// # Errors
    /// When no port is free.
    pub fn new(brokers: &BTreeMap<u32, SocketAddr>) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        let numbers = || brokers.keys().copied();
        let ways = numbers().flat_map(|from| numbers().map(move |to| (from, to)));
        let shared = Arc::new(Shared {
            doors: watch::Sender::default(),
            ways: ways.map(|way| (way, watch::Sender::default())).collect(),
            elsewhere: watch::Sender::default(),
            processes: Mutex::default(),
            is_touched: watch::Sender::default(),
            connections: Mutex::default(),
        });
        let mut doors = BTreeMap::new();
        for (broker, address) in brokers {
            // The caller may be in another runtime, where it must not block on this one.
            let _context = runtime.enter();
            let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
            listener.set_nonblocking(true)?;
            let listener = TcpListener::from_std(listener)?;
            let door = listener.local_addr()?;
            runtime.spawn(serve_door(Arc::clone(&shared), listener, *broker, *address));
            doors.insert(*broker, door);
        }
        Ok(Self {
            shared,
            doors,
            runtime: Some(runtime),
        })
    }

    /// The address at which others reach a broker.
    #[must_use]
    pub fn door(&self, broker: u32) -> SocketAddr {
        self.doors[&broker]
    }

    /// From now on this process is the broker, or none is.
    pub fn set_process(&self, broker: u32, process_id: Option<u32>) {
        let mut processes = self.shared.processes.lock().expect("nobody panics with it");
        match process_id {
            Some(process_id) => processes.insert(broker, process_id),
            None => processes.remove(&broker),
        };
    }

    /// Lets no more bytes through from one broker to another; those the other way still pass.
    pub fn cut(&self, from: u32, to: u32) {
        self.change(|way| way == (from, to), |condition| condition.is_cut = true);
    }

    /// Lets no more bytes through between two groups of brokers. Brokers that are in neither reach
    /// all.
    pub fn part(&self, some: &[u32], others: &[u32]) {
        let between = |(from, to): Way| {
            some.contains(&from) && others.contains(&to)
                || others.contains(&from) && some.contains(&to)
        };
        self.change(between, |condition| condition.is_cut = true);
    }

    /// Cuts a broker off from all others.
    pub fn isolate(&self, broker: u32) {
        let others: Vec<_> = self
            .doors
            .keys()
            .copied()
            .filter(|other| *other != broker)
            .collect();
        self.part(&[broker], &others);
    }

    /// Makes bytes take `delay` on each way.
    pub fn delay(&self, delay: Duration) {
        self.change(|_| true, |condition| condition.delay = delay);
    }

    /// Breaks all connections between two brokers.
    pub fn break_connections(&self, one: u32, other: u32) {
        let between = |way: Way| way == (one, other) || way == (other, one);
        self.change(between, |condition| condition.breaks += 1);
    }

    /// Opens every way, without delay.
    pub fn heal(&self) {
        self.change(
            |_| true,
            |condition| {
                condition.is_cut = false;
                condition.delay = Duration::ZERO;
            },
        );
    }

    /// Ends the connections to these brokers, new ones too, and opens the doors of all others.
    pub fn close(&self, brokers: &[u32]) {
        let doors = &self.shared.doors;
        doors.send_modify(|doors| doors.closed = brokers.to_vec());
    }

    /// While it is stalled, connections stay open and carry nothing.
    pub fn set_stalled(&self, is_stalled: bool) {
        let doors = &self.shared.doors;
        doors.send_modify(|doors| doors.is_stalled = is_stalled);
    }

    /// Lets so many chunks of bytes pass, loses the next, and breaks all connections.
    pub async fn break_after(&self, chunks: u32) {
        let shared = &self.shared;
        shared
            .doors
            .send_modify(|doors| doors.chunks_until_break = Some(chunks));
        shared
            .until_doors(|doors| doors.chunks_until_break.is_none())
            .await;
    }

    fn change(&self, wanted: impl Fn(Way) -> bool, change: impl Fn(&mut Condition)) {
        self.shared.touch();
        for (way, condition) in &self.shared.ways {
            if wanted(*way) {
                condition.send_modify(&change);
            }
        }
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network")
            .field("doors", &self.doors)
            .finish_non_exhaustive()
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // A network may be dropped in a context that must not block.
            runtime.shutdown_background();
        }
    }
}

impl Shared {
    async fn until_doors(&self, holds: impl FnMut(&Doors) -> bool) {
        drop(self.doors.subscribe().wait_for(holds).await);
    }

    fn way(&self, from: Option<u32>, to: Option<u32>) -> watch::Receiver<Condition> {
        let known = from.zip(to).and_then(|way| self.ways.get(&way));
        known.unwrap_or(&self.elsewhere).subscribe()
    }

    /// Finds out between whom all connections are, as long as they are open.
    fn touch(&self) {
        let mut connections = self.connections.lock().expect("nobody panics with it");
        for connection in connections.drain(..).filter_map(|it| it.upgrade()) {
            // No other task sets this before the network is touched.
            let _ = connection.ways.set(connection.find_ways());
        }
        self.is_touched.send_replace(true);
    }

    /// Notes a connection to look at when the network is touched; later ones are looked at as they
    /// come.
    fn note(&self, connection: &Arc<Connection>) {
        let mut connections = self.connections.lock().expect("nobody panics with it");
        if !*self.is_touched.borrow() {
            connections.retain(|known| known.strong_count() > 0);
            connections.push(Arc::downgrade(connection));
        }
    }

    fn is_cut_anywhere(&self) -> bool {
        self.ways.values().any(|way| way.borrow().is_cut)
    }

    /// The broker whose process has the other end of the connection to a door.
    fn who_knocks(&self, stranger: SocketAddr, door: SocketAddr) -> Option<u32> {
        let socket = socket_owner::inode(stranger, door)?;
        let processes = self
            .processes
            .lock()
            .expect("nobody panics with it")
            .clone();
        let knocking = processes
            .into_iter()
            .find(|(_, process)| socket_owner::owns(*process, socket));
        knocking.map(|(broker, _)| broker)
    }
}

/// A connection from a door to its broker.
struct Connection {
    shared: Arc<Shared>,
    stranger: SocketAddr,
    door: SocketAddr,
    broker: u32,
    ways: OnceCell<Ways>,
}

/// The ways of a connection: to the broker of the door and back.
struct Ways {
    there: watch::Receiver<Condition>,
    back: watch::Receiver<Condition>,
}

#[derive(Clone, Copy)]
enum Direction {
    There,
    Back,
}

impl Connection {
    /// Finds out between whom the connection is.
    fn find_ways(&self) -> Ways {
        let shared = &self.shared;
        let who = shared.who_knocks(self.stranger, self.door);
        Ways {
            there: shared.way(who, Some(self.broker)),
            back: shared.way(Some(self.broker), who),
        }
    }

    async fn ways(self: &Arc<Self>) -> Result<&Ways> {
        let find = async || {
            // Scanning the files of processes is slow, so it must not block other connections.
            let this = Arc::clone(self);
            tokio::task::spawn_blocking(move || this.find_ways()).await
        };
        Ok(self.ways.get_or_try_init(find).await?)
    }

    /// Waits until a direction is not cut; returns how long bytes take.
    async fn opened(self: &Arc<Self>, direction: Direction) -> Result<Duration> {
        if !*self.shared.is_touched.borrow() {
            return Ok(Duration::ZERO);
        }
        let ways = self.ways().await?;
        let mut way = match direction {
            Direction::There => ways.there.clone(),
            Direction::Back => ways.back.clone(),
        };
        Ok(way.wait_for(|condition| !condition.is_cut).await?.delay)
    }

    /// Returns when all connections between the two are broken from now on.
    async fn broken(self: &Arc<Self>) -> Result<()> {
        let mut is_touched = self.shared.is_touched.subscribe();
        let breaks = if *is_touched.borrow_and_update() {
            self.ways().await?.there.borrow().breaks
        } else {
            is_touched.changed().await?;
            0
        };
        let mut there = self.ways().await?.there.clone();
        there
            .wait_for(|condition| condition.breaks > breaks)
            .await?;
        Ok(())
    }
}

/// Passes on what comes to the door of a broker.
async fn serve_door(shared: Arc<Shared>, listener: TcpListener, broker: u32, address: SocketAddr) {
    while let Ok((stream, stranger)) = listener.accept().await {
        let connection = Arc::new(Connection {
            shared: Arc::clone(&shared),
            stranger,
            door: listener.local_addr().expect("it listens"),
            broker,
            ways: OnceCell::new(),
        });
        shared.note(&connection);
        tokio::spawn(async move {
            let breaks = connection.shared.doors.borrow().breaks;
            let is_ended = |doors: &Doors| doors.breaks > breaks || doors.closed.contains(&broker);
            tokio::select! {
                biased;
                () = connection.shared.until_doors(is_ended) => {}
                // Failures of a connection are for those who use it: both ends are closed.
                _ = carry(stream, address, &connection) => {}
            }
        });
    }
}

/// Carries bytes in both directions until one end closes or the connection is broken.
async fn carry(near: TcpStream, address: SocketAddr, connection: &Arc<Connection>) -> Result<()> {
    let mut broken = pin!(connection.broken());
    // Brokers keep connecting to one that is down. While nothing is cut, they are refused at once,
    // and the caller is not looked up.
    if connection.shared.is_cut_anywhere() {
        // To connect takes packets in both directions.
        for direction in [Direction::There, Direction::Back] {
            tokio::select! {
                opened = connection.opened(direction) => opened?,
                done = &mut broken => return done,
            };
        }
    }
    let far = TcpStream::connect(address)
        .await
        .context("nobody listens")?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let (near_reader, near_writer) = near.into_split();
    let (far_reader, far_writer) = far.into_split();
    tokio::select! {
        biased;
        done = broken => done,
        done = pass(near_reader, far_writer, connection, Direction::There) => done,
        done = pass(far_reader, near_writer, connection, Direction::Back) => done,
    }
}

/// Passes bytes on in one direction until the end of them.
async fn pass(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    connection: &Arc<Connection>,
    direction: Direction,
) -> Result<()> {
    let (sender, mut chunks) = mpsc::channel::<(Instant, Bytes)>(CHUNKS_ON_THEIR_WAY);
    let reading = async move {
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            let read = from.read(&mut chunk).await.unwrap_or(0);
            let bytes = Bytes::copy_from_slice(&chunk[..read]);
            // The end of the stream travels the same way, as an empty chunk.
            if sender.send((Instant::now(), bytes)).await.is_err() || read == 0 {
                return std::future::pending::<()>().await;
            }
        }
    };
    let writing = async {
        while let Some((read_at, bytes)) = chunks.recv().await {
            let delay = connection.opened(direction).await?;
            if !delay.is_zero() {
                tokio::time::sleep_until(read_at + delay).await;
                connection.opened(direction).await?;
            }
            let shared = &connection.shared;
            shared.until_doors(|doors| !doors.is_stalled).await;
            if bytes.is_empty() || shared.doors.send_if_modified(Doors::count_chunk) {
                break;
            }
            to.write_all(&bytes).await?;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        () = reading => Ok(()),
        done = writing => done,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::in_time;

    /// Long enough for a byte that passes all the same.
    const NOTHING_COMES: Duration = Duration::from_millis(100);

    /// Two brokers: this process is the first, and a listener here, in no process that is known,
    /// the second.
    struct Pair {
        network: Network,
        near: TcpStream,
        far: TcpStream,
    }

    impl Pair {
        async fn new() -> Self {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let nowhere = crate::ReservedPort::new().address();
            let brokers = BTreeMap::from([(1, nowhere), (2, listener.local_addr().unwrap())]);
            let network = Network::new(&brokers).unwrap();
            network.set_process(1, Some(std::process::id()));
            let mut near = TcpStream::connect(network.door(2)).await.unwrap();
            let (mut far, _) = listener.accept().await.unwrap();
            // From then on the network knows between whom the connection is.
            passes(&mut near, &mut far).await;
            Self { network, near, far }
        }
    }

    async fn passes(from: &mut TcpStream, to: &mut TcpStream) {
        from.write_all(b"x").await.unwrap();
        arrives(to).await;
    }

    async fn arrives(to: &mut TcpStream) {
        assert_eq!(in_time(to.read_u8()).await.unwrap(), b'x');
    }

    async fn ends(end: &mut TcpStream) {
        assert_eq!(in_time(end.read(&mut [0])).await.unwrap(), 0);
    }

    async fn is_held(from: &mut TcpStream, to: &mut TcpStream) {
        from.write_all(b"x").await.unwrap();
        assert!(
            tokio::time::timeout(NOTHING_COMES, to.read_u8())
                .await
                .is_err()
        );
    }

    #[tokio::test]
    async fn a_cut_way_holds_bytes_until_it_is_healed_and_the_other_one_does_not() {
        let mut pair = Pair::new().await;
        passes(&mut pair.near, &mut pair.far).await;
        passes(&mut pair.far, &mut pair.near).await;
        pair.network.cut(1, 2);
        is_held(&mut pair.near, &mut pair.far).await;
        passes(&mut pair.far, &mut pair.near).await;
        pair.network.heal();
        arrives(&mut pair.far).await;
        pair.network.isolate(2);
        is_held(&mut pair.near, &mut pair.far).await;
        is_held(&mut pair.far, &mut pair.near).await;
        pair.network.heal();
        arrives(&mut pair.far).await;
        arrives(&mut pair.near).await;
    }

    #[tokio::test]
    async fn bytes_take_the_delay() {
        let mut pair = Pair::new().await;
        pair.network.delay(Duration::from_millis(150));
        let sent_at = Instant::now();
        passes(&mut pair.near, &mut pair.far).await;
        assert!(sent_at.elapsed() >= Duration::from_millis(150));
    }

    #[tokio::test]
    async fn broken_connections_end_on_both_sides() {
        let mut pair = Pair::new().await;
        pair.network.break_connections(2, 1);
        ends(&mut pair.near).await;
        ends(&mut pair.far).await;
    }

    #[tokio::test]
    async fn a_closed_door_ends_old_and_new_connections() {
        let mut pair = Pair::new().await;
        pair.network.close(&[1]);
        passes(&mut pair.near, &mut pair.far).await;
        pair.network.close(&[2]);
        ends(&mut pair.near).await;
        ends(&mut pair.far).await;
        ends(&mut TcpStream::connect(pair.network.door(2)).await.unwrap()).await;
    }

    #[tokio::test]
    async fn a_stall_holds_bytes_and_a_break_loses_the_chunk_that_it_counted_to() {
        let mut pair = Pair::new().await;
        pair.network.set_stalled(true);
        is_held(&mut pair.near, &mut pair.far).await;
        pair.network.set_stalled(false);
        arrives(&mut pair.far).await;
        tokio::join!(biased; pair.network.break_after(1), async {
            passes(&mut pair.near, &mut pair.far).await;
            pair.near.write_all(b"x").await.unwrap();
            ends(&mut pair.far).await;
        });
    }

    #[tokio::test]
    async fn the_end_of_a_connection_passes_no_cut() {
        let mut pair = Pair::new().await;
        pair.network.cut(1, 2);
        drop(pair.near);
        assert!(
            tokio::time::timeout(NOTHING_COMES, pair.far.read_u8())
                .await
                .is_err()
        );
        pair.network.heal();
        ends(&mut pair.far).await;
    }
}
