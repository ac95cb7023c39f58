//! Named connection profiles, stored in a per-user file: broker addresses and settings.
//!
//! Precedence: flags, the profile that `--profile` names, the environment, then the profile in use.
//! This module has the rules; [`mod@file`] reads and writes.

mod field;
pub mod file;

use std::collections::BTreeMap;
use std::path::PathBuf;

use highwater_client::{Client, ClientBuilder};
use highwater_terminal::near_names;
use serde::{Deserialize, Serialize};

pub(crate) use self::field::{Field, parse_setting};

use crate::failure::Failure;
use crate::login_options::LoginOptions;
use crate::tls_options::TlsOptions;

/// The default broker address.
pub(crate) const DEFAULT_BROKERS: &str = "127.0.0.1:7410";

/// The maximum length of a name, in characters.
const NAME_LENGTH_MAX: usize = 64;

/// All profiles of a user.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profiles {
    /// The one in use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) current: Option<String>,
    #[serde(default, rename = "profile")]
    pub(crate) by_name: BTreeMap<String, Profile>,
}

/// How to reach a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Profile {
    /// Addresses of brokers, `HOST:PORT`.
    #[serde(default)]
    pub(crate) brokers: Vec<String>,
    #[serde(default)]
    pub(crate) tls: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tls_ca: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tls_certificate: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tls_key: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "LoginOptions::is_empty")]
    pub(crate) login: LoginOptions,
}

/// Settings from the command line and the environment.
#[derive(Debug, Default)]
pub struct Given {
    /// The profile that is named; empty: none is wanted.
    pub profile: Option<String>,
    /// Whether it is named on the command line.
    pub is_profile_typed: bool,
    /// Connection settings from flags.
    pub typed: Said,
    /// Connection settings from variables.
    pub environment: Said,
}

/// Connection settings from one source.
#[derive(Debug, Clone, Default)]
pub struct Said {
    /// Broker addresses; empty if unset.
    pub brokers: Vec<String>,
    /// With TLS or without.
    pub tls: TlsOptions,
    /// As whom.
    pub login: LoginOptions,
}

/// How brokers are reached.
#[derive(Debug, Clone, Default)]
pub struct Connection {
    /// Addresses of brokers.
    pub(crate) brokers: Vec<String>,
    pub(crate) tls: TlsOptions,
    pub(crate) login: LoginOptions,
    /// The profile that supplied the remaining settings.
    pub(crate) profile: Option<String>,
    /// Whether the brokers are those of that profile.
    pub(crate) is_profile_asked: bool,
    /// A note if variables override the profile.
    pub(crate) note: Option<String>,
}

impl Connection {
    /// A client with its TLS and its credentials, still to be connected.
    pub fn client(&self) -> Result<ClientBuilder, Failure> {
        let mut client = Client::builder();
        if let Some(tls) = self.tls.read()? {
            client = client.tls(tls);
        }
        if let Some(credentials) = self.login.read()? {
            client = client.credentials(credentials);
        }
        Ok(client)
    }
}

impl Given {
    /// Asks, in this order: flags, the profile that is named on the command line, the environment,
    /// the profile that is named there or in use; for brokers at last the default. The profiles are
    /// read only if they are needed.
    pub fn complete(
        &self,
        profiles: impl FnOnce() -> Result<Profiles, Failure>,
    ) -> Result<Connection, Failure> {
        let named = self.profile.as_deref();
        let mut profile = None;
        if named != Some("") {
            let profiles = profiles()?;
            if let Some(name) = named.or(profiles.current.as_deref()) {
                let known = profiles.get(name, "cannot connect")?.clone();
                profile = Some((name.to_owned(), known));
            }
        }
        let mut said = self.typed.clone();
        let mut note = None;
        match &profile {
            Some((_, profile)) if self.is_profile_typed => {
                said.fill_from(&Said::from(profile));
                said.fill_from(&self.environment);
            }
            Some((name, profile)) => {
                note = self.overridden(name, profile);
                said.fill_from(&self.environment);
                let mut of_profile = Said::from(profile);
                // Its password or token must not go to another cluster by accident.
                if !said.brokers.iter().all(|one| profile.brokers.contains(one)) {
                    of_profile.login = LoginOptions::default();
                }
                said.fill_from(&of_profile);
            }
            None => said.fill_from(&self.environment),
        }
        if said.brokers.is_empty() {
            said.brokers = vec![DEFAULT_BROKERS.to_owned()];
        }
        let is_asked = |(_, profile): &(_, Profile)| profile.brokers == said.brokers;
        Ok(Connection {
            is_profile_asked: profile.as_ref().is_some_and(is_asked),
            brokers: said.brokers,
            tls: said.tls,
            login: said.login,
            profile: profile.map(|(name, _)| name),
            note,
        })
    }

    /// The merged settings of flags and variables.
    pub(crate) fn said(&self) -> Said {
        let mut said = self.typed.clone();
        said.fill_from(&self.environment);
        said
    }

