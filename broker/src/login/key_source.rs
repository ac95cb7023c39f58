//! Reads the key set of a token issuer from a file or a URL. Redirects are not followed.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use highwater_auth::Secret;
use highwater_auth::jwt::KeySet;
use http::header::{AUTHORIZATION, HOST, HeaderValue, USER_AGENT};
use http::{Request, StatusCode, Uri};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper_util::rt::TokioIo;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::spawn_blocking;
use tokio_rustls::TlsConnector;
use tokio_util::task::AbortOnDropHandle;

use crate::config::TokenConfig;

const MAX_BYTES: usize = 256 << 10;
/// Logins wait for a fetch, so it is shorter than `auth.login_timeout_ms` by default.
const TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn fetch(config: &TokenConfig) -> Result<KeySet> {
    let reading = async {
        match config.keys_url() {
            Some(url) => download(config, &url).await,
            None => read_file(&config.keys).await,
        }
    };
    let json = tokio::time::timeout(TIMEOUT, reading)
        .await
        .context("no answer in 5 s")??;
    Ok(KeySet::parse(&json)?)
}

async fn read_file(path: &str) -> Result<Bytes> {
    let mut json = Vec::new();
    let file = tokio::fs::File::open(path).await?;
    file.take(MAX_BYTES as u64 + 1)
        .read_to_end(&mut json)
        .await?;
    ensure!(json.len() <= MAX_BYTES, "the file is larger than 256 KiB");
    Ok(json.into())
}

async fn download(config: &TokenConfig, url: &Uri) -> Result<Bytes> {
    let authority = url.authority().context("the URL has no host")?;
    let mut request = Request::get(url.path_and_query().map_or("/", |path| path.as_str()))
        .header(HOST, authority.as_str())
        .header(USER_AGENT, "highwater-broker");
    let (token_file, ca_file) = (config.keys_token_file.clone(), config.keys_ca.clone());
    if !token_file.as_os_str().is_empty() {
        let token = spawn_blocking(|| Secret::read(token_file)).await?;
        let token = token.context("auth.token.keys_token_file")?;
        let mut value = HeaderValue::try_from(format!("Bearer {}", token.expose()))?;
        value.set_sensitive(true);
        request = request.header(AUTHORIZATION, value);
    }
    let request = request.body(Empty::new())?;
    let host = authority.host().trim_matches(['[', ']']);
    let connect = |default_port| TcpStream::connect((host, url.port_u16().unwrap_or(default_port)));
    if url.scheme_str() == Some("http") {
        return send(connect(80).await?, request).await;
    }
    let tls = spawn_blocking(move || connector(&ca_file))
        .await?
        .context("auth.token.keys_ca")?;
    let stream = tls
        .connect(host.to_owned().try_into()?, connect(443).await?)
        .await?;
    send(stream, request).await
}

fn connector(ca_file: &Path) -> Result<TlsConnector> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(if ca_file.as_os_str().is_empty() {
        rustls_native_certs::load_native_certs().certs
    } else {
        CertificateDer::pem_file_iter(ca_file)?.collect::<Result<_, _>>()?
    });
    let config =
        ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
    Ok(Arc::new(config).into())
}

async fn send(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Empty<Bytes>>,
) -> Result<Bytes> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
    let response = sender.send_request(request).await?;
    ensure!(
        response.status() == StatusCode::OK,
        "the server answered {}",
        response.status()
    );
    let body = Limited::new(response.into_body(), MAX_BYTES)
        .collect()
        .await;
    let body = body.map_err(|error| anyhow!("the answer is cut off or above 256 KiB: {error}"))?;
    Ok(body.to_bytes())
}
