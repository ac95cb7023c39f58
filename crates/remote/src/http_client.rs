//! The HTTP client that `object_store` makes its requests with.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_auth::tls;
use highwater_config::{RemoteConfig, is_loopback_url};
use http::Uri;
use http_body_util::BodyExt as _;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, connect};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use rustls::{ClientConfig, RootCertStore};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Below the time after which S3 closes an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// Follows no redirection and uses no proxy.
#[derive(Clone, Debug)]
pub(crate) struct Http {
    client: Client<HttpsConnector<connect::HttpConnector>, HttpRequestBody>,
    plain: Plain,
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
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match config.ca.as_os_str().is_empty() {
            true => rustls_native_certs::load_native_certs().certs,
            false => tls::certificates(&tls::read(&config.ca)?)?,
        });
        let ring = Arc::new(rustls::crypto::ring::default_provider());
        let tls =
            ClientConfig::builder_with_provider(ring).with_safe_default_protocol_versions()?;
        let mut tcp = connect::HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls.with_root_certificates(roots).with_no_client_auth())
            .https_or_http()
            .enable_http1()
            .wrap_connector(tcp);
        Ok(Self {
            client: Client::builder(TokioExecutor::new())
                .pool_timer(TokioTimer::new())
                .pool_idle_timeout(IDLE_TIMEOUT)
                .build(connector),
            plain: Plain::of(config),
        })
    }
}

impl Plain {
    fn of(config: &RemoteConfig) -> Self {
        Self {
            endpoint: config.endpoint.parse().ok(),
            to_instance: config.asks_instance(),
        }
    }

    fn allows(&self, url: &Uri) -> bool {
        let is_endpoint =
            |it: &Uri| (it.scheme(), it.authority()) == (url.scheme(), url.authority());
        url.scheme_str() == Some("https")
            || self.endpoint.as_ref().is_some_and(is_endpoint)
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
        if !self.plain.allows(request.uri()) {
            let refusal = "only the address in remote.endpoint is called without TLS";
            return Err(HttpError::new_boxed(
                HttpErrorKind::InvalidRequest,
                refusal.into(),
            ));
        }
        let response = self.client.request(request).await;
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
