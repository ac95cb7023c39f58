//! Reads the key set of a token issuer: from a file, from a URL, or from the URL that the issuer's
//! OpenID configuration names. Redirects are not followed.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use highwater_auth::jwt::KeySet;
use highwater_auth::{Secret, file, tls};
use highwater_config::{TokenConfig, is_loopback_url, safe_url};
use http::header::{AUTHORIZATION, HeaderValue};
use http::{StatusCode, Uri};
use serde_json::Value;
use tokio::sync::oneshot;
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, Proxy, ProxyProtocol};

const MAX_BYTES: usize = 256 << 10;
/// Logins wait for a fetch, so it is shorter than `auth.login_timeout_ms` by default.
const TIMEOUT: Duration = Duration::from_secs(5);
/// OpenID Connect Discovery, section 4.
const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";

pub(super) async fn fetch(config: &TokenConfig) -> Result<KeySet> {
    // A file system may hang. A download makes up to two requests, each with its own timeout.
    let limit = TIMEOUT * if config.keys_file().is_some() { 1 } else { 3 };
    let (config, (sender, loading)) = (config.clone(), oneshot::channel());
    let variables = ["https_proxy", "HTTPS_PROXY"].map(|name| std::env::var(name).ok());
    let proxy = variables.into_iter().flatten().find(|url| !url.is_empty());
    // A runtime that stops waits for its blocking tasks, and need not wait for a silent issuer.
    let thread = std::thread::Builder::new().name("token-keys".to_owned());
    thread.spawn(move || drop(sender.send(load(&config, proxy.as_deref()))))?;
    let loaded = tokio::time::timeout(limit, loading).await;
    loaded.with_context(|| format!("no response in {} s", limit.as_secs()))??
}

/// Checks the files that `config` names, without the network.
///
/// # Errors
/// Why all tokens would be refused. The cause is an `io::Error` if a file cannot be read.
pub fn check_key_files(config: &TokenConfig) -> Result<()> {
    let Some(path) = config.keys_file() else {
        return Downloader::new(config, Route::Direct).map(drop);
    };
    let check = || anyhow::Ok(load(config, None)?.check_usable()?);
    check().with_context(|| format!("auth.token.keys names {}", path.display()))
}

/// `proxy` is the value of `HTTPS_PROXY`.
fn load(config: &TokenConfig, proxy: Option<&str>) -> Result<KeySet> {
    if let Some(path) = config.keys_file() {
        return Ok(KeySet::parse(file::read_text(path, MAX_BYTES)?.as_bytes())?);
    }
    let mut downloader = Downloader::new(config, Route::of(config, proxy)?)?;
    let url = match safe_url(&config.keys) {
        Some(url) => url,
        None => downloader.discover(config.first_issuer())?,
    };
    Ok(KeySet::parse(&downloader.get(&url)?)?)
}

/// The one way to the issuer. The environment's proxy may be meant for other programs, so it is
/// used only on request, and then never bypassed.
enum Route {
    Direct,
    /// Direct, although the environment names a proxy.
    BesideProxy,
    Through(Proxy),
}

impl Route {
    fn of(config: &TokenConfig, proxy: Option<&str>) -> Result<Self> {
        if !config.keys_use_proxy {
            return Ok(proxy.map_or(Self::Direct, |_| Self::BesideProxy));
        }
        let proxy = proxy.and_then(|url| Proxy::new(url).ok());
        let proxy = proxy.filter(|proxy| proxy.protocol() == ProxyProtocol::Http);
        // The value is not repeated, because it may have a password.
        proxy.map(Self::Through).context(
            "auth.token.keys_use_proxy is set, and HTTPS_PROXY is not of the form \
             http://HOST:PORT: set that variable for the broker",
        )
    }
}

struct Downloader {
    tls: TlsConfig,
    route: Route,
    authorization: Option<HeaderValue>,
}

impl Downloader {
    fn new(config: &TokenConfig, route: Route) -> Result<Self> {
        let named = |key, path: &Path| format!("auth.token.{key} names {}", path.display());
        let (ca_file, token_file) = (&config.keys_ca, &config.keys_token_file);
        let authorities = authorities(ca_file).with_context(|| named("keys_ca", ca_file))?;
        let tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(highwater_auth::tls::crypto_provider())
            .root_certs(authorities);
        Ok(Self {
            tls: tls.build(),
            route,
            authorization: authorization(token_file)
                .with_context(|| named("keys_token_file", token_file))?,
        })
    }

