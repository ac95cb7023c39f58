//! Connections with TLS to other brokers.
//!
//! The name lookup, each connection attempt and the handshake have separate timeouts. A resolver
//! needs several seconds to notice a silent name server, and that must not be mistaken for a silent
//! broker. The last working address is kept, and is tried while a lookup is slow.

use std::collections::HashMap;
use std::fmt;
use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use highwater_proto::BrokerId;
use highwater_storage::mutex::lock;
use http::Uri;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::{Revocable, Tls, broker_name};

type Secured = Revocable<TlsStream<TcpStream>>;

/// Addresses of one name that are tried. Brokers have one or two.
const MAX_ADDRESSES: usize = 8;

/// How long each part of connecting may take.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// Looking up a name. Resolvers ask the next name server after 5 s, and begin again
    /// (`resolv.conf(5)`).
    pub(super) look_up: Duration,
    /// The same, if a working address is known.
    pub(super) look_up_again: Duration,
    /// Connecting to one address. A broker that does not answer by then is not up.
    pub(super) connect: Duration,
    /// The handshake, which needs some milliseconds of a processor on both sides; more where these
    /// are busy.
    pub(super) handshake: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            look_up: Duration::from_secs(20),
            look_up_again: Duration::from_millis(500),
            connect: Duration::from_secs(1),
            handshake: Duration::from_secs(5),
        }
    }
}

pub(super) type LookUp = Pin<Box<dyn Future<Output = io::Result<Vec<SocketAddr>>> + Send>>;

/// Finds the addresses of a host, with this port.
type Resolver = Box<dyn Fn(String, u16) -> LookUp + Send + Sync>;

/// The resolver, and the last working addresses of other brokers.
pub(super) struct Directory {
    limits: Limits,
    resolver: Resolver,
    /// What worked last for each broker, by the host and port that it was found with.
    last: Mutex<HashMap<BrokerId, (String, u16, SocketAddr)>>,
}

impl fmt::Debug for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Directory").finish_non_exhaustive()
    }
}

impl Default for Directory {
    fn default() -> Self {
        Self::new(Limits::default(), |host, port| {
            Box::pin(async move {
                let found = tokio::net::lookup_host((host, port)).await?;
                Ok(found.collect())
            })
        })
    }
}

impl Directory {
    pub(super) fn new(
        limits: Limits,
        resolver: impl Fn(String, u16) -> LookUp + Send + Sync + 'static,
    ) -> Self {
        Self {
            limits,
            resolver: Box::new(resolver),
            last: Mutex::default(),
        }
    }

    fn last(&self, broker: BrokerId, host: &str, port: u16) -> Option<SocketAddr> {
        let last = lock(&self.last);
        let (of_host, of_port, address) = last.get(&broker)?;
        (of_host == host && *of_port == port).then_some(*address)
    }

    fn keep(&self, broker: BrokerId, host: &str, port: u16, address: SocketAddr) {
        let mut last = lock(&self.last);
        last.insert(broker, (host.to_owned(), port, address));
    }
}

/// Connects to one broker: a `tower` service from an address to a connection. The certificate
/// proves the broker's identity.
#[derive(Clone, Debug)]
pub struct Dial {
    tls: Tls,
    broker: BrokerId,
}

impl Dial {
    pub(super) fn new(tls: Tls, broker: BrokerId) -> Self {
        Self { tls, broker }
    }

    async fn connect(self, address: Uri) -> io::Result<Secured> {
        let host = address.host().unwrap_or_default();
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let port = address.port_u16().unwrap_or_default();
        if let Ok(ip) = host.parse::<IpAddr>() {
            return self.connect_to(SocketAddr::new(ip, port)).await;
        }
        let (stream, worked) = self.find(host, port).await?;
        self.tls.directory.keep(self.broker, host, port, worked);
        Ok(stream)
    }

    /// Connects to the first address of the host at which the broker is.
    async fn find(&self, host: &str, port: u16) -> io::Result<(Secured, SocketAddr)> {
        let directory = &self.tls.directory;
        let limits = &directory.limits;
        let mut looking_up = (directory.resolver)(host.to_owned(), port);
        let mut early = None;
        if let Some(last) = directory.last(self.broker, host, port) {
            early = tokio::time::timeout(limits.look_up_again, &mut looking_up)
                .await
                .ok();
            // The name is not known now, or not yet.
            if !matches!(&early, Some(Ok(_)))
                && let Ok(stream) = self.connect_to(last).await
            {
                return Ok((stream, last));
            }
        }
        let found = match early {
            Some(found) => found?,
            None => {
                let what = || format!("looking up the name {host}");
                in_time(limits.look_up, what, looking_up).await?
            }
        };
        let mut problem = io::Error::new(
            io::ErrorKind::NotFound,
            format!("the name {host} has no address"),
        );
        for address in found.into_iter().take(MAX_ADDRESSES) {
            match self.connect_to(address).await {
                Ok(stream) => return Ok((stream, address)),
                Err(error) => problem = error,
            }
        }
        Err(problem)
    }

    async fn connect_to(&self, address: SocketAddr) -> io::Result<Secured> {
        let limits = &self.tls.directory.limits;
        let what = || format!("connecting to {address}");
        let stream = in_time(limits.connect, what, TcpStream::connect(address)).await?;
        stream.set_nodelay(true)?;
        let name = ServerName::try_from(broker_name(self.broker))
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let config = Arc::clone(&self.tls.current.load().dial);
        let shaking_hands = TlsConnector::from(config).connect(name, stream);
        let what = || format!("the TLS handshake with {address}");
        let stream = in_time(limits.handshake, what, shaking_hands).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let chain = chain.to_vec();
        let checked = self.tls.current.load().check_broker(&chain);
        checked.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        Ok(Revocable::of_broker(&self.tls, stream, chain))
    }
}

