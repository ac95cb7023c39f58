//! How the Kafka cluster is reached: its address, TLS and login.

use std::path::PathBuf;
use std::str::FromStr;

use clap::Args;
use highwater_mirror::{KafkaCluster, KafkaConfig, KafkaTls, Mechanism, Sasl};

use super::failure;
use crate::context::CommandContext;
use crate::failure::Failure;
use crate::{broker_address, text_file};

const SCHEME: &str = "kafka://";
/// There is no flag for the password, because other users can see a command line.
const PASSWORD_VARIABLE: &str = "HIGHWATER_KAFKA_PASSWORD";
const MAX_PASSWORD_BYTES: u64 = 64 << 10;

/// The bootstrap brokers in `kafka://HOST:PORT,HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KafkaUrl(Vec<String>);

impl FromStr for KafkaUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let form = || format!("use {SCHEME}HOST:PORT, such as {SCHEME}localhost:9092");
        if text.contains('@') {
            return Err("log in with --kafka-sasl and --kafka-user, not in the address".into());
        }
        let brokers = text.strip_prefix(SCHEME).ok_or_else(form)?.split(',');
        let parse = |broker: &str| {
            let address = broker.trim_start_matches(SCHEME).trim_end_matches('/');
            broker_address::parse(address).map_err(|_| form())
        };
        brokers.map(parse).collect::<Result<_, _>>().map(Self)
    }
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Connection to Kafka")]
pub(super) struct KafkaOptions {
    /// Use TLS, and trust the system's certificate authorities (CAs)
    #[arg(long)]
    kafka_tls: bool,

    /// Use TLS, and trust only the CAs in this PEM file
    #[arg(long, value_name = "FILE")]
    kafka_tls_ca: Option<PathBuf>,

    /// PEM file with a client certificate
    #[arg(long, value_name = "FILE", requires = "kafka_tls_key")]
    kafka_tls_certificate: Option<PathBuf>,

    /// PEM file with the private key of the client certificate
    #[arg(long, value_name = "FILE", requires = "kafka_tls_certificate")]
    kafka_tls_key: Option<PathBuf>,

    /// SASL mechanism: PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512
    #[arg(long, value_name = "MECHANISM", requires = "kafka_user")]
    kafka_sasl: Option<Mechanism>,

    /// SASL user name
    #[arg(long, value_name = "NAME", requires = "kafka_sasl")]
    kafka_user: Option<String>,

    /// File with the password, - for stdin [default: the variable HIGHWATER_KAFKA_PASSWORD]
    #[arg(long, value_name = "FILE", requires = "kafka_sasl")]
    kafka_password_file: Option<PathBuf>,

    /// Allow PLAIN without TLS, which sends the password unencrypted
    #[arg(long, requires = "kafka_sasl")]
    kafka_insecure: bool,
}

impl KafkaOptions {
    /// Connects to the cluster at `url`, in order to do `what`.
    pub(super) async fn connect(
        &self,
        url: KafkaUrl,
        what: &str,
        context: &CommandContext,
    ) -> Result<KafkaCluster, Failure> {
        let addresses = url.0.join(",");
        let tls = self.tls().map_err(|error| failure(what, error))?;
        if self.kafka_sasl == Some(Mechanism::Plain) && tls.is_none() && !self.kafka_insecure {
            let why = "without TLS, PLAIN would send the password unencrypted";
            return Err(Failure::misuse(what, why)
                .remedy("add --kafka-tls, or use --kafka-sasl SCRAM-SHA-256")
                .remedy("or, if you trust the network, add --kafka-insecure"));
        }
        let config = KafkaConfig {
            bootstrap: url.0,
            sasl: self.sasl()?,
            tls,
        };
        context.note_open_secrets([&self.kafka_password_file, &self.kafka_tls_key]);
        let connected = context.wait_for(&addresses, KafkaCluster::connect(config));
        connected.await.map_err(|error| failure(what, error))
    }

    fn tls(&self) -> highwater_mirror::Result<Option<KafkaTls>> {
        let authorities = self.kafka_tls_ca.as_deref();
        let certificate = self.kafka_tls_certificate.as_deref();
        let identity = certificate.zip(self.kafka_tls_key.as_deref());
        if !self.kafka_tls && authorities.is_none() && identity.is_none() {
            return Ok(None);
        }
        KafkaTls::load(authorities, identity).map(Some)
    }

    fn sasl(&self) -> Result<Option<Sasl>, Failure> {
        let Some((mechanism, user)) = self.kafka_sasl.zip(self.kafka_user.clone()) else {
            return Ok(None);
        };
        let password = match &self.kafka_password_file {
            Some(path) => text_file::read(path, MAX_PASSWORD_BYTES)?.text,
            None => std::env::var(PASSWORD_VARIABLE).map_err(|_| {
                Failure::misuse("cannot log in to Kafka", "the password is missing")
                    .remedy(format!("set {PASSWORD_VARIABLE}, or --kafka-password-file"))
            })?,
        };
        Ok(Some(Sasl {
            mechanism,
            user,
            password: password.trim_end_matches(['\r', '\n']).to_owned(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_brokers_and_nothing_else() {
        let expected = KafkaUrl(vec!["a:1".into(), "[::1]:2".into(), "c:3".into()]);
        assert_eq!("kafka://a:1,[::1]:2,kafka://c:3/".parse(), Ok(expected));
        for wrong in ["a:1", "kafka://a", "kafka://a:1/topic", "kafka://u:p@a:1"] {
            assert!(wrong.parse::<KafkaUrl>().is_err(), "{wrong}");
        }
    }
}
