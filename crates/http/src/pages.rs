//! What the HTTP listener shows.

use std::fmt::Write as _;
use std::sync::OnceLock;

use bytes::Bytes;
use highwater_auth::Secret;
use highwater_auth::sasl::strip_scheme;
use highwater_net::Owners;
use highwater_net::health::{HealthState, Readiness};
use highwater_net::metrics::Catalog;
use highwater_operations::{GroupLags, MeasuredGroups};
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use http::{HeaderMap, Response, StatusCode};
use http_body_util::Full;
use tokio::net::TcpStream;

use super::metrics::{MainPage, Sources, groups, queues, topics};

/// Content type of pages for people.
pub(super) const TEXT: &str = "text/plain; charset=utf-8";
/// Content type of Prometheus' text format.
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The pages of one broker, from the start of its process on.
pub struct Pages {
    readiness: Readiness,
    metrics: MainPage,
    /// The fingerprint of the token that metrics and findings require.
    token: Option<[u8; 32]>,
    /// The only system users who get metrics and findings.
    owners: Option<Owners>,
    /// Absent while the broker starts.
    sources: OnceLock<Sources>,
    /// Likewise.
    lags: OnceLock<GroupLags>,
}

impl Pages {
    /// The pages of a broker that starts; `counted` are its metrics.
    pub fn new(
        readiness: Readiness,
        counted: Catalog,
        token: Option<&Secret>,
        owners: Option<Owners>,
    ) -> Self {
        Self {
            readiness,
            metrics: MainPage::new(counted),
            token: token.map(Secret::fingerprint),
            owners,
            sources: OnceLock::new(),
            lags: OnceLock::new(),
        }
    }

    /// The broker has started: there is more to show.
    pub fn complete(&self, sources: Sources, lags: GroupLags) {
        // Only the first call counts, and a broker makes one.
        let _first = self.sources.set(sources);
        let _first = self.lags.set(lags);
    }

    /// Whether the system user at the other end of a connection may see metrics and findings.
    pub(super) async fn trusts_user_of(&self, socket: Option<&TcpStream>) -> bool {
        match (&self.owners, socket) {
            (None, _) => true,
            (Some(owners), Some(socket)) => owners.own_other_end(socket).await,
            (Some(_), None) => false,
        }
    }

    /// What to tell a client that may not see them.
    pub(super) fn how_to_get_access(&self) -> &'static str {
        if self.token.is_some() {
            "send the content of server.http.token_file as `authorization: Bearer TOKEN`\n"
        } else {
            "with authentication enforced, only the broker's system user and root may read this \
             page. For other users, set server.http.token_file and send its content as \
             `authorization: Bearer TOKEN`\n"
        }
    }

    /// Whether a request has the token, if metrics and findings need one.
    pub(super) fn trusts(&self, headers: &HeaderMap) -> bool {
        let value = headers
            .get(AUTHORIZATION)
            .and_then(|value| value.to_str().ok());
        let shown = value.and_then(|value| strip_scheme(value, "Bearer"));
        self.token.is_none() || self.token == shown.map(|token| Secret::from(token).fingerprint())
    }

    /// Whether clients are served, without the reasons.
    pub(super) fn ready_briefly(&self) -> Response<Full<Bytes>> {
        let status = self.ready().status();
        let text = if status.is_success() {
            "ready\n"
        } else {
            "not ready\n"
        };
        page(status, TEXT, text.to_owned())
    }

    /// Reports readiness and health findings.
    pub(super) fn ready(&self) -> Response<Full<Bytes>> {
        let Some(sources) = self.sources.get() else {
            return not_ready(&format!("it starts: {}", self.readiness.why_not()));
        };
        if !self.readiness.is_ready() {
            return not_ready("it stops, or does not listen yet");
        }
        let findings = sources.health.findings();
        let mut text = String::new();
        for finding in &findings {
            let state = match finding.state {
                HealthState::Critical => "critical",
                HealthState::Warning => "warning",
            };
            // Writing to a string does not fail.
            let _written = writeln!(text, "{state} {}: {}", finding.reason, finding.message);
        }
        if sources.health.store().poisoned().is_some() {
            return page(
                StatusCode::SERVICE_UNAVAILABLE,
                TEXT,
                format!("not ready: nothing can be written\n{text}"),
            );
        }
        match sources.catching_up() {
            0 => page(StatusCode::OK, TEXT, format!("ready\n{text}")),
            behind => {
                not_ready(format!("{behind} of its replicas are catching up\n{text}").trim_end())
            }
        }
    }

    /// Whether this broker may stop now, and for those who are trusted, why.
    pub(super) async fn may_stop(&self, is_trusted: bool) -> Response<Full<Bytes>> {
        let Some(Sources {
            partitions, peers, ..
        }) = self.sources.get()
        else {
            let text = "may not stop: it starts, and cannot judge yet\n".to_owned();
            return page(StatusCode::SERVICE_UNAVAILABLE, TEXT, text);
        };
        let check = partitions
            .check_stop(&[partitions.me()].into(), peers)
            .await;
        let (status, verdict) = match check.obstacles.is_empty() {
            true => (StatusCode::OK, "may stop"),
            false => (StatusCode::SERVICE_UNAVAILABLE, "may not stop"),
        };
        let reasons = check.obstacles.iter().chain(&check.warnings);
        let reasons = reasons.map(String::as_str).filter(|_| is_trusted);
        let lines = Vec::from_iter(std::iter::once(verdict).chain(reasons));
        page(status, TEXT, lines.join("\n") + "\n")
    }

    /// The main page for Prometheus.
    pub(super) fn metrics(&self) -> Response<Full<Bytes>> {
        let text = self.metrics.render(self.sources.get());
        page(StatusCode::OK, PROMETHEUS, text)
    }

    /// The page of per-topic metrics.
    pub(super) fn topics(&self) -> Response<Full<Bytes>> {
        let text = self
            .sources
            .get()
            .map(|sources| topics::render(&sources.partitions.hosted.load()));
        page(StatusCode::OK, PROMETHEUS, text.unwrap_or_default())
    }

    /// The page with what each user does.
    pub(super) fn users(&self) -> Response<Full<Bytes>> {
        let sources = self.sources.get();
        let text = sources.map(|sources| sources.metrics.users.catalog.render());
        page(StatusCode::OK, PROMETHEUS, text.unwrap_or_default())
    }

    /// Measures the lag of consumer groups, and returns what renders their page. That blocks, to
    /// read the queues of share groups.
    pub(super) async fn groups(&self) -> impl FnOnce() -> Response<Full<Bytes>> + use<> {
        let measured = match self.lags.get() {
            Some(lags) => lags.measure().await,
            None => MeasuredGroups::default(),
        };
        let sources = self.sources.get();
        let here =
            sources.map(|sources| (sources.partitions.clone(), sources.clock.now_for_delays()));
        move || {
            let mut text = groups::render(&measured);
            if let Some((partitions, now)) = here {
                text.push_str(&queues::render(&partitions, now.map(|now| now.0)));
            }
            page(StatusCode::OK, PROMETHEUS, text)
        }
    }
}

fn not_ready(why: &str) -> Response<Full<Bytes>> {
    let text = format!("not ready: {why}\n");
    page(StatusCode::SERVICE_UNAVAILABLE, TEXT, text)
}

pub(super) fn page(
    status: StatusCode,
    content_type: &'static str,
    text: String,
) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(text)));
    *response.status_mut() = status;
    let content_type = HeaderValue::from_static(content_type);
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}
