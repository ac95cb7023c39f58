//! Another schema registry, through its REST API. Redirects are not followed.

use std::path::PathBuf;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use clap::Args;
use highwater_auth::tls;
use highwater_client::Reason;
use highwater_client::schemas::{Mode, Registered, Settings, Version};
use highwater_proto::task::spawn_blocking;
use highwater_schema::failover::FINISHED;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use ureq::Agent;
use ureq::http::{Method, Request, Uri};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use super::plan::{Contents, Deletion, Registry};
use crate::context::CommandContext;
use crate::failure::Failure;
use crate::schema_json::{SchemaBody, unsupported_settings, with_definition};
use crate::text_file;

const PASSWORD_VARIABLE: &str = "HIGHWATER_REGISTRY_PASSWORD";
const MAX_PASSWORD_BYTES: u64 = 64 << 10;
const MAX_ANSWER_BYTES: u64 = 64 << 20;
const TIMEOUT: Duration = Duration::from_secs(30);
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// How to reach the other registry. There is no flag for the password, because other users can see
/// a command line.
#[derive(Debug, Args)]
#[command(next_help_heading = "The other registry")]
pub(super) struct RemoteOptions {
    /// User name or API key for the other registry
    #[arg(long, value_name = "NAME")]
    registry_user: Option<String>,

    /// File with the password, - for stdin [default: the variable HIGHWATER_REGISTRY_PASSWORD]
    #[arg(long, value_name = "FILE", requires = "registry_user")]
    registry_password_file: Option<PathBuf>,

    /// CA certificate for an https URL [default: the system's CAs]
    #[arg(long, value_name = "FILE")]
    registry_tls_ca: Option<PathBuf>,
}

pub(super) fn parse_url(text: &str) -> Result<String, String> {
    let url = text.parse::<Uri>().ok();
    match url
        .as_ref()
        .and_then(|url| url.scheme_str().zip(url.authority()))
    {
        Some((_, host)) if host.as_str().contains('@') => Err("use --registry-user".into()),
        Some(("http" | "https", _)) => Ok(text.trim_end_matches('/').to_owned()),
        _ => Err("it must be a URL such as http://localhost:8081".into()),
    }
}

pub(super) struct Remote {
    url: String,
    agent: Agent,
    authorization: Option<String>,
}

impl RemoteOptions {
    pub(super) fn reach(&self, url: String, context: &CommandContext) -> Result<Remote, Failure> {
        let authorities = match &self.registry_tls_ca {
            Some(path) => {
                let what = format!("cannot read {}", path.display());
                let pem = tls::read(path).map_err(|why| Failure::new(&what, why))?;
                tls::certificates(&pem).map_err(|why| Failure::new(&what, why))?
            }
            None => rustls_native_certs::load_native_certs().certs,
        };
        let authorities = authorities
            .iter()
            .map(|it| Certificate::from_der(it).to_owned());
        let tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(highwater_auth::tls::crypto_provider())
            .root_certs(RootCerts::new_with_certs(&Vec::from_iter(authorities)));
        let agent = (Agent::config_builder().tls_config(tls.build()))
            .timeout_global(Some(TIMEOUT))
            .max_redirects(0)
            .http_status_as_error(false);
        context.note_open_secrets([&self.registry_password_file]);
        Ok(Remote {
            url,
            agent: agent.build().new_agent(),
            authorization: self.authorization()?,
        })
    }

    fn authorization(&self) -> Result<Option<String>, Failure> {
        let Some(user) = &self.registry_user else {
            return Ok(None);
        };
        let password = match &self.registry_password_file {
            Some(path) => text_file::read(path, MAX_PASSWORD_BYTES)?.text,
            None => std::env::var(PASSWORD_VARIABLE).map_err(|_| {
                Failure::misuse(
                    "cannot log in to the other registry",
                    "the password is missing",
                )
                .remedy(format!(
                    "set {PASSWORD_VARIABLE}, or --registry-password-file"
                ))
            })?,
        };
        let login = format!("{user}:{}", password.trim_end_matches(['\r', '\n']));
        Ok(Some(format!("Basic {}", BASE64_STANDARD.encode(login))))
    }
}