    /// A note if variables override a profile that is not named on the command line with different
    /// values.
    pub(crate) fn overridden(&self, name: &str, profile: &Profile) -> Option<String> {
        let (typed, variables) = (&self.typed, &self.environment);
        let brokers = typed.brokers.is_empty()
            && !variables.brokers.is_empty()
            && variables.brokers != profile.brokers;
        let trust = !typed.tls.says_whom_to_trust()
            && variables.tls.says_whom_to_trust()
            && (variables.tls.tls, &variables.tls.tls_ca) != (profile.tls, &profile.tls_ca);
        let identity = !typed.tls.says_what_to_show()
            && variables.tls.says_what_to_show()
            && (&variables.tls.tls_certificate, &variables.tls.tls_key)
                != (&profile.tls_certificate, &profile.tls_key);
        let set = [
            ("HIGHWATER_BROKERS", brokers),
            ("HIGHWATER_TLS", trust && variables.tls.tls),
            ("HIGHWATER_TLS_CA", trust && variables.tls.tls_ca.is_some()),
            (
                "HIGHWATER_TLS_CERTIFICATE",
                identity && variables.tls.tls_certificate.is_some(),
            ),
            (
                "HIGHWATER_TLS_KEY",
                identity && variables.tls.tls_key.is_some(),
            ),
        ];
        let set = set.iter().filter(|(_, is_set)| *is_set);
        let login = variables.login.identity_variable().filter(|_| {
            typed.login.is_empty() && !profile.login.is_empty() && variables.login != profile.login
        });
        let names: Vec<&str> = set.map(|(name, _)| *name).chain(login).collect();
        let (is, comes, it) = match names.len() {
            0 => return None,
            1 => ("is", "comes", "it"),
            _ => ("are", "come", "them"),
        };
        Some(format!(
            "{} {is} set and {comes} before profile \"{name}\": unset {it}, or say --profile \
             {name}",
            names.join(", ")
        ))
    }
}

impl From<&Profile> for Said {
    fn from(profile: &Profile) -> Self {
        Self {
            brokers: profile.brokers.clone(),
            login: profile.login.clone(),
            tls: TlsOptions {
                tls: profile.tls,
                tls_ca: profile.tls_ca.clone(),
                tls_certificate: profile.tls_certificate.clone(),
                tls_key: profile.tls_key.clone(),
            },
        }
    }
}

impl Said {
    /// Fills in unset settings. Trust and the client certificate are filled in separately.
    fn fill_from(&mut self, other: &Self) {
        if self.brokers.is_empty() {
            self.brokers.clone_from(&other.brokers);
        }
        self.login.fill_from(&other.login);
        if !self.tls.says_whom_to_trust() {
            self.tls.tls = other.tls.tls;
            self.tls.tls_ca.clone_from(&other.tls.tls_ca);
        }
        if !self.tls.says_what_to_show() {
            self.tls
                .tls_certificate
                .clone_from(&other.tls.tls_certificate);
            self.tls.tls_key.clone_from(&other.tls.tls_key);
        }
    }
}

impl Profiles {
    /// The profile of this name, in order to do `what`.
    pub(crate) fn get(&self, name: &str, what: &str) -> Result<&Profile, Failure> {
        self.by_name.get(name).ok_or_else(|| {
            let failure = Failure::new(what, format!("there is no profile \"{name}\""));
            let near = near_names(name, self.by_name.keys().map(String::as_str));
            if near.is_empty() {
                failure.remedy("to list the profiles: highwater profile list")
            } else {
                failure.remedy(format!("did you mean {}?", near.join(" or ")))
            }
        })
    }

    /// Reads what `Profiles::to_text` wrote, or a person.
    pub fn parse(text: &str) -> Result<Self, String> {
        toml::from_str(text).map_err(|error| {
            let line = error.span().map(|span| {
                let before = text.as_bytes().get(..span.start).unwrap_or_default();
                1 + before.iter().filter(|&&byte| byte == b'\n').count()
            });
            match line {
                Some(line) => format!("line {line}: {}", error.message()),
                None => error.message().to_owned(),
            }
        })
    }

    /// As it is kept.
    pub(crate) fn to_text(&self) -> Result<String, toml::ser::Error> {
        toml::to_string(self)
    }
}

