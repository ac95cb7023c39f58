//! Which process has one end of a TCP connection. Linux only.

use std::io::Read as _;
use std::net::SocketAddr;

use socket2::{Socket, Type};

const AF_INET: u8 = 2;
const AF_NETLINK: i32 = 16;
const IPPROTO_TCP: u8 = 6;
const NETLINK_SOCK_DIAG: i32 = 4;
const NLM_F_REQUEST: u16 = 1;
const SOCK_DIAG_BY_FAMILY: [u8; 2] = 20_u16.to_ne_bytes();
const REQUEST_BYTES: u32 = 72;
/// An answer without its attributes. It ends with the inode.
const ANSWER_BYTES: usize = 88;

/// The inode of the socket at `local` that is connected to `remote`: see sock_diag(7).
///
/// `/proc/net/tcp` would tell too, but lists every socket of the machine for it. With thousands of
/// them that is so slow that brokers give up their new connections.
pub(crate) fn inode(local: SocketAddr, remote: SocketAddr) -> Option<u32> {
    let (SocketAddr::V4(local), SocketAddr::V4(remote)) = (local, remote) else {
        return None;
    };
    let request = [
        &REQUEST_BYTES.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY,
        &NLM_F_REQUEST.to_ne_bytes(),
        &[0; 8], // sequence number and sender
        &[AF_INET, IPPROTO_TCP, 0, 0],
        &[0xff; 4], // any state
        &local.port().to_be_bytes(),
        &remote.port().to_be_bytes(),
        &local.ip().octets(),
        &[0; 12],
        &remote.ip().octets(),
        &[0; 12],
        &[0; 4],    // any interface
        &[0xff; 8], // no cookie
    ];
    let protocol = Some(NETLINK_SOCK_DIAG.into());
    let mut kernel = Socket::new(AF_NETLINK.into(), Type::DGRAM, protocol).ok()?;
    kernel.send(&request.concat()).ok()?;
    let mut answer = [0; ANSWER_BYTES];
    let read = kernel.read(&mut answer).ok()?;
    let is_found = read == ANSWER_BYTES && answer[4..6] == SOCK_DIAG_BY_FAMILY;
    is_found.then_some(u32::from_ne_bytes(*answer.last_chunk()?))
}

/// Whether a process has the socket open.
pub(crate) fn owns(process: u32, inode: u32) -> bool {
    let Ok(files) = std::fs::read_dir(format!("/proc/{process}/fd")) else {
        return false;
    };
    let socket = format!("socket:[{inode}]");
    files
        .flatten()
        .filter_map(|file| std::fs::read_link(file.path()).ok())
        .any(|target| target.as_os_str() == socket.as_str())
}
