//! Asks Linux which system user has a TCP socket of this machine.
//!
//! sock_diag(7) looks one socket up. Where netlink is forbidden, as under systemd's
//! `RestrictAddressFamilies`, the list of all sockets in `/proc` is searched instead.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::sync::LazyLock;

use highwater_proto::task::spawn_blocking;
use socket2::{Socket, Type};
use tokio::sync::Semaphore;

const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const AF_NETLINK: i32 = 16;
const IPPROTO_TCP: u8 = 6;
const NETLINK_SOCK_DIAG: i32 = 4;
const NLM_F_REQUEST: u16 = 1;
const SOCK_DIAG_BY_FAMILY: [u8; 2] = 20_u16.to_ne_bytes();
const REQUEST_BYTES: u32 = 72;
/// A response without its attributes. It ends with the user and the inode.
const RESPONSE_BYTES: usize = 88;
const TCP_ESTABLISHED: u8 = 1;
const TCP_LISTEN: u8 = 10;

/// A kernel without sock_diag answers as if no socket existed, so it is asked for one that does.
static HAS_SOCK_DIAG: LazyLock<bool> = LazyLock::new(|| {
    let find = |known: TcpListener| by_sock_diag(Wanted::listener(known.local_addr()?));
    let found = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).and_then(find);
    found.is_ok_and(|user| user.is_some())
});
/// A search blocks a thread, and strangers can cause any number of them.
static SEARCHES: Semaphore = Semaphore::const_new(2);

/// A socket to look for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wanted {
    local: SocketAddr,
    remote: SocketAddr,
    state: u8,
}

impl Wanted {
    /// The end at `local` of an open connection to `remote`.
    pub(super) fn connection(local: SocketAddr, remote: SocketAddr) -> Self {
        Self {
            local: canonical(local),
            remote: canonical(remote),
            state: TCP_ESTABLISHED,
        }
    }

    /// The socket that listens at `address`.
    pub(super) fn listener(address: SocketAddr) -> Self {
        let local = canonical(address);
        let any: IpAddr = match local {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        Self {
            local,
            remote: SocketAddr::new(any, 0),
            state: TCP_LISTEN,
        }
    }

    /// The id of its user; `None` if no process has such a socket open, or the system does not say.
    pub(super) async fn user(self) -> Option<u32> {
        if *HAS_SOCK_DIAG {
            return by_sock_diag(self).ok()?;
        }
        let turn = SEARCHES.acquire().await.ok()?;
        let searching = spawn_blocking(move || {
            let _turn = turn;
            by_proc(self)
        });
        searching.await.ok()?
    }

    /// A socket that is closed or not yet accepted has no inode, and may be listed as root's.
    fn is_open(self, state: u8, inode: u64) -> bool {
        state == self.state && inode != 0
    }
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

fn by_sock_diag(wanted: Wanted) -> io::Result<Option<u32>> {
    let Wanted { local, remote, .. } = wanted;
    let family = if local.is_ipv4() { AF_INET } else { AF_INET6 };
    let padded = |address: SocketAddr| match address.ip() {
        IpAddr::V4(ip) => [&ip.octets()[..], &[0; 12]].concat(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let request = [
        &REQUEST_BYTES.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY,
        &NLM_F_REQUEST.to_ne_bytes(),
        &[0; 8], // sequence number and sender
        &[family, IPPROTO_TCP, 0, 0],
        &[0xff; 4], // any state
        &local.port().to_be_bytes(),
        &remote.port().to_be_bytes(),
        &padded(local),
        &padded(remote),
        &[0; 4],    // no interface
        &[0xff; 8], // no cookie
    ]
    .concat();
    let protocol = Some(NETLINK_SOCK_DIAG.into());
    let mut kernel = Socket::new(AF_NETLINK.into(), Type::DGRAM, protocol)?;
    // The kernel answers within `send`.
    kernel.set_nonblocking(true)?;
    kernel.send(&request)?;
    let mut response = [0; RESPONSE_BYTES];
    if kernel.read(&mut response)? < RESPONSE_BYTES || response[4..6] != SOCK_DIAG_BY_FAMILY {
        return Ok(None);
    }
    let (words, _) = response.as_chunks::<4>();
    let [user, inode] = [words[20], words[21]].map(u32::from_ne_bytes);
    Ok(wanted.is_open(response[17], inode.into()).then_some(user))
}

fn by_proc(wanted: Wanted) -> Option<u32> {
    // IPv6 sockets can have IPv4 connections.
    let tables = ["/proc/self/net/tcp", "/proc/self/net/tcp6"];
    let tables = tables.into_iter().filter_map(|path| File::open(path).ok());
    let mut lines = tables.flat_map(|table| BufReader::new(table).lines().map_while(Result::ok));
    lines.find_map(|line| user_in(&line, wanted))
}

/// The user in a line of proc_net(5), if the line is about the wanted socket.
fn user_in(line: &str, wanted: Wanted) -> Option<u32> {
    let fields = Vec::from_iter(line.split_ascii_whitespace());
    let [_, local, remote, state, _, _, _, user, _, inode, ..] = fields[..] else {
        return None;
    };
    let is_wanted = parse_address(local)? == wanted.local
        && parse_address(remote)? == wanted.remote
        && wanted.is_open(u8::from_str_radix(state, 16).ok()?, inode.parse().ok()?);
    user.parse().ok().filter(|_| is_wanted)
}

/// Addresses are printed as 32-bit words in the machine's byte order.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let mut octets = Vec::new();
    for at in (0..words.len()).step_by(8) {
        let word = u32::from_str_radix(words.get(at..at + 8)?, 16).ok()?;
        octets.extend(word.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(&octets[..]) {
        Ok(octets) => IpAddr::from(octets),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(octets).ok()?),
    };
    let port = u16::from_str_radix(port, 16).ok()?;
    Some(canonical(SocketAddr::new(ip, port)))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::net::TcpStream;

    use super::*;

    /// What both ways say, which must agree.
    fn user(wanted: Wanted) -> Option<u32> {
        // The list can skip a socket while others close.
        let listed = (0..3).find_map(|_| by_proc(wanted));
        if *HAS_SOCK_DIAG {
            assert_eq!(by_sock_diag(wanted).unwrap(), listed, "{wanted:?}");
        }
        listed
    }

    #[test]
    fn a_socket_has_a_user_only_while_a_process_has_it_open() {
        let me = Some(rustix::process::geteuid().as_raw());
        let of_ipv6 = ["[::1]:0", "[::ffff:127.0.0.1]:0"].map(TcpListener::bind);
        let of_ipv4 = TcpListener::bind("127.0.0.1:0").unwrap();
        for listener in of_ipv6.into_iter().flatten().chain([of_ipv4]) {
            let server = listener.local_addr().unwrap();
            let stream = TcpStream::connect(server).unwrap();
            let client = stream.local_addr().unwrap();
            assert_eq!(user(Wanted::connection(client, server)), me);
            assert_eq!(user(Wanted::connection(server, client)), None);
            let _accepted = listener.accept().unwrap();
            assert_eq!(user(Wanted::connection(server, client)), me);
            stream.shutdown(std::net::Shutdown::Both).unwrap();
            drop(stream);
            assert_eq!(user(Wanted::connection(client, server)), None);
        }
    }

    #[test]
    fn a_listener_does_not_pass_for_a_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let me = rustix::process::geteuid().as_raw();
        assert_eq!(user(Wanted::listener(address)), Some(me));
        let nobody = "127.0.0.1:1".parse().unwrap();
        assert_eq!(user(Wanted::connection(address, nobody)), None);
    }
}
