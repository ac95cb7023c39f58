//! A port that is a broker's for as long as a test needs it, also while the broker is down.

use std::net::SocketAddr;

use socket2::{Domain, Socket, Type};

/// A port of 127.0.0.1 that no other socket gets by chance. Who names it can listen there, and
/// nobody is connected while nobody does.
///
/// The socket is bound and never listens: the kernel then gives the port to no connection and to
/// nobody who asks for any port. That others may bind it beside is so on Linux only; elsewhere it
/// is given back at once.
#[derive(Debug)]
pub struct ReservedPort {
    address: SocketAddr,
    _held: Option<Socket>,
}

impl ReservedPort {
    /// Reserves any free port.
    #[expect(clippy::new_without_default, reason = "no two are alike")]
    pub fn new() -> Self {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.set_reuse_address(true).unwrap();
        socket
            .bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into())
            .unwrap();
        let address = socket.local_addr().unwrap().as_socket().unwrap();
        Self {
            address,
            _held: cfg!(target_os = "linux").then_some(socket),
        }
    }

    /// Where to listen.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}
