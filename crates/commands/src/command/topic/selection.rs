//! Which topics a command is about, on the command line.

use std::future::Future;

use clap::Args;
use highwater_client::{Admin, Error, Topology};
use highwater_controller::SCHEMAS_TOPIC_ID;

use crate::context::CommandContext;
use crate::failure::Failure;
use crate::selection::{self, Kind};
use crate::topic_names;

/// Names of topics, or expressions that match them; at least one.
#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// Names of topics
    #[arg(value_name = "TOPIC", required = true, add = topic_names::completer())]
    names: Vec<String>,

    /// Treat each TOPIC as a regular expression that must match a whole name, such as 'flights-.*'
    #[arg(short, long)]
    regex: bool,
}

/// The same for a command whose `-r` are replicas.
#[derive(Debug, Args)]
pub(crate) struct LongSelection {
    /// Names of topics
    #[arg(value_name = "TOPIC", required = true, add = topic_names::completer())]
    names: Vec<String>,

    /// Treat each TOPIC as a regular expression that must match a whole name, such as 'flights-.*'
    #[arg(long)]
    regex: bool,
}

/// The same for a command that is about all topics where none is named.
#[derive(Debug, Args)]
pub(crate) struct OptionalSelection {
    /// Names of topics [default: all]
    #[arg(value_name = "TOPIC", add = topic_names::completer())]
    names: Vec<String>,

    /// Treat each TOPIC as a regular expression that must match a whole name, such as 'flights-.*'
    #[arg(short, long, requires = "names")]
    regex: bool,
}

impl From<LongSelection> for Selection {
    fn from(LongSelection { names, regex }: LongSelection) -> Self {
        Self { names, regex }
    }
}

impl OptionalSelection {
    /// None: all topics.
    pub(crate) fn into_selection(self) -> Option<selection::Selection> {
        let Self { names, regex } = self;
        let kind = Kind::Topic;
        (!names.is_empty()).then_some(selection::Selection { kind, names, regex })
    }
}

impl Selection {
    /// The selected names, each once. Plain names are taken as they are, whether there are such
    /// topics or not; expressions that match no topic are a failure.
    pub(crate) async fn names(&self, admin: &Admin) -> Result<Vec<String>, Failure> {
        let topology = async {
            let mut topology = admin.linearizable_topology(&[]).await?;
            // It is changed only by its name.
            topology.topics.retain(|it| it.id != SCHEMAS_TOPIC_ID);
            Ok(topology)
        };
        self.resolve(topology).await
    }

    /// The same for a read-only command: it uses the brokers' local metadata if the controller has
    /// no leader.
    pub(crate) async fn names_seen(
        &self,
        admin: &Admin,
        context: &CommandContext,
    ) -> Result<Vec<String>, Failure> {
        let topology = async {
            match context.newest(admin.linearizable_topology(&[])).await? {
                Some(topology) => Ok(topology),
                None => admin.topology(&[]).await,
            }
        };
        self.resolve(topology).await
    }

    async fn resolve(
        &self,
        topology: impl Future<Output = Result<Topology, Error>>,
    ) -> Result<Vec<String>, Failure> {
        let selection = selection::Selection {
            kind: Kind::Topic,
            names: self.names.clone(),
            regex: self.regex,
        };
        let known = async {
            let topics = topology.await?.topics.into_iter();
            Ok(topics.map(|topic| topic.name).collect())
        };
        selection.resolve(known).await
    }
}