/// Reads the name of a profile.
pub(crate) fn parse_name(text: &str) -> Result<String, String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    if text.is_empty() || text.len() > NAME_LENGTH_MAX || !text.bytes().all(is_allowed) {
        return Err(format!(
            "a name consists of 1 to {NAME_LENGTH_MAX} of a-z, A-Z, 0-9, `.`, `_` and `-`"
        ));
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn profiles() -> Profiles {
        Profiles::parse(
            "current = \"prod\"\n\
             [profile.prod]\nbrokers = [\"p:1\", \"q:1\"]\ntls_ca = \"/ca.pem\"\n\
             tls_certificate = \"/c.pem\"\ntls_key = \"/c.key\"\n\
             [profile.test]\nbrokers = [\"t:1\"]\n",
        )
        .unwrap()
    }

    fn said(brokers: &[&str], ca: Option<&str>) -> Said {
        Said {
            login: LoginOptions::default(),
            brokers: brokers.iter().map(|&broker| broker.to_owned()).collect(),
            tls: TlsOptions {
                tls_ca: ca.map(PathBuf::from),
                ..TlsOptions::default()
            },
        }
    }

    /// With a profile that is named on the command line, and flags.
    fn given(named: Option<&str>, brokers: &[&str], ca: Option<&str>) -> Given {
        Given {
            profile: named.map(str::to_owned),
            is_profile_typed: named.is_some(),
            typed: said(brokers, ca),
            environment: Said::default(),
        }
    }

    #[test]
    fn what_is_kept_is_read_again() {
        let text = profiles().to_text().unwrap();
        assert_eq!(Profiles::parse(&text), Ok(profiles()), "{text}");
        assert_eq!(Profiles::parse(""), Ok(Profiles::default()));
    }

    #[test]
    fn what_is_said_comes_before_the_profile_and_that_before_the_default() {
        let complete = |given: Given| given.complete(|| Ok(profiles())).unwrap();
        let plain = complete(given(None, &[], None));
        assert_eq!(plain.brokers, ["p:1", "q:1"]);
        assert_eq!(plain.profile.as_deref(), Some("prod"));
        assert_eq!(plain.tls.tls_ca, Some("/ca.pem".into()));
        assert_eq!(plain.tls.tls_key, Some("/c.key".into()));

        let said = complete(given(None, &["s:1"], Some("/other.pem")));
        assert_eq!(said.brokers, ["s:1"]);
        assert_eq!(said.tls.tls_ca, Some("/other.pem".into()));
        assert_eq!(said.tls.tls_key, Some("/c.key".into()));

        let named = complete(given(Some("test"), &[], None));
        assert_eq!(named.brokers, ["t:1"]);
        assert_eq!(named.tls.tls_ca, None);

        let none = complete(given(Some(""), &[], None));
        assert_eq!(none.brokers, [DEFAULT_BROKERS]);
        assert_eq!(none.tls.tls_ca, None);
    }

    #[test]
    fn flags_override_the_environment_which_overrides_the_profile_in_use() {
        let with_variables = |named, brokers: &[&str]| {
            let given = Given {
                environment: said(&["e:1"], Some("/e.pem")),
                ..given(named, brokers, None)
            };
            given.complete(|| Ok(profiles())).unwrap()
        };
        let in_use = with_variables(None, &[]);
        assert_eq!(in_use.brokers, ["e:1"]);
        assert_eq!(in_use.tls.tls_ca, Some("/e.pem".into()));
        assert_eq!(
            in_use.note.as_deref(),
            Some(
                "HIGHWATER_BROKERS, HIGHWATER_TLS_CA are set and come before profile \"prod\": \
                 unset them, or say --profile prod"
            )
        );
        let named = with_variables(Some("prod"), &[]);
        assert_eq!(named.brokers, ["p:1", "q:1"]);
        assert_eq!(named.tls.tls_ca, Some("/ca.pem".into()));
        assert_eq!(named.note, None);
        let typed = with_variables(Some("prod"), &["s:1"]);
        assert_eq!(typed.brokers, ["s:1"]);
        // What the profile does not say, the variables may.
        let open = with_variables(Some("test"), &[]);
        assert_eq!(open.brokers, ["t:1"]);
        assert_eq!(open.tls.tls_ca, Some("/e.pem".into()));
        assert_eq!(with_variables(Some(""), &[]).brokers, ["e:1"]);
    }

    #[test]
    fn a_profile_that_the_environment_names_comes_behind_its_other_variables() {
        let given = Given {
            profile: Some("test".to_owned()),
            environment: said(&["e:1"], None),
            ..Given::default()
        };
        let connection = given.complete(|| Ok(profiles())).unwrap();
        assert_eq!(connection.brokers, ["e:1"]);
        assert!(connection.note.unwrap().contains("profile \"test\""));
        let same = Given {
            environment: said(&["t:1"], None),
            ..given
        };
        let connection = same.complete(|| Ok(profiles())).unwrap();
        assert_eq!(connection.note, None, "it makes no difference");
    }

    #[test]
    fn a_profile_that_does_not_exist_is_no_reason_to_ask_others() {
        let failure = given(Some("prd"), &[], None)
            .complete(|| Ok(profiles()))
            .unwrap_err();
        assert_eq!(
            failure.to_string(),
            "error: cannot connect: there is no profile \"prd\"\n  did you mean prod?"
        );
    }

    #[test]
    fn what_is_wrong_in_the_file_is_said_with_its_line() {
        for (text, line, word) in [
            ("current = 5\n", 1, "string"),
            (
                "[profile.a]\nbroker = [\"a:1\"]\n",
                2,
                "unknown field `broker`",
            ),
            ("\n[profile.a\n", 2, ""),
        ] {
            let error = Profiles::parse(text).unwrap_err();
            assert!(error.starts_with(&format!("line {line}: ")), "{error}");
            assert!(error.contains(word), "{error}");
        }
    }

    #[test]
    fn names_are_words() {
        assert_eq!(parse_name("prod-eu.1"), Ok("prod-eu.1".into()));
        for name in ["", "a b", "a/b", "ä", &"x".repeat(65)] {
            assert!(parse_name(name).is_err(), "{name}");
        }
    }
}
