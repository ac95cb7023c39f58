//! The topics of a copy, and the checks that they are still the same topics.
//!
//! The group's offsets say which records are in the destination. That stops being true if the
//! destination is deleted and created again, so each commit is labelled with the destination's id.

use highwater_client::{Admin, Reason, TopicId, Topology};
use highwater_commands::context::explain_topic;
use highwater_commands::explain::explain;
use highwater_commands::failure::Failure;
use highwater_commands::positions;

use super::Options;

/// Begins the line of an offset's metadata that has the destination's id. Later releases read it.
const LABEL: &str = "copied to topic id: ";

/// A topic as it was when the copy started.
pub(super) struct Topic<'a> {
    pub(super) name: &'a str,
    id: TopicId,
    partitions: Vec<u32>,
}

impl<'a> Topic<'a> {
    async fn look_up(
        admin: &Admin,
        name: &'a str,
        permission: &str,
        what: &str,
    ) -> Result<Self, Failure> {
        let (id, partitions) = positions::locate(admin, what, name, &[], permission).await?;
        Ok(Self {
            name,
            id,
            partitions,
        })
    }

    /// The partition for the keyless records of a source partition, which keeps them in order.
    pub(super) fn partition_for(&self, source_partition: u32) -> u32 {
        self.partitions[source_partition as usize % self.partitions.len()]
    }

    fn is_gone_from(&self, topology: &Topology) -> bool {
        let is_hidden = topology
            .unauthorized_topics
            .iter()
            .any(|name| name == self.name);
        !is_hidden && !topology.topics.iter().any(|topic| topic.id == self.id)
    }
}

pub(super) struct Topics<'a> {
    admin: Admin,
    /// The beginning of each failure.
    pub(super) what: &'a str,
    pub(super) source: Topic<'a>,
    pub(super) destination: Topic<'a>,
    pub(super) dead_letters: Option<Topic<'a>>,
    /// Whether the destination is compacted.
    pub(super) is_compacted: bool,
    pub(super) group: String,
}

impl<'a> Topics<'a> {
    pub(super) async fn look_up(
        admin: Admin,
        options: &'a Options,
        what: &'a str,
    ) -> Result<Self, Failure> {
        let source = Topic::look_up(&admin, &options.source, "read", what).await?;
        let destination = Topic::look_up(&admin, &options.destination, "write", what).await?;
        let mut dead_letters = None;
        if let Some(name) = &options.dead_letter {
            let what = format!("cannot write dead letters to topic \"{name}\"");
            dead_letters = Some(Topic::look_up(&admin, name, "write", &what).await?);
        }
        let described = match admin.topic_with_configs(destination.name).await {
            Ok(described) => described,
            Err(error) => return Err(explain_topic(&admin, what, destination.name, &error).await),
        };
        let policy = described.configs.get("cleanup.policy");
        Ok(Self {
            admin,
            what,
            source,
            destination,
            dead_letters,
            is_compacted: policy.is_some_and(|policy| highwater_proto::compacts(policy)),
            group: options.group(),
        })
    }

    pub(super) fn offset_label(&self) -> String {
        format!("{LABEL}{}", self.destination.id)
    }

    /// Whether the group has offsets in the source. Fails if it got them by copying to another
    /// topic, because this destination lacks the records before them.
    pub(super) async fn has_progress(&self) -> Result<bool, Failure> {
        let group = &self.group;
        let commits = self.admin.commits(group).await;
        let commits = commits.map_err(|error| explain(self.what, &error))?;
        let own_label = self.offset_label();
        let mut has_progress = false;
        for (partition, commit) in &commits.offsets {
            if *partition.topic != *self.source.name {
                continue;
            }
            has_progress = true;
            let mut lines = commit.metadata.lines();
            if lines.any(|line| line.starts_with(LABEL) && line != own_label) {
                let why = format!(
                    "group \"{group}\" has copied to another topic, or to a deleted topic of this \
                     name, so the destination lacks the records before the group's offsets"
                );
                return Err(Failure::new(self.what, why)
                    .because(Reason::UnknownTopicId)
                    .remedy("to copy all records, use a new group: -g GROUP")
                    .remedy(format!(
                        "or delete this one: highwater group delete {group}"
                    )));
            }
        }
        Ok(has_progress)
    }

    /// Fails if a topic has been deleted, even if its name exists again. Passes while no broker
    /// answers, because a transaction cannot commit then either.
    pub(super) async fn check_unchanged(&self) -> Result<(), Failure> {
        let mut topics = vec![&self.source, &self.destination];
        topics.extend(&self.dead_letters);
        let names: Vec<String> = topics.iter().map(|topic| topic.name.to_owned()).collect();
        let find_gone = |topology: Result<Topology, highwater_client::Error>| {
            let topology = topology.ok()?;
            topics.iter().find(|topic| topic.is_gone_from(&topology))
        };
        if find_gone(self.admin.topology(&names).await).is_none() {
            return Ok(());
        }
        // That broker may not know a new topic yet.
        let Some(gone) = find_gone(self.admin.linearizable_topology(&names).await) else {
            return Ok(());
        };
        let why = format!("topic \"{}\" was deleted during the copy", gone.name);
        Err(Failure::new(self.what, why)
            .because(Reason::UnknownTopicId)
            .remedy("once a topic of that name exists, start the copy again"))
    }
}
