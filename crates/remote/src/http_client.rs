//! The HTTP client that `object_store` makes its requests with.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_auth::tls;
use highwater_config::{RemoteConfig, is_loopback_url};
use http::{HeaderValue, Method, StatusCode, Uri};
use http_body_util::BodyExt as _;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, connect};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use md5::{Digest as _, Md5};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use rustls::{ClientConfig, RootCertStore};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Below the time after which S3 closes an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

type HyperClient = Client<HttpsConnector<connect::HttpConnector>, HttpRequestBody>;

/// Follows no redirection and uses no proxy.
#[derive(Clone, Debug)]
pub(crate) struct Http {
    /// For `remote.endpoint`. If there is a `remote.ca`, it trusts no other authority.
    endpoint: HyperClient,
    /// For other hosts, such as those that issue tokens. It also trusts the machine's authorities.
    others: HyperClient,
    plain: Plain,
    /// Whether the bucket has turned out to need `Content-MD5`; `None` if it is never sent.
    needs_checksum: Option<Arc<AtomicBool>>,
}

/// Where requests may go without TLS.
#[derive(Clone, Debug)]
struct Plain {
    endpoint: Option<Uri>,
    /// Metadata services have no TLS, so only this reaches one.
    to_instance: bool,
}

impl Http {
    /// # Errors
    /// Why `remote.ca` cannot be used.
    pub(crate) fn new(config: &RemoteConfig) -> Result<Self, Box<dyn std::error::Error>> {
        let mut own = RootCertStore::empty();
        if !config.ca.as_os_str().is_empty() {
            own.add_parsable_certificates(tls::certificates(&tls::read(&config.ca)?)?);
        }
        let mut all = own.clone();
        all.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        let others = client(all)?;
        let endpoint = if config.ca.as_os_str().is_empty() {
            others.clone()
        } else {
            client(own)?
        };
        Ok(Self {
            endpoint,
            others,
            plain: Plain::of(config),
            needs_checksum: None,
        })
    }

    /// An S3 bucket with Object Lock refuses a put without a checksum. Other services refuse the
    /// newer checksums, and MD5 costs CPU time. So puts get `Content-MD5`, which all services know,
    /// once one has been refused without it and accepted with it.
    pub(crate) fn with_checksums_on_demand(self) -> Self {
        Self {
            needs_checksum: Some(Arc::default()),
            ..self
        }
    }
}

fn client(roots: RootCertStore) -> Result<HyperClient, rustls::Error> {
    let ring = highwater_auth::tls::crypto_provider();
    let tls = ClientConfig::builder_with_provider(ring).with_safe_default_protocol_versions()?;
    let mut tcp = connect::HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
    let connector = HttpsConnectorBuilder::new()
        .with_tls_config(tls.with_root_certificates(roots).with_no_client_auth())
        .https_or_http()
        .enable_http1()
        .wrap_connector(tcp);
    Ok(Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(IDLE_TIMEOUT)
        .build(connector))
}

impl Plain {
    fn of(config: &RemoteConfig) -> Self {
        Self {
            endpoint: config.endpoint.parse().ok(),
            to_instance: config.asks_instance(),
        }
    }

    fn is_endpoint(&self, url: &Uri) -> bool {
        let is_same = |it: &Uri| (it.scheme(), it.authority()) == (url.scheme(), url.authority());
        self.endpoint.as_ref().is_some_and(is_same)
    }

    fn allows(&self, url: &Uri) -> bool {
        url.scheme_str() == Some("https")
            || self.is_endpoint(url)
            || self.to_instance && (is_loopback_url(url) || url.host().is_some_and(is_of_instance))
    }
}

/// Whether metadata services are at such a host, which is not beyond the machine.
fn is_of_instance(host: &str) -> bool {
    match host.trim_matches(['[', ']']).parse() {
        Ok(IpAddr::V4(address)) => address.is_link_local(),
        Ok(IpAddr::V6(address)) => address.segments()[..2] == [0xfd00, 0xec2],
        Err(_) => host == "metadata.google.internal",
    }
}

impl HttpConnector for Http {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Http {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // A metadata service takes puts too, which have no body.
        // `is_empty` of `object_store` 0.14 gives the opposite answer for the body of an object.
        let is_upload = request.method() == Method::PUT && request.body().content_length() > 0;
        let Some(needs_checksum) = self.needs_checksum.as_ref().filter(|_| is_upload) else {
            return self.send(request).await;
        };
        if !needs_checksum.load(Ordering::Relaxed) {
            let response = self.send(request.clone()).await?;
            if response.status() != StatusCode::BAD_REQUEST {
                return Ok(response);
            }
        }
        let response = self.send(with_checksum(request).await?).await?;
        needs_checksum.fetch_or(response.status().is_success(), Ordering::Relaxed);
        Ok(response)
    }
}

/// The signature of the request need not cover this header.
async fn with_checksum(mut request: HttpRequest) -> Result<HttpRequest, HttpError> {
    let mut body = request.body().clone();
    let mut md5 = Md5::new();
    while let Some(frame) = body.frame().await {
        if let Some(data) = frame?.data_ref() {
            md5.update(data);
        }
    }
    let value = HeaderValue::try_from(STANDARD.encode(md5.finalize()));
    let value = value.expect("Base64 is valid in a header");
    request.headers_mut().insert("content-md5", value);
    Ok(request)
}

impl Http {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if !self.plain.allows(request.uri()) {
            let refusal = "only the address in remote.endpoint is called without TLS";
            return Err(HttpError::new_boxed(
                HttpErrorKind::InvalidRequest,
                refusal.into(),
            ));
        }
        let client = if self.plain.is_endpoint(request.uri()) {
            &self.endpoint
        } else {
            &self.others
        };
        let response = client.request(request).await;
        let response = response.map_err(|error| HttpError::new(HttpErrorKind::Request, error))?;
        let interrupted = |error| HttpError::new(HttpErrorKind::Interrupted, error);
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(interrupted))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_tls_only_the_endpoint_is_called_unless_the_instance_may_be_asked() {
        for (endpoint, credentials, expected) in [
            ("", "environment", [true, false, false]),
            ("https://store.test", "environment", [true, false, false]),
            ("http://store.test", "environment", [true, true, false]),
            ("", "instance", [true, false, true]),
        ] {
            let plain = Plain::of(&RemoteConfig {
                endpoint: endpoint.to_owned(),
                credentials: credentials.to_owned(),
                ..RemoteConfig::default()
            });
            let urls = [
                "https://other.test/a",
                "http://store.test/a",
                "http://127.0.0.2/a",
            ];
            let allowed = urls.map(|url| plain.allows(&Uri::from_static(url)));
            assert_eq!(allowed, expected, "{endpoint} {credentials}");
        }
    }
}
