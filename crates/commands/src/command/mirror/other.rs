//! The cluster on the other side of a copy.

use std::str::FromStr;

use highwater_mirror::{Cluster, HighwaterCluster};

use super::kafka::{KafkaOptions, KafkaUrl};
use crate::context::CommandContext;
use crate::failure::Failure;
use crate::profile::{Given, file};

/// A cluster that speaks Kafka's protocol, or the Highwater cluster of a profile.
#[derive(Clone, Debug)]
pub(super) enum Other {
    Kafka(KafkaUrl),
    Profile(String),
}

impl FromStr for Other {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.strip_prefix("profile:") {
            Some("") => Err("use profile:NAME; `highwater profile list` has the names".into()),
            Some(name) => Ok(Self::Profile(name.to_owned())),
            None if !text.contains(':') => Err(format!(
                "use kafka://{text}:PORT for Kafka, or profile:{text} for Highwater"
            )),
            None => text.parse().map(Self::Kafka),
        }
    }
}

impl Other {
    /// Connects, in order to do `what`.
    pub(super) async fn connect(
        self,
        kafka: &KafkaOptions,
        what: &str,
        context: &CommandContext,
    ) -> Result<Box<dyn Cluster>, Failure> {
        let name = match self {
            Self::Kafka(url) => return Ok(Box::new(kafka.connect(url, what, context).await?)),
            Self::Profile(name) => name,
        };
        // Flags and variables are for the cluster on this side, and so is their password.
        let given = Given {
            profile: Some(name),
            is_profile_typed: true,
            ..Given::default()
        };
        let mut other = CommandContext::new(context.format);
        other.reach(given.complete(file::read)?)?;
        Ok(Box::new(HighwaterCluster::new(&other.connect(what).await?)))
    }
}
