//! Names that the shell completes, asked for at the broker while the user types.

use std::ffi::OsStr;
use std::future::Future;
use std::path::PathBuf;
use std::time::Duration;

use clap_complete::{ArgValueCompleter, CompletionCandidate};
use highwater_client::{Client, Error};

use crate::broker_address;
use crate::login_options::LoginOptions;
use crate::profile::{Given, Said, file};
use crate::tls_options::TlsOptions;

/// The default timeout of a completion. It is short because the shell blocks meanwhile.
const PATIENCE_MS: u64 = 500;

/// Completes arguments by names that `ask` has from the cluster.
pub(crate) fn of<F>(ask: fn(Client) -> F) -> ArgValueCompleter
where
    F: Future<Output = Result<Vec<String>, Error>> + 'static,
{
    ArgValueCompleter::new(move |current: &OsStr| {
        let beginning = current.to_string_lossy();
        known(ask)
            .into_iter()
            .filter(|name| name.starts_with(&*beginning))
            .map(CompletionCandidate::new)
            .collect()
    })
}

/// The names; empty if no broker answers in time.
fn known<F: Future<Output = Result<Vec<String>, Error>>>(ask: fn(Client) -> F) -> Vec<String> {
    let line = Line {
        arguments: std::env::args().collect(),
        variable: |name: &str| std::env::var(name).ok(),
    };
    let Ok(connection) = line.given().complete(file::read) else {
        return Vec::new();
    };
    let Ok(client) = connection.client() else {
        return Vec::new();
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let Ok(runtime) = runtime else {
        return Vec::new();
    };
    let patience = (line.variable)("HIGHWATER_COMPLETION_TIMEOUT_MS");
    let patience = patience.and_then(|text| text.parse().ok());
    let patience = Duration::from_millis(patience.unwrap_or(PATIENCE_MS));
    runtime.block_on(async {
        let names = async { ask(client.connect(&connection.brokers.join(",")).await?).await };
        let asked = tokio::time::timeout(patience, names).await;
        asked.ok().and_then(Result::ok).unwrap_or_default()
    })
}

/// What was given before the completion was asked for: the command line so far, and the
/// environment.
struct Line<V> {
    arguments: Vec<String>,
    variable: V,
}

impl<V: Fn(&str) -> Option<String>> Line<V> {
    /// Its connection settings.
    fn given(&self) -> Given {
        let typed = |flag: &str, _: &str| self.typed(flag);
        let variable =
            |_: &str, variable: &str| (self.variable)(variable).filter(|text| !text.is_empty());
        let named = self.typed("--profile");
        let is_tls_typed = self.arguments.iter().any(|argument| argument == "--tls");
        let is_tls_set = (self.variable)("HIGHWATER_TLS")
            .is_some_and(|text| matches!(&*text.to_lowercase(), "true" | "1" | "yes" | "on"));
        Given {
            is_profile_typed: named.is_some(),
            profile: named.or_else(|| (self.variable)("HIGHWATER_PROFILE")),
            typed: said(is_tls_typed, typed),
            environment: said(is_tls_set, variable),
        }
    }

    /// The value after the last of these flags.
    fn typed(&self, flag: &str) -> Option<String> {
        let mut arguments = self.arguments.iter();
        let mut value = None;
        while let Some(argument) = arguments.next() {
            if argument == flag || (argument == "-b" && flag == "--brokers") {
                value = arguments.next().cloned();
            } else if let Some(rest) = argument.strip_prefix(flag)
                && let Some(joined) = rest.strip_prefix('=')
            {
                value = Some(joined.to_owned());
            }
        }
        value
    }
}

/// Settings from flags or variables. `value` looks one up, given both names.
fn said(tls: bool, value: impl Fn(&str, &str) -> Option<String>) -> Said {
    let brokers = value("--brokers", "HIGHWATER_BROKERS");
    let brokers = brokers.and_then(|list| broker_address::parse_list(&list).ok());
    let file = |flag, variable| value(flag, variable).map(PathBuf::from);
    Said {
        brokers: brokers.unwrap_or_default(),
        login: LoginOptions {
            user: value("--user", "HIGHWATER_USER"),
            password_file: file("--password-file", "HIGHWATER_PASSWORD_FILE"),
            mechanism: value("--mechanism", "HIGHWATER_MECHANISM"),
            token_file: file("--token-file", "HIGHWATER_TOKEN_FILE"),
            // Pressing Tab must not run a command that is half typed.
            token_command: None,
        },
        tls: TlsOptions {
            tls,
            tls_ca: file("--tls-ca", "HIGHWATER_TLS_CA"),
            tls_certificate: file("--tls-certificate", "HIGHWATER_TLS_CERTIFICATE"),
            tls_key: file("--tls-key", "HIGHWATER_TLS_KEY"),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::profile::{DEFAULT_BROKERS, Profiles};

    fn given(line: &str, variable: Option<&str>) -> Given {
        let variable = variable.map(str::to_owned);
        let line = Line {
            arguments: line.split(' ').map(str::to_owned).collect(),
            variable: move |name: &str| {
                let is_text = name != "HIGHWATER_TLS" && name != "HIGHWATER_PROFILE";
                variable.clone().filter(|_| is_text)
            },
        };
        line.given()
    }

    fn asked(line: &str, environment: Option<&str>) -> String {
        let given = given(line, environment);
        let connection = given.complete(|| Ok(Profiles::default())).unwrap();
        connection.brokers.join(",")
    }

    #[test]
    fn the_brokers_of_the_command_line_come_first() {
        assert_eq!(asked("-- highwater consume", None), DEFAULT_BROKERS);
        assert_eq!(asked("-- highwater consume", Some("e:1")), "e:1");
        for line in [
            "-- highwater --brokers a:1 consume",
            "-- highwater consume --brokers=a:1",
        ] {
            assert_eq!(asked(line, Some("e:1")), "a:1");
        }
    }

    #[test]
    fn a_profile_that_is_named_is_asked_for() {
        let given = given("-- highwater consume --profile prod", None);
        assert_eq!(given.profile.as_deref(), Some("prod"));
    }

    #[test]
    fn brokers_with_tls_are_asked_with_tls() {
        let tls = given("-- highwater --tls-ca=a.pem consume --tls", None)
            .typed
            .tls;
        assert!(tls.tls);
        assert_eq!(tls.tls_ca, Some("a.pem".into()));
        let tls = given("-- highwater consume", Some("e.pem")).environment.tls;
        assert!(!tls.tls);
        assert_eq!(tls.tls_ca, Some("e.pem".into()));
    }
}
