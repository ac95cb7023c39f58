//! TLS on all ports and logins, as "Secure a cluster" sets them up.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use highwater_client::{Client, Credentials, Tls};
use highwater_kit::process::Setup;

use super::operator::Operator;
use super::stage::PATIENCE;

/// The user of all clients. It is no administrator.
const USER: &str = "load";

/// A user, and whom it trusts.
#[derive(Clone, Debug)]
pub(super) struct Login {
    pub(super) ca: PathBuf,
    pub(super) user: String,
    pub(super) password: String,
}

impl Login {
    pub(super) async fn connect(&self, brokers: &str) -> Result<Client> {
        let builder = Client::builder().tls(Tls::new().ca_file(&self.ca)?);
        let builder = builder.credentials(Credentials::scram(&self.user, &self.password));
        Ok(builder.wait_up_to(PATIENCE).connect(brokers).await?)
    }
}

/// What `cluster init` has written.
#[derive(Debug)]
pub(super) struct Secrets(PathBuf);

impl Secrets {
    /// Makes certificates for the brokers 1 to `brokers`, and passwords.
    pub(super) fn new(highwater: &Path, folder: &Path, brokers: u32) -> Result<Self> {
        let folder = folder.join("secure");
        let hosts = Vec::from_iter((1..=brokers).map(|broker| format!("{broker}@127.0.0.1")));
        let mut init = std::process::Command::new(highwater);
        init.args(["cluster", "init", "--broker", &hosts.join(",")]);
        let done = init.arg(&folder).output()?;
        let told = String::from_utf8_lossy(&done.stderr);
        ensure!(done.status.success(), "cluster init: {told}");
        Ok(Self(folder))
    }

    /// Adds the settings of its `broker.toml`, but for the addresses.
    pub(super) fn secure(&self, mut setup: Setup, broker: u32) -> Setup {
        for listener in ["client", "kafka", "peer", "http"] {
            setup = setup.set(&format!("server.{listener}.tls"), true);
        }
        let files = [
            ("server.tls.certificate", "broker.pem"),
            ("server.tls.key", "broker.key"),
            ("server.tls.peer_ca", "ca.pem"),
            ("server.http.token_file", "metrics-token"),
            ("auth.first_admin_file", "first-admin"),
        ];
        for (key, name) in files {
            let path = self.0.join(format!("broker-{broker}/{name}"));
            setup = setup.set(key, format!("{path:?}"));
        }
        setup.set("auth.methods", "\"scram,plain\"")
    }

    pub(super) fn admin(&self) -> Result<Login> {
        let password = std::fs::read_to_string(self.0.join("admin/password"))?;
        Ok(Login {
            ca: self.0.join("admin/ca.pem"),
            user: "admin".to_owned(),
            password: password.trim().to_owned(),
        })
    }

    /// Creates the user of the clients, with its rights.
    pub(super) fn create_user(&self, operator: &Operator) -> Result<Login> {
        let (password, file) = (uuid::Uuid::new_v4().to_string(), self.0.join("password"));
        std::fs::write(&file, &password)?;
        let file = file.to_string_lossy();
        let create = ["user", "create", USER, "--new-password-file", &file];
        // The first administrator is made a moment after the start.
        operator.insist(&create, PATIENCE)?;
        operator.ask(&["grant", USER, "read,write,manage", "topic", "era-*"])?;
        operator.ask(&["grant", USER, "describe-configs", "topic", "era-*"])?;
        operator.ask(&["grant", USER, "read", "group", "era-*"])?;
        operator.ask(&["grant", USER, "write", "txn", "era-*"])?;
        Ok(Login {
            user: USER.to_owned(),
            password,
            ..self.admin()?
        })
    }
}
