//! The listener for the HTTP API, the schema registry and the console.

use super::auth::items;
use super::check::Check;
use super::server::{ListenerConfig, check_address};
use super::setting::settings;

/// Its name in metrics and in the audit log.
pub const WEB_LISTENER: &str = "web";

settings! {
    /// The listener for the HTTP API, the schema registry and the console.
    pub struct WebListenerConfig {
        /// IP address and port to listen on, such as `127.0.0.1:8081`. Port 0 selects any free
        /// port. If empty, the broker does not serve the HTTP API, the schema registry or the web
        /// console.
        pub address: String = String::new();
        /// Accepts only TLS connections. Certificates are configured in `server.tls`.
        pub tls: bool = false;
        /// Host names by which clients reach this listener, separated by commas. Unless
        /// authentication is enforced, the listener serves only requests for these names, IP
        /// addresses, `localhost` and the advertised host.
        pub hosts: String = String::new();
        /// Origins of other web pages that may use the API from a browser, separated by commas,
        /// such as `https://portal.example.com`.
        pub origins: String = String::new();
        /// Rejects every request on this listener that would change something, regardless of the
        /// user.
        pub read_only: bool = false;
        /// Maximum number of open connections. Further connections are closed.
        pub max_connections: usize = 1024, in 1..=1 << 20;
        /// Maximum number of logins that are served at the same time. Each login has a connection
        /// to every broker that it uses.
        pub max_logins: usize = 200, in 1..=250;
        /// Maximum body size of a request that produces records.
        pub max_body_bytes: usize = 16 << 20, in 1024..=64 << 20;
        /// Maximum number of concurrent tails, which are requests that follow a topic as
        /// server-sent events. Further tails are rejected.
        pub max_tails: usize = 64, in 1..=4096;
        /// Maximum number of concurrent requests that read or search records. Further requests wait
        /// up to two seconds for a free slot.
        pub max_scans: usize = 4, in 1..=256;
        /// The broker disconnects a client that sends or reads nothing for this long.
        pub stall_timeout_ms: u32 = 30_000, in 100..=3_600_000;
        /// A web console session expires after this time without a request.
        pub session_idle_ms: u32 = 7_200_000, in 1000..=604_800_000;
    }
}

impl WebListenerConfig {
    pub fn is_on(&self) -> bool {
        !self.address.is_empty()
    }

    /// The entries of [`hosts`](Self::hosts).
    pub fn hosts(&self) -> impl Iterator<Item = &str> {
        items(&self.hosts, ',')
    }

    /// The entries of [`origins`](Self::origins).
    pub fn origins(&self) -> impl Iterator<Item = &str> {
        items(&self.origins, ',')
    }

    pub(super) fn check(&self, client: &ListenerConfig, check: &mut Check) {
        if self.is_on() {
            check_address(check, "server.web.address", &self.address);
            if client.named().iter().any(|it| it.name == WEB_LISTENER) {
                let reason = "`server.client.named` has a listener called web: rename that";
                check.wrong("server.web.address", &self.address, reason.to_owned());
            }
        }
        let is_in_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        check.that(
            "server.web.hosts",
            format_args!("{:?}", self.hosts),
            self.hosts().all(|host| host.bytes().all(is_in_name)),
            "host names without a port, separated by commas",
        );
        let is_origin = |origin: &str| match origin.split_once("://") {
            Some(("http" | "https", host)) if !host.is_empty() => {
                (host.bytes()).all(|byte| is_in_name(byte) || b":[]".contains(&byte))
            }
            _ => false,
        };
        check.that(
            "server.web.origins",
            format_args!("{:?}", self.origins),
            self.origins().all(is_origin),
            "origins without a path or a star, such as https://example.com, separated by commas",
        );
    }
}
