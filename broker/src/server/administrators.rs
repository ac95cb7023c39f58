//! How the first administrator gets into a cluster: by the local socket, or from a file.

use std::io;
use std::time::Duration;

use highwater_access::{Principal, Verifier};
use highwater_auth::{LOCAL_SOCKET, Secret};
use highwater_config::Config;
use highwater_controller::ClusterImage;
use highwater_net::audit::Audit;
use highwater_net::clients::{Clients, Protocol};
use highwater_net::{HalfOpenLimits, Listener, Owners};
use highwater_node::Error;
use highwater_operations::AccessControl;
use tokio_util::sync::CancellationToken;
use tracing::warn;

/// No name that an operator chooses has a slash.
const LOCAL_LISTENER: &str = "local/socket";
/// The socket has its own connection slots, so that it works when clients hold all others.
const LOCAL_CONNECTIONS: usize = 64;
const START_WAIT: Duration = Duration::from_secs(10);
const RETRY_WAIT: Duration = Duration::from_secs(2);

/// Opens the local socket. The broker runs without it if the file system or the path length does
/// not allow one.
pub(super) fn local_listener(
    config: &Config,
    clients: &Clients,
    audit: &Audit,
    abort: &CancellationToken,
) -> Option<Listener> {
    let (path, limits) = (
        config.data_dir.join(LOCAL_SOCKET),
        HalfOpenLimits::of(&config.server),
    );
    Listener::new(LOCAL_LISTENER, LOCAL_CONNECTIONS, limits, abort.clone())
        .for_clients(clients, Protocol::Grpc)
        .bind_local(&path, Owners::of_process(), audit)
        .inspect_err(|error| warn!(?path, %error, "cannot open the socket for --local"))
        .ok()
}

/// The user in `auth.first_admin_file`.
pub(super) struct FirstAdmin {
    name: String,
    verifiers: Vec<Verifier>,
}

impl FirstAdmin {
    /// Reads the file, unless the cluster has had a user: from then on it may be deleted.
    pub(super) fn read(config: &Config, image: &ClusterImage) -> Result<Option<Self>, Error> {
        let path = &config.auth.first_admin_file;
        if path.as_os_str().is_empty() || image.policy().has_had_users() {
            return Ok(None);
        }
        let failed = |error| Error::file("auth.first_admin_file", path, error);
        let line = Secret::read_private(path).map_err(failed)?;
        match line.expose().split_once(':') {
            Some((name, password))
                if Principal::user(name).is_ok() && password.lines().count() == 1 =>
            {
                let verifiers = Verifier::of_password(&password.into(), rand::random());
                Ok(Some(Self {
                    name: name.to_owned(),
                    verifiers,
                }))
            }
            _ => Err(failed(io::Error::other(
                "it must have one line, NAME:PASSWORD",
            ))),
        }
    }

    /// Creates the user. If the cluster cannot store it soon, this continues in the background.
    pub(super) async fn create(self, access: AccessControl, stop: CancellationToken) {
        let creating = tokio::spawn(stop.run_until_cancelled_owned(self.keep_trying(access)));
        drop(tokio::time::timeout(START_WAIT, creating).await);
    }

    async fn keep_trying(self, access: AccessControl) {
        while let Err(error) = access
            .create_first_admin(&self.name, self.verifiers.clone())
            .await
        {
            warn!(%error, "cannot create the user of auth.first_admin_file yet; trying again");
            tokio::time::sleep(RETRY_WAIT).await;
        }
    }
}
