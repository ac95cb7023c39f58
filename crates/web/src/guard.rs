//! Keeps foreign pages from reading or changing anything through a user's browser.

use std::net::IpAddr;

use highwater_client::Reason;
use highwater_config::{AuthMethod, Config};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderValue, Method, StatusCode, header};

use crate::answer::Answer;
use crate::error::Error;

/// What every answer carries. Only the console's own files can run, and no text becomes markup.
const PROTECTIONS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src \
         'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'",
    ),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
];

/// What a page of `server.web.origins` is allowed.
const PERMISSIONS: [(&str, &str); 4] = [
    (
        "access-control-allow-methods",
        "GET, POST, PUT, PATCH, DELETE",
    ),
    (
        "access-control-allow-headers",
        "authorization, content-type, idempotency-key, last-event-id",
    ),
    (
        "access-control-expose-headers",
        "highwater-notes, highwater-total, retry-after",
    ),
    ("access-control-max-age", "600"),
];

/// Refuses a request that a foreign page has caused.
pub(crate) fn check(config: &Config, request: &Parts) -> Result<(), Error> {
    let host = text(request, "host");
    // A foreign name that resolves to this machine would make its page count as ours.
    if !config.auth.requires_login() && !host.is_none_or(|host| is_own_host(config, host)) {
        return Err(refusal(
            "this broker does not respond to that host name: use its IP address, or add the name \
             to server.web.hosts",
        ));
    }
    // A browser shows its certificate for any page, also for one that came without TLS.
    let needs_tls = config.server.web.tls && config.auth.has(AuthMethod::Certificate);
    let is_own = text(request, "origin").is_none_or(|origin| {
        let both = origin.split_once("://").zip(host);
        both.is_some_and(|((scheme, authority), host)| {
            authority.eq_ignore_ascii_case(host) && (scheme == "https" || !needs_tls)
        })
    });
    let site = text(request, "sec-fetch-site");
    let is_link = request.method == Method::GET
        && text(request, "sec-fetch-mode") == Some("navigate")
        && matches!(request.uri.path(), "/" | "/ui" | "/ui/");
    if is_own && (matches!(site, None | Some("same-origin" | "none")) || is_link)
        || listed_origin(config, request).is_some()
    {
        return Ok(());
    }
    Err(refusal(
        "pages of other origins may not use this API: to allow one, add it to server.web.origins",
    ))
}

/// Adds the headers that tell a browser what to allow.
pub(crate) fn protect(config: &Config, request: &Parts, answer: &mut Answer) {
    let is_unauthorized = answer.status() == StatusCode::UNAUTHORIZED;
    let headers = answer.headers_mut();
    let listed = listed_origin(config, request);
    let permissions = PERMISSIONS.into_iter().filter(|_| listed.is_some());
    for (name, value) in PROTECTIONS.into_iter().chain(permissions) {
        headers.insert(name, HeaderValue::from_static(value));
    }
    if let Some(origin) = listed {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
    }
    headers.insert(header::VARY, HeaderValue::from_static("origin"));
    let caching = headers.entry(header::CACHE_CONTROL);
    caching.or_insert(HeaderValue::from_static("no-store"));
    if is_unauthorized {
        // A browser would remember a password, and add it to the requests of any page.
        let is_browser = text(request, "user-agent").is_some_and(|it| it.starts_with("Mozilla/"));
        let challenge = match is_browser || text(request, "sec-fetch-site").is_some() {
            true => "Bearer realm=\"highwater\"",
            false => "Basic realm=\"highwater\", Bearer realm=\"highwater\"",
        };
        let challenge = HeaderValue::from_static(challenge);
        headers.insert(header::WWW_AUTHENTICATE, challenge);
    }
}

fn listed_origin<'a>(config: &Config, request: &'a Parts) -> Option<&'a HeaderValue> {
    let origin = request.headers.get(header::ORIGIN)?;
    let is_it = |listed: &str| listed.as_bytes().eq_ignore_ascii_case(origin.as_bytes());
    config.server.web.origins().any(is_it).then_some(origin)
}

fn is_own_host(config: &Config, host: &str) -> bool {
    let Ok(authority) = host.parse::<Authority>() else {
        return false;
    };
    let (host, server) = (authority.host().trim_matches(['[', ']']), &config.server);
    let advertised = server.client.advertised.rsplit_once(':');
    let own = ["localhost"].into_iter().chain(advertised.map(|it| it.0));
    host.parse::<IpAddr>().is_ok()
        || (own.chain(server.web.hosts())).any(|own| own.eq_ignore_ascii_case(host))
}

/// A value that is not text counts as one that matches nothing.
fn text<'a>(request: &'a Parts, name: &str) -> Option<&'a str> {
    let value = request.headers.get(name)?;
    Some(value.to_str().unwrap_or("?"))
}

fn refusal(message: &str) -> Error {
    Error::new(Reason::PolicyViolation, message).with_status(StatusCode::FORBIDDEN)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(path: &str, headers: &[(&str, &str)]) -> bool {
        let mut config = Config::default();
        config.server.web.hosts = "console.example".to_owned();
        config.server.web.origins = "https://portal.example".to_owned();
        let mut request = http::Request::get(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        check(&config, &request.body(()).unwrap().into_parts().0).is_ok()
    }

    #[test]
    fn only_own_names_are_answered() {
        for (host, is_own) in [
            ("127.0.0.1:8081", true),
            ("[::1]:8081", true),
            ("LocalHost", true),
            ("console.example:443", true),
            ("localhost.rebound.example:8081", false),
            ("127.0.0.1.rebound.example", false),
            ("", false),
        ] {
            assert_eq!(passes("/ui/", &[("host", host)]), is_own, "{host}");
        }
    }

    #[test]
    fn only_own_and_listed_pages_use_the_api() {
        for (origin, site, may) in [
            ("http://localhost:8081", "same-origin", true),
            ("https://portal.example", "cross-site", true),
            ("http://localhost:8082", "same-site", false),
            ("http://localhost:8082", "same-origin", false),
            ("http://localhost:8081", "cross-site", false),
            ("null", "same-origin", false),
        ] {
            let host = ("host", "localhost:8081");
            let headers = [host, ("origin", origin), ("sec-fetch-site", site)];
            assert_eq!(passes("/api/v1/topics", &headers), may, "{origin} {site}");
        }
    }

    #[test]
    fn a_page_without_tls_cannot_use_a_certificate() {
        let mut config = Config::default();
        (config.server.web.tls, config.auth.methods) = (true, "certificate".to_owned());
        for (origin, may) in [("https://broker", true), ("http://broker", false)] {
            let request = http::Request::post("/api/v1/topics").header("host", "broker");
            let request = request.header("origin", origin).body(()).unwrap();
            assert_eq!(check(&config, &request.into_parts().0).is_ok(), may);
        }
    }

    #[test]
    fn a_link_leads_to_the_console_only() {
        let site = ("sec-fetch-site", "cross-site");
        let link = [site, ("sec-fetch-mode", "navigate")];
        assert!(passes("/ui/", &link));
        assert!(!passes("/api/v1/topics", &link));
        assert!(!passes("/ui/", &[site, ("sec-fetch-mode", "no-cors")]));
    }
}
