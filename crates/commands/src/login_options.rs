//! How a command logs in. No flag takes a secret, because process lists show flags.

use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use clap::Args;
use highwater_auth::scram::Hash;
use highwater_auth::{Mechanism, Secret};
use highwater_client::Credentials;
use highwater_proto::task::spawn_blocking;
use serde::{Deserialize, Serialize};

use crate::failure::Failure;

const CANNOT_LOG_IN: &str = "cannot log in";

/// Options of every command that talks to brokers, and a part of each profile.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[command(next_help_heading = "Global options")]
#[serde(deny_unknown_fields)]
pub struct LoginOptions {
    /// Authenticate as this user, with a password
    #[arg(long, global = true, value_name = "NAME", env = "HIGHWATER_USER")]
    pub user: Option<String>,

    /// File with the user's password [default: the variable HIGHWATER_PASSWORD]
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "HIGHWATER_PASSWORD_FILE"
    )]
    pub(crate) password_file: Option<PathBuf>,

    /// Password mechanism: scram-sha-256 (the default), scram-sha-512 or plain
    #[arg(long, global = true, value_name = "NAME", env = "HIGHWATER_MECHANISM")]
    pub(crate) mechanism: Option<String>,

    /// Authenticate with the token (JWT) in this file
    #[arg(long, global = true, value_name = "FILE", env = "HIGHWATER_TOKEN_FILE")]
    pub(crate) token_file: Option<PathBuf>,

    /// Authenticate with the token that this shell command prints
    #[arg(
        long,
        global = true,
        value_name = "COMMAND",
        env = "HIGHWATER_TOKEN_COMMAND",
        hide_env_values = true
    )]
    pub(crate) token_command: Option<String>,
}

impl LoginOptions {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The options whose names `is_wanted` accepts.
    pub fn filter(&self, is_wanted: &dyn Fn(&str) -> bool) -> Self {
        let all = self.clone();
        Self {
            user: all.user.filter(|_| is_wanted("user")),
            password_file: all.password_file.filter(|_| is_wanted("password_file")),
            mechanism: all.mechanism.filter(|_| is_wanted("mechanism")),
            token_file: all.token_file.filter(|_| is_wanted("token_file")),
            token_command: all.token_command.filter(|_| is_wanted("token_command")),
        }
    }

    /// The variable of the option that sets the login identity, if any.
    pub(crate) fn identity_variable(&self) -> Option<&'static str> {
        match self {
            Self { user: Some(_), .. } => Some("HIGHWATER_USER"),
            Self {
                token_file: Some(_),
                ..
            } => Some("HIGHWATER_TOKEN_FILE"),
            Self {
                token_command: Some(_),
                ..
            } => Some("HIGHWATER_TOKEN_COMMAND"),
            _ => None,
        }
    }

    /// Fills in unset options, but never one user's password for another.
    pub(crate) fn fill_from(&mut self, other: &Self) {
        let other = other.clone();
        if self.identity_variable().is_none() {
            self.user.clone_from(&other.user);
            (self.token_file, self.token_command) = (other.token_file, other.token_command);
        }
        if other.user.is_none() || other.user == self.user {
            self.password_file = self.password_file.take().or(other.password_file);
            self.mechanism = self.mechanism.take().or(other.mechanism);
        }
    }

    /// Refuses options that contradict each other.
    pub fn check(&self) -> Result<(), Failure> {
        let named = [
            self.user.is_some(),
            self.token_file.is_some(),
            self.token_command.is_some(),
        ];
        let why = match named.iter().filter(|is_named| **is_named).count() {
            0 if !self.is_empty() => "--password-file and --mechanism need --user",
            0 | 1 => return self.with_password().map(drop),
            _ => "give only one of --user, --token-file and --token-command",
        };
        Err(Failure::misuse(CANNOT_LOG_IN, why))
    }

    /// What the options ask for; `None`: no login, or one by a certificate.
    pub fn read(&self) -> Result<Option<Credentials>, Failure> {
        self.check()?;
        if let Some(user) = self.user.clone() {
            return Ok(Some(self.with_password()?(user, self.password()?)));
        }
        if let Some(command) = self.token_command.clone() {
            return Ok(Some(Credentials::token_from(move || {
                token_from(command.clone())
            })));
        }
        Ok(self.token_file.as_ref().map(Credentials::token_file))
    }

    fn with_password(&self) -> Result<fn(String, String) -> Credentials, Failure> {
        let name = self.mechanism.as_deref().unwrap_or("scram-sha-256");
        match Mechanism::from_name(name) {
            Some(Mechanism::Scram(Hash::Sha256)) => Ok(Credentials::scram),
            Some(Mechanism::Scram(Hash::Sha512)) => Ok(Credentials::scram_sha_512),
            Some(Mechanism::Plain) => Ok(Credentials::plain),
            _ => Err(Failure::misuse(
                CANNOT_LOG_IN,
                format!("`{name}` is not a password mechanism"),
            )
            .remedy("use scram-sha-256, scram-sha-512 or plain")),
        }
    }

    fn password(&self) -> Result<String, Failure> {
        let Some(path) = &self.password_file else {
            return std::env::var("HIGHWATER_PASSWORD").map_err(|_| {
                Failure::misuse(CANNOT_LOG_IN, "the password is missing")
                    .remedy("give --password-file FILE, or set HIGHWATER_PASSWORD")
            });
        };
        match Secret::read(path) {
            Ok(password) => Ok(password.expose().to_owned()),
            Err(error) => Err(Failure::new(
                CANNOT_LOG_IN,
                format!("{}: {error}", path.display()),
            )),
        }
    }
}

/// The command gets no stdin, which may carry records.
async fn token_from(command: String) -> io::Result<String> {
    let run = move || {
        Command::new("sh")
            .args(["-c", &command])
            .stderr(Stdio::inherit())
            .output()
    };
    let output = spawn_blocking(run).await??;
    if !output.status.success() {
        return Err(io::Error::other(format!(
            "the token command failed ({})",
            output.status
        )));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
