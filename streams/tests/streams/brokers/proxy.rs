//! A TCP proxy in front of a broker, which can stall and cut its connections.

use std::io;

use highwater_broker::Broker;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::Cluster;

#[derive(Default)]
struct State {
    is_stalled: bool,
    packets_until_cut: Option<u32>,
    cuts: u32,
}

/// Its tasks end with the test's runtime.
#[derive(Clone, Default)]
pub(super) struct Proxy(watch::Sender<State>);

impl Proxy {
    /// A broker that advertises the proxy's address.
    pub(super) async fn with_cluster(partitions: u32) -> (Self, Cluster) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let advertised = address.clone();
        let broker = Broker::builder()
            .in_memory()
            .configure(|config| config.server.client.advertised = advertised);
        let (proxy, broker) = (Self::default(), broker.start().await.unwrap());
        tokio::spawn(proxy.clone().serve(listener, broker.address().to_owned()));
        (proxy, Cluster::at(&address, vec![broker], partitions).await)
    }

    /// While it is stalled, connections stay open and carry nothing.
    pub(super) fn set_stalled(&self, is_stalled: bool) {
        self.0.send_modify(|state| state.is_stalled = is_stalled);
    }

    /// Lets so many packets pass, loses the next, and closes all connections.
    pub(super) async fn cut_after(&self, packets: u32) {
        self.0
            .send_modify(|state| state.packets_until_cut = Some(packets));
        self.until(|state| state.packets_until_cut.is_none()).await;
    }

    async fn until(&self, holds: impl FnMut(&State) -> bool) {
        drop(self.0.subscribe().wait_for(holds).await);
    }

    async fn serve(self, listener: TcpListener, broker: String) {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(self.clone().connect(client, broker.clone()));
        }
    }

    async fn connect(self, mut client: TcpStream, broker: String) -> io::Result<()> {
        let cuts = self.0.borrow().cuts;
        let mut broker = TcpStream::connect(broker).await?;
        client.set_nodelay(true)?;
        broker.set_nodelay(true)?;
        let (client, broker) = (client.split(), broker.split());
        tokio::select! {
            ended = self.forward(client.0, broker.1) => ended,
            ended = self.forward(broker.0, client.1) => ended,
            () = self.until(|state| state.cuts > cuts) => Ok(()),
        }
    }

    async fn forward(&self, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
        let mut packet = vec![0; 64 << 10];
        loop {
            let bytes = from.read(&mut packet).await?;
            self.until(|state| !state.is_stalled).await;
            if bytes == 0 || self.0.send_if_modified(State::count_packet) {
                return Ok(());
            }
            to.write_all(&packet[..bytes]).await?;
        }
    }
}

impl State {
    /// Returns whether the cut happens at this packet.
    fn count_packet(&mut self) -> bool {
        let is_cut = self.packets_until_cut == Some(0);
        self.packets_until_cut = self.packets_until_cut.and_then(|left| left.checked_sub(1));
        self.cuts += u32::from(is_cut);
        is_cut
    }
}