    /// The URL of the issuer's keys.
    fn discover(&mut self, issuer: &str) -> Result<Uri> {
        let address = format!("{}{DISCOVERY_PATH}", issuer.trim_end_matches('/'));
        let url = safe_url(&address).context("auth.token.issuer is not an https URL")?;
        let find = || {
            let found: Value =
                serde_json::from_slice(&self.get(&url)?).context("it is not JSON")?;
            let named = &found["issuer"];
            ensure!(named == issuer, "it is that of the issuer {named}");
            let keys = found["jwks_uri"].as_str().and_then(safe_url);
            let keys = keys.filter(|keys| !is_loopback_url(keys) || is_loopback_url(&url));
            keys.context("its jwks_uri is missing or not an https URL of another machine")
        };
        let keys = find().with_context(|| format!("cannot find the keys through {address}"))?;
        // The token goes only to a server that the operator has named.
        if keys.authority() != url.authority() {
            self.authorization = None;
        }
        Ok(keys)
    }

    fn get(&self, url: &Uri) -> Result<Vec<u8>> {
        match &self.route {
            Route::Through(proxy) if !is_loopback_url(url) => self
                .get_through(Some(proxy.clone()), url)
                .with_context(|| format!("through the proxy {}:{}", proxy.host(), proxy.port())),
            Route::BesideProxy if !is_loopback_url(url) => self
                .get_through(None, url)
                .context("without HTTPS_PROXY, as auth.token.keys_use_proxy is not set"),
            _ => self.get_through(None, url),
        }
    }

    fn get_through(&self, proxy: Option<Proxy>, url: &Uri) -> Result<Vec<u8>> {
        let agent = Agent::config_builder()
            .tls_config(self.tls.clone())
            .proxy(proxy)
            .timeout_global(Some(TIMEOUT))
            .max_redirects(0)
            .http_status_as_error(false)
            .user_agent("highwater-broker");
        let mut request = agent.build().new_agent().get(url);
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let mut response = request.call().map_err(explain)?;
        let status = response.status();
        ensure!(status == StatusCode::OK, "the server returned {status}");
        let body = response.body_mut().with_config().limit(MAX_BYTES as u64);
        body.read_to_vec().map_err(explain)
    }
}

fn authorities(ca_file: &Path) -> Result<RootCerts> {
    let found = if ca_file.as_os_str().is_empty() {
        rustls_native_certs::load_native_certs().certs
    } else {
        tls::certificates(&tls::read(ca_file)?)?
    };
    let found = found
        .iter()
        .map(|der| Certificate::from_der(der).to_owned());
    Ok(RootCerts::new_with_certs(&Vec::from_iter(found)))
}

fn authorization(token_file: &Path) -> Result<Option<HeaderValue>> {
    if token_file.as_os_str().is_empty() {
        return Ok(None);
    }
    let token = Secret::read(token_file)?;
    let mut value = HeaderValue::try_from(format!("Bearer {}", token.expose()))?;
    value.set_sensitive(true);
    Ok(Some(value))
}