/// The result of `work`, or an error that names it if it takes longer than `limit`.
async fn in_time<T>(
    limit: Duration,
    what: impl FnOnce() -> String,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    match tokio::time::timeout(limit, work).await {
        Ok(done) => done,
        Err(_) => Err(io::Error::new(
            io::ErrorKind::TimedOut,
            format!("{} takes longer than {limit:?}", what()),
        )),
    }
}

impl tower::Service<Uri> for Dial {
    type Response = TokioIo<Secured>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, address: Uri) -> Self::Future {
        let dial = self.clone();
        Box::pin(async move { dial.connect(address).await.map(TokioIo::new) })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use highwater_config::Config;
    use tokio::net::TcpListener;
    use tokio_stream::StreamExt as _;
    use tokio_util::sync::CancellationToken;

    use super::super::Side;
    use super::super::testing::{Authority, CertificateFolder};
    use super::*;
    use crate::net::{HalfOpenLimits, Listener};

    const PATIENT: Limits = Limits {
        look_up: Duration::from_secs(60),
        look_up_again: Duration::from_millis(10),
        connect: Duration::from_secs(60),
        handshake: Duration::from_secs(60),
    };

    /// A name server's answers, one for each question; after them it does not answer.
    fn answering(
        limits: Limits,
        answers: impl IntoIterator<Item = Vec<SocketAddr>>,
    ) -> Arc<Directory> {
        let answers: VecDeque<_> = answers.into_iter().collect();
        let answers = Mutex::new(answers);
        Arc::new(Directory::new(limits, move |host, port| {
            assert_eq!((host.as_str(), port), ("broker.test", 7411));
            let answer = answers.lock().unwrap().pop_front();
            Box::pin(async {
                match answer {
                    Some(answer) => Ok(answer),
                    None => std::future::pending().await,
                }
            })
        }))
    }

    /// Broker 1, which takes all connections, and the TLS of broker 2, which finds others by
    /// `directory`.
    async fn pair(directory: impl FnOnce(SocketAddr) -> Arc<Directory>) -> Dial {
        let authority = Authority::new();
        let tls =
            |id: u32| CertificateFolder::new(id, &[&format!("broker-{id}")], &authority).tls();
        let half_open = HalfOpenLimits::of(&Config::default().server);
        let listener = Listener::new("test", 8, half_open, CancellationToken::new())
            .with_tls(Some(tls(1).acceptor(Side::Peers)))
            .bind("127.0.0.1:0".parse().unwrap());
        let mut listener = listener.await.unwrap();
        let address = listener.address().unwrap().unwrap();
        tokio::spawn(async move { while listener.next().await.is_some() {} });
        let mut tls = tls(2);
        tls.directory = directory(address);
        tls.dial(BrokerId(1))
    }

    async fn connects(dial: &Dial) -> io::Result<()> {
        let uri = Uri::from_static("http://broker.test:7411");
        dial.clone().connect(uri).await.map(drop)
    }

    #[tokio::test]
    async fn a_name_server_that_needs_longer_than_a_broker_may_is_waited_for() {
        let limits = Limits {
            connect: Duration::from_secs(1),
            ..PATIENT
        };
        let dial = pair(|address| {
            Arc::new(Directory::new(limits, move |_, _| {
                Box::pin(async move {
                    tokio::time::sleep(limits.connect + Duration::from_millis(100)).await;
                    Ok(vec![address])
                })
            }))
        });
        connects(&dial.await).await.unwrap();
    }

    #[tokio::test]
    async fn an_address_that_is_silent_leaves_time_for_the_next() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let first = silent.local_addr().unwrap();
        let limits = Limits {
            handshake: Duration::from_secs(2),
            ..PATIENT
        };
        let dial = pair(|address| answering(limits, [vec![first, address]])).await;
        connects(&dial).await.unwrap();
    }

    #[tokio::test]
    async fn the_address_that_worked_last_is_used_while_no_name_server_answers() {
        let dial = pair(|address| answering(PATIENT, [vec![address]])).await;
        connects(&dial).await.unwrap();
        connects(&dial).await.unwrap();
    }

    #[tokio::test]
    async fn a_broker_that_moved_is_found_where_it_is_now() {
        let gone = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let before = gone.local_addr().unwrap();
        drop(gone);
        let dial = pair(|address| answering(PATIENT, [vec![before, address], vec![address]])).await;
        let directory = &dial.tls.directory;
        directory.keep(BrokerId(1), "broker.test", 7411, before);
        connects(&dial).await.unwrap();
        let kept = directory.last(BrokerId(1), "broker.test", 7411).unwrap();
        assert_ne!(kept, before);
    }

    #[tokio::test]
    async fn what_takes_too_long_is_named() {
        let limits = Limits {
            look_up: Duration::from_millis(1),
            ..PATIENT
        };
        let dial = pair(|_| answering(limits, [])).await;
        let told = connects(&dial).await.unwrap_err().to_string();
        assert_eq!(
            told,
            "looking up the name broker.test takes longer than 1ms"
        );
        let dial = pair(|_| answering(PATIENT, [vec![]])).await;
        let told = connects(&dial).await.unwrap_err().to_string();
        assert_eq!(told, "the name broker.test has no address");
    }
}