impl Remote {
    /// `None` if it answers 404.
    async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<Option<T>, Failure> {
        let url = format!("{}/{path}", self.url);
        let failed =
            |why: &dyn std::fmt::Display| Failure::new(format!("cannot {method} {url}"), why);
        let mut request = (Request::builder().method(&method).uri(&url))
            .header("accept", format!("{MEDIA_TYPE}, application/json"))
            .header("content-type", MEDIA_TYPE);
        if let Some(authorization) = &self.authorization {
            request = request.header("authorization", authorization);
        }
        let body = body.map(|body| body.to_string()).unwrap_or_default();
        let (request, agent) = (request.body(body), self.agent.clone());
        let calling = spawn_blocking(move || {
            let mut response = agent.run(request?)?;
            let body = response.body_mut().with_config().limit(MAX_ANSWER_BYTES);
            let body = body.read_to_vec()?;
            Ok::<_, ureq::Error>((response.status(), body))
        });
        let answer = calling.await.map_err(|why| failed(&why))?;
        let (status, body) =
            answer.map_err(|why| failed(&why).because(Reason::NetworkException))?;
        let said = || serde_json::from_slice::<Value>(&body).unwrap_or_default();
        match status.as_u16() {
            200 => serde_json::from_slice(&body).map(Some).map_err(|why| {
                failed(&format!(
                    "the response is not that of a schema registry: {why}"
                ))
            }),
            404 if said()["error_code"].is_number() => Ok(None),
            code => {
                let message = said()["message"].as_str().unwrap_or_default().to_owned();
                let failure = failed(&format!("it returned {status} {message:.500}"));
                Err(match code {
                    401 => failure.remedy("see --registry-user"),
                    500.. => failure.because(Reason::NetworkException),
                    _ => failure,
                })
            }
        }
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Failure> {
        self.call(Method::GET, path, None).await
    }

    async fn change(&self, method: Method, path: &str, body: Option<Value>) -> Result<(), Failure> {
        let what = format!("cannot {method} {}/{path}", self.url);
        let answer = self.call::<Value>(method, path, body).await?;
        (answer.map(drop)).ok_or_else(|| Failure::new(what, "it returned 404 Not Found"))
    }

    async fn read_settings(
        &self,
        subject: &str,
        contents: &mut Contents,
    ) -> Result<Settings, Failure> {
        let config = self.get::<Value>(&path("config", subject)).await?;
        let config = config.unwrap_or_default();
        let set = unsupported_settings(&config);
        contents
            .unsupported
            .extend(set.map(|name| (subject.to_owned(), name)));
        Ok(Settings {
            compatibility: config["compatibilityLevel"]
                .as_str()
                .and_then(|it| it.parse().ok()),
            normalize: config["normalize"]
                .as_bool()
                .filter(|it| *it || !subject.is_empty()),
            mode: None,
        })
    }

    async fn read_subject(&self, subject: &str, contents: &mut Contents) -> Result<(), Failure> {
        let versions = path("subjects", subject) + "/versions";
        let all = self
            .get::<Vec<u32>>(&format!("{versions}?deleted=true"))
            .await?;
        let live = self.get::<Vec<u32>>(&versions).await?.unwrap_or_default();
        for version in all.unwrap_or_default() {
            let path = format!("{versions}/{version}?deleted=true");
            let Some(body) = self.get::<SchemaBody>(&path).await? else {
                continue;
            };
            let unfit = |why| Failure::new(format!("cannot copy {subject}:{version}"), why);
            let id = body
                .id()
                .ok_or_else(|| unfit("its id is not above 0".to_owned()))?;
            let definition = body.definition().map_err(unfit)?;
            let version = Version {
                subject: subject.to_owned(),
                version,
                id,
                format: definition.format,
                is_deleted: !live.contains(&version),
            };
            let guid = body.guid.unwrap_or_default();
            contents.add(version, Registered::new(id, guid, definition));
        }
        Ok(())
    }
}

impl Registry for Remote {
    async fn read(&self) -> Result<Contents, Failure> {
        let subjects = self.get::<Vec<String>>("subjects?deleted=true").await?;
        let not_one = || Failure::new(format!("cannot read {}", self.url), "it has no /subjects");
        let mut contents = Contents::default();
        for subject in subjects.ok_or_else(not_one)? {
            // Each context has ids of its own.
            if subject.starts_with(':') {
                contents.in_contexts += 1;
                continue;
            }
            self.read_subject(&subject, &mut contents).await?;
            let settings = self.read_settings(&subject, &mut contents).await?;
            contents.settings.insert(subject, settings);
        }
        let mode = self.get::<Value>("mode").await.ok().flatten();
        let mode = mode.and_then(|it| it["mode"].as_str()?.parse().ok());
        let settings = Settings {
            mode,
            ..self.read_settings("", &mut contents).await?
        };
        contents.settings.insert(String::new(), settings);
        Ok(contents)
    }

    async fn register(&self, version: &Version, schema: &Registered) -> Result<bool, Failure> {
        let mut body = json!({"id": schema.id, "version": version.version});
        if !schema.guid.is_nil() {
            body["guid"] = json!(schema.guid);
        }
        let body = with_definition(body, &schema.definition);
        let path = path("subjects", &version.subject) + "/versions";
        self.change(Method::POST, &path, Some(body)).await?;
        Ok(false)
    }

    async fn delete(&self, version: &Version, deletion: Deletion) -> Result<(), Failure> {
        let (subject, number) = (path("subjects", &version.subject), version.version);
        let is_permanent = deletion == Deletion::Permanent;
        let path = format!("{subject}/versions/{number}?permanent={is_permanent}");
        self.change(Method::DELETE, &path, None).await
    }

    async fn is_finished(&self) -> Result<bool, Failure> {
        let config = self.get::<Value>(&path("config", FINISHED)).await?;
        Ok(config.is_some_and(|it| it["normalize"] == true))
    }

    async fn configure(&self, subject: &str, settings: Settings) -> Result<(), Failure> {
        let body =
            json!({"compatibility": settings.compatibility, "normalize": settings.normalize});
        self.change(Method::PUT, &path("config", subject), Some(body))
            .await
    }

    async fn reset(&self, subject: &str) -> Result<(), Failure> {
        self.change(Method::DELETE, &path("config", subject), None)
            .await
    }

    async fn set_mode(&self, mode: Mode) -> Result<(), Failure> {
        self.change(Method::PUT, "mode?force=true", Some(json!({"mode": mode})))
            .await
    }
}

fn path(collection: &str, subject: &str) -> String {
    match subject {
        "" => collection.to_owned(),
        _ => format!(
            "{collection}/{}",
            utf8_percent_encode(subject, NON_ALPHANUMERIC)
        ),
    }
}