fn explain(error: ureq::Error) -> anyhow::Error {
    match error {
        ureq::Error::Timeout(_) => anyhow!("no response in {} s", TIMEOUT.as_secs()),
        ureq::Error::BodyExceedsLimit(_) => {
            anyhow!("the response is above {} KiB", MAX_BYTES >> 10)
        }
        ureq::Error::Io(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
            anyhow!("the connection closed before the response was complete")
        }
        ureq::Error::Io(error) => anyhow!("{error}"),
        error => anyhow!("{error}"),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Read, Write};
    use std::net::TcpListener;

    use highwater_auth::jwt::testing::Issuer;
    use rustls::{ServerConfig, ServerConnection, StreamOwned};
    use serde_json::json;

    use super::*;
    use crate::tls::testing::Authority;

    /// Reads a request, answers it, and returns its lines.
    fn answer(stream: &mut (impl Read + Write), body: &str) -> String {
        let lines = BufReader::new(&mut *stream).lines().map(Result::unwrap);
        let request = Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n");
        let length = body.len();
        let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{body}");
        stream.write_all(response.as_bytes()).unwrap();
        stream.flush().unwrap();
        request
    }

    fn discovery(issuer: &str, keys: &str) -> String {
        json!({"issuer": issuer, "jwks_uri": keys}).to_string()
    }

    #[test]
    fn keys_are_discovered_through_a_proxy_and_the_token_stays_with_the_issuer() {
        let (authority, directory) = (Authority::new(), tempfile::tempdir().unwrap());
        let config = TokenConfig {
            issuer: "https://issuer.test/a/, https://older.test".into(),
            keys_ca: directory.path().join("ca.pem"),
            keys_use_proxy: true,
            keys_token_file: directory.path().join("token"),
            ..TokenConfig::default()
        };
        std::fs::write(&config.keys_ca, format!("\u{feff}{}", authority.0.pem())).unwrap();
        std::fs::write(&config.keys_token_file, "secret\n").unwrap();
        let (chain, key) = authority.issue(&["issuer.test", "keys.test"], |_| {});
        let identity = tls::Identity::parse(chain.as_bytes(), key.as_bytes()).unwrap();
        let provider = highwater_auth::tls::crypto_provider();
        let server = ServerConfig::builder_with_provider(provider);
        let server = server.with_safe_default_protocol_versions().unwrap();
        let server = server.with_no_client_auth();
        let server = server.with_single_cert(identity.chain, identity.key);
        let server = std::sync::Arc::new(server.unwrap());

        // The proxy is itself the other end of its tunnels.
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = format!("http://{}", listener.local_addr().unwrap());
        let found = discovery("https://issuer.test/a/", "https://keys.test/jwks");
        let serving = std::thread::spawn(move || {
            [found, Issuer("a").key_set()].map(|body| {
                let (mut stream, _) = listener.accept().unwrap();
                let tunnel = answer(&mut stream, "");
                let connection = ServerConnection::new(server.clone()).unwrap();
                tunnel + &answer(&mut StreamOwned::new(connection, stream), &body)
            })
        });
        load(&config, Some(&proxy)).unwrap().check_usable().unwrap();
        let [first, second] = serving.join().unwrap();
        assert!(first.starts_with("CONNECT issuer.test:443"), "{first}");
        assert!(
            first.contains("GET /a/.well-known/openid-configuration "),
            "{first}"
        );
        assert!(first.contains("Bearer secret"), "{first}");
        assert!(second.starts_with("CONNECT keys.test:443"), "{second}");
        assert!(
            second.contains("GET /jwks ") && !second.contains("secret"),
            "{second}"
        );
    }

    #[test]
    fn a_proxy_is_used_only_on_request_and_then_never_bypassed() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let proxy = format!("http://ada:secret@{address}");
        let mut config = TokenConfig {
            keys: "https://keys.test/jwks".into(),
            ..TokenConfig::default()
        };
        let route = Route::of(&config, Some(&proxy)).unwrap();
        assert!(matches!(route, Route::BesideProxy));

        config.keys_use_proxy = true;
        for unusable in [None, Some("socks5://127.0.0.1:1"), Some("not a URL")] {
            let error = Route::of(&config, unusable).err().unwrap().to_string();
            assert!(error.contains("HTTPS_PROXY is not of the form"), "{error}");
        }
        let error = std::thread::scope(|scope| {
            scope.spawn(|| {
                let (stream, _) = listener.accept().unwrap();
                let mut lines = BufReader::new(&stream).lines().map(Result::unwrap);
                lines.find(String::is_empty).unwrap();
                let refusal = b"HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n";
                (&stream).write_all(refusal).unwrap();
            });
            format!("{:#}", load(&config, Some(&proxy)).unwrap_err())
        });
        let start = format!("through the proxy {address}: ");
        assert!(error.starts_with(&start), "{error}");
        assert!(
            error.contains("403") && !error.contains("secret"),
            "{error}"
        );
    }

    #[test]
    fn a_configuration_of_another_issuer_or_with_an_unsafe_url_is_refused() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let config = TokenConfig {
            issuer: issuer.clone(),
            ..TokenConfig::default()
        };
        for (body, told) in [
            (discovery("other", &issuer), "that of the issuer \"other\""),
            (
                discovery(&issuer, "file:///keys"),
                "its jwks_uri is missing or not",
            ),
        ] {
            let error = std::thread::scope(|scope| {
                scope.spawn(|| answer(&mut listener.accept().unwrap().0, &body));
                format!("{:#}", load(&config, None).unwrap_err())
            });
            assert!(error.contains(told), "{error}");
        }
    }

    #[test]
    fn a_file_of_keys_is_checked_as_it_will_be_read() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("keys.json");
        let config = TokenConfig {
            keys: path.display().to_string(),
            ..TokenConfig::default()
        };
        assert!(check_key_files(&config).unwrap_err().is::<std::io::Error>());
        std::fs::write(&path, r#"{"keys":[]}"#).unwrap();
        let error = format!("{:#}", check_key_files(&config).unwrap_err());
        assert!(error.contains("keys.json: it has no RSA"), "{error}");
        let marked = format!("\u{feff}{}", Issuer("a").key_set());
        let units = marked.encode_utf16().flat_map(u16::to_le_bytes);
        std::fs::write(&path, Vec::from_iter(units)).unwrap();
        check_key_files(&config).unwrap();
    }
}
