//! The files of a broker that other users of its machine must not read.

use std::sync::Arc;
use std::time::Duration;

use highwater_config::{AuthMethod, Config};
use highwater_net::health::{Health, SecretFiles};
use highwater_net::tls;
use tokio_util::sync::CancellationToken;

/// With logins the data directory is one of them, if the broker has one: it holds the users, and
/// the records that the rules protect.
pub(super) fn files(config: &Config, has_directory: bool) -> SecretFiles {
    let (auth, key) = (&config.auth, &config.server.tls.key);
    let token_file = &auth.token.keys_token_file;
    let all = [
        ("server.tls.key", key, tls::is_wanted(config)),
        (
            "auth.token.keys_token_file",
            token_file,
            auth.has(AuthMethod::Token),
        ),
        ("data_dir", &config.data_dir, has_directory && auth.is_on()),
    ];
    let used = all.into_iter().filter(|(_, _, is_used)| *is_used);
    SecretFiles(used.map(|(key, path, _)| (key, path.clone())).collect())
}

/// Checks the files as often as the TLS files are read, until `stop`.
pub(super) fn watch(
    config: &Config,
    has_directory: bool,
    health: &Arc<Health>,
    stop: &CancellationToken,
) -> impl Future<Output = ()> + use<> {
    let every = Duration::from_millis(config.server.tls.reload_interval_ms.into());
    files(config, has_directory).watch(Arc::clone(health), every, stop.clone())
}
