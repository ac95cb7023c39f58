//! The files that are built into the broker: the console, and the description of the API.

use std::sync::LazyLock;

use bytes::Bytes;
use http::header::{CACHE_CONTROL, ETAG, IF_NONE_MATCH, LOCATION};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode};

use crate::answer::{self, Answer, JSON};

macro_rules! files {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_bytes!(concat!("../ui/", $name)))),*]
    };
}

/// The console, by the paths below `/ui/`.
const CONSOLE: &[(&str, &[u8])] = files![
    "api.js",
    "charts.js",
    "dialog.js",
    "export.js",
    "forms.js",
    "freshness.js",
    "icon.svg",
    "index.html",
    "lists.js",
    "load.js",
    "location.js",
    "main.js",
    "pages/access.js",
    "pages/acls.js",
    "pages/apps.js",
    "pages/backup.js",
    "pages/broker.js",
    "pages/clients.js",
    "pages/cluster.js",
    "pages/configs.js",
    "pages/dead-letters.js",
    "pages/display.js",
    "pages/findings.js",
    "pages/graph.js",
    "pages/group-actions.js",
    "pages/group.js",
    "pages/groups.js",
    "pages/lags.js",
    "pages/login.js",
    "pages/moves.js",
    "pages/overview.js",
    "pages/produce.js",
    "pages/queues.js",
    "pages/quotas.js",
    "pages/reading.js",
    "pages/record.js",
    "pages/records.js",
    "pages/results.js",
    "pages/schema-actions.js",
    "pages/schemas.js",
    "pages/search.js",
    "pages/settings.js",
    "pages/slow-log.js",
    "pages/topic-actions.js",
    "pages/topic.js",
    "pages/topics.js",
    "pages/transactions.js",
    "pages/users.js",
    "parts.js",
    "session.js",
    "style.css",
    "table.js",
    "text.js",
    "times.js",
    "vendor/LICENSE",
    "vendor/hooks.js",
    "vendor/preact.js",
];

const OPENAPI: &[u8] = include_bytes!("../openapi.json");

/// One entity tag for all of them, since they change together.
static TAG: LazyLock<String> = LazyLock::new(|| {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(OPENAPI);
    CONSOLE.iter().for_each(|(_, bytes)| hasher.update(bytes));
    format!("\"{:08x}\"", hasher.finalize())
});

/// The answer if the request is for one of them. They hold no secret, so they need no login.
pub(crate) fn get(request: &Parts) -> Option<Answer> {
    if request.method != Method::GET {
        return None;
    }
    let (name, bytes) = match request.uri.path() {
        "/" | "/ui" => return Some(redirect()),
        "/api/v1/openapi.json" => ("openapi.json", OPENAPI),
        path => {
            let name = path.strip_prefix("/ui/")?;
            let name = if name.is_empty() { "index.html" } else { name };
            *CONSOLE.iter().find(|(known, _)| *known == name)?
        }
    };
    let tag = HeaderValue::try_from(&*TAG).ok()?;
    let mut answer = match request.headers.get(IF_NONE_MATCH) == Some(&tag) {
        true => answer::empty(StatusCode::NOT_MODIFIED),
        false => answer::whole(content_type(name), Bytes::from_static(bytes)),
    };
    let headers = answer.headers_mut();
    headers.insert(ETAG, tag);
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    Some(answer)
}

/// Relative, for a proxy that serves the console below a path of its own.
fn redirect() -> Answer {
    let mut answer = answer::empty(StatusCode::FOUND);
    let console = HeaderValue::from_static("ui/");
    answer.headers_mut().insert(LOCATION, console);
    answer
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("json") => JSON,
        _ => "text/plain; charset=utf-8",
    }
}
