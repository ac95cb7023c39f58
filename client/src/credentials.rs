//! What a client logs in with.

use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use futures::future::BoxFuture;
use highwater_auth::scram::Hash;
use highwater_auth::{Mechanism, Secret};
use highwater_proto::task::spawn_blocking;
use highwater_proto::{ApiError, Reason};

/// A password or a source of tokens, for
/// [`ClientBuilder::credentials`](crate::ClientBuilder::credentials). To log in with a
/// certificate, use [`Tls::identity_files`](crate::Tls::identity_files) instead.
///
/// The client logs in at each broker when it first needs it, again after a lost connection, and
/// before a login expires. Producers and consumers keep running meanwhile.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use highwater_client::{Client, Credentials, Tls};
///
/// let client = Client::builder()
///     .tls(Tls::new().ca_file("ca.pem")?)
///     .credentials(Credentials::scram("billing", std::env::var("PASSWORD")?))
///     .connect("events.example.com:7410")
///     .await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Credentials(pub(crate) Kind);

#[derive(Clone)]
pub(crate) enum Kind {
    Scram(Arc<ScramPassword>),
    Plain(String, Secret),
    Token(Arc<TokenSource>),
}

pub(crate) struct ScramPassword {
    pub(crate) hash: Hash,
    pub(crate) user: String,
    password: Secret,
    /// Cached, because salting is slow and all brokers use the same salt.
    last_salted: Mutex<Option<Salted>>,
}

struct Salted {
    salt: Vec<u8>,
    iterations: u32,
    password: Vec<u8>,
}

pub(crate) struct TokenSource {
    fetch: Box<dyn Fn() -> BoxFuture<'static, Result<Secret, String>> + Send + Sync>,
    has_worked: AtomicBool,
}

impl Credentials {
    /// A password that is proved by SCRAM-SHA-256 and never sent.
    pub fn scram(user: impl Into<String>, password: impl Into<String>) -> Self {
        Self::scram_with(Hash::Sha256, user.into(), password.into())
    }

    /// The same with SCRAM-SHA-512.
    pub fn scram_sha_512(user: impl Into<String>, password: impl Into<String>) -> Self {
        Self::scram_with(Hash::Sha512, user.into(), password.into())
    }

    /// A password that is sent as it is. Use it with TLS only.
    pub fn plain(user: impl Into<String>, password: impl Into<String>) -> Self {
        Self(Kind::Plain(user.into(), password.into().into()))
    }

    /// A JWT. When it expires, calls fail with `AUTHENTICATION_FAILED`.
    pub fn token(token: impl Into<String>) -> Self {
        let token = Secret::from(token.into());
        Self::token_from(move || std::future::ready(Ok::<_, String>(token.expose().to_owned())))
    }

    /// A JWT in a file that is read again for each login, such as a Kubernetes service account's.
    pub fn token_file(path: impl Into<PathBuf>) -> Self {
        let path = path.into();
        let read = move || match Secret::read(&path) {
            Ok(token) => Ok(token.expose().to_owned()),
            Err(error) => Err(format!("{}: {error}", path.display())),
        };
        Self::token_from(move || {
            let reading = spawn_blocking(read.clone());
            async { reading.await.map_err(|error| error.to_string())? }
        })
    }

    /// JWTs from a function. It is called for each login of each connection, so it should cache
    /// tokens that are expensive to get. Once it has succeeded, its errors count as retriable.
    pub fn token_from<F, E>(fetch: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: fmt::Display,
    {
        Self(Kind::Token(Arc::new(TokenSource {
            fetch: Box::new(move || {
                let token = fetch();
                Box::pin(async {
                    token
                        .await
                        .map(Secret::from)
                        .map_err(|error| error.to_string())
                })
            }),
            has_worked: AtomicBool::new(false),
        })))
    }

    pub(crate) fn mechanism(&self) -> Mechanism {
        match &self.0 {
            Kind::Scram(password) => Mechanism::Scram(password.hash),
            Kind::Plain(..) => Mechanism::Plain,
            Kind::Token(_) => Mechanism::OAuthBearer,
        }
    }

    fn scram_with(hash: Hash, user: String, password: String) -> Self {
        let (password, last_salted) = (password.into(), Mutex::default());
        Self(Kind::Scram(Arc::new(ScramPassword {
            hash,
            user,
            password,
            last_salted,
        })))
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Credentials")
            .field(&self.mechanism())
            .finish_non_exhaustive()
    }
}

impl ScramPassword {
    /// Blocks for some milliseconds the first time.
    pub(crate) fn salted(&self, salt: Vec<u8>, iterations: u32) -> Vec<u8> {
        let mut last = self
            .last_salted
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        last.take_if(|last| last.salt != salt || last.iterations != iterations);
        let salted = last.get_or_insert_with(|| Salted {
            password: self.hash.salted_password(&self.password, &salt, iterations),
            salt,
            iterations,
        });
        salted.password.clone()
    }
}

impl TokenSource {
    pub(crate) async fn token(&self) -> Result<Secret, ApiError> {
        let token = (self.fetch)().await;
        // A source that has worked is not misconfigured, and its outage must not fail records.
        let has_worked = self.has_worked.fetch_or(token.is_ok(), Ordering::Relaxed);
        let reason = if has_worked {
            Reason::SessionExpired
        } else {
            Reason::AuthenticationFailed
        };
        token.map_err(|problem| ApiError::new(reason, format!("cannot get a token: {problem}")))
    }
}
