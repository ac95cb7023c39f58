//! What a connection itself says about its client.

use std::net::IpAddr;
use std::sync::Arc;

use highwater_access::Login;
use rustls::pki_types::CertificateDer;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use super::header::Remembered;

/// The other end of one connection.
#[derive(Debug)]
pub struct Origin {
    pub(super) listener: Arc<str>,
    /// `None` inside this process and at the local socket, whose clients are administrators.
    pub(super) address: Option<IpAddr>,
    /// Verified by the TLS handshake.
    pub(super) certificate: Option<CertificateDer<'static>>,
    /// Closes the connection.
    pub(super) close: CancellationToken,
    /// Saves checking the same credential for each gRPC call.
    pub(super) last_login: Mutex<Option<Remembered>>,
    /// The client as long as it has not logged in.
    pub anonymous: Arc<Login>,
}

impl Origin {
    pub fn new(
        listener: Arc<str>,
        address: Option<IpAddr>,
        certificate: Option<CertificateDer<'static>>,
        close: CancellationToken,
    ) -> Self {
        let address = address.map(|address| address.to_canonical());
        Self {
            listener,
            address,
            certificate,
            close,
            last_login: Mutex::default(),
            anonymous: Arc::new(Login::anonymous(address)),
        }
    }

    /// Gives the next call a session of its own, also if it has the same credential.
    pub async fn forget_login(&self) {
        self.last_login.lock().await.take();
    }
}
