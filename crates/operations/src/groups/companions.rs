//! Finds the topics into which groups put failed records of other topics, for an erasure.
//!
//! The broker does this and not the client, because the groups may be hidden from the caller.

use std::collections::BTreeSet;

use highwater_controller::ClusterImage;
use highwater_coordinator::share::{Action, Answer};
use highwater_coordinator::{Command, FetchOffsets, GroupKind, GroupSummary, Response};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_proto::{ApiError, PartitionIndex, Reason, TopicIdPartition, boxed};
use highwater_streams_plan::topics as app_topics;

use super::Groups;
use crate::coordinators::{LocalCoordinator, hint_of, unexpected};
use crate::erasures::may_erase_from;
use crate::limits::within;

/// The companions that the groups of this broker's coordinators have.
#[derive(Debug, Default)]
pub struct CompanionTopics {
    pub topics: BTreeSet<String>,
    /// Coordinators that are led elsewhere, each with its broker if known.
    pub elsewhere: Vec<(PartitionIndex, Option<u32>)>,
}

/// A topic that may have copies of records of `source`.
struct Companion {
    source: String,
    name: String,
}

impl Groups {
    /// The existing dead-letter, late, dead and retry topics of the groups that read the `sources`.
    ///
    /// # Errors
    /// `TOPIC_AUTHORIZATION_FAILED` unless the caller may erase from the sources and from all these
    /// topics; `LIMIT_EXCEEDED`.
    #[boxed]
    pub async fn companion_topics(
        &self,
        caller: &Caller,
        sources: &[String],
    ) -> Result<CompanionTopics, ApiError> {
        let most = self.coordinators.config.admin.max_names;
        within(sources.len(), "topics", "admin.max_names", most)?;
        for source in sources {
            caller.may(Permission::Delete, Resource::Topic(source))?;
        }
        // A stale image would lack the newest dead-letter topics.
        let image = self.coordinators.controller.read_barrier().await?;
        let mut found = CompanionTopics::default();
        let mut companions = Vec::new();
        for (index, place) in self.coordinators.places().await? {
            let listed = match place {
                Ok(place) => self.companions_at(&place, &image).await,
                Err(error) => Err(error),
            };
            match listed {
                Ok(listed) => companions.extend(listed),
                Err(error) => found.elsewhere.push((index, hint_of(&error))),
            }
        }
        for Companion { source, name } in companions {
            if !sources.contains(&source) || image.topic_named(&name).is_none() {
                continue;
            }
            if !may_erase_from(caller, &name) {
                return Err(forbidden(caller, &source, &name));
            }
            found.topics.insert(name);
        }
        Ok(found)
    }

    async fn companions_at(
        &self,
        place: &LocalCoordinator,
        image: &ClusterImage,
    ) -> Result<Vec<Companion>, ApiError> {
        let mut companions = Vec::new();
        for group in self.groups_at(place).await? {
            companions.extend(self.companions_of(place, image, &group).await?);
        }
        Ok(companions)
    }

    async fn companions_of(
        &self,
        place: &LocalCoordinator,
        image: &ClusterImage,
        group: &GroupSummary,
    ) -> Result<Vec<Companion>, ApiError> {
        let id = &group.id;
        let mut companions = Vec::new();
        if matches!(group.kind, GroupKind::Share { .. }) {
            let Some(name) = image.share_config(id).dead_letter_topic.clone() else {
                return Ok(companions);
            };
            let answer = self.ask_share_group(place, id, Action::ListQueues).await?;
            let Answer::Queues(queues) = answer else {
                return Err(unexpected());
            };
            for source in self.topic_names(queues) {
                let name = name.clone();
                companions.push(Companion { source, name });
            }
        } else if image.topic_named(&app_topics::plan(id)).is_some() {
            let command = Command::FetchOffsets(FetchOffsets {
                group: id.clone(),
                member: None,
                partitions: None,
            });
            let response = self.coordinators.ask(place, command, id.len()).await?;
            let Response::Offsets(offsets) = response else {
                return Err(unexpected());
            };
            for source in self.topic_names(offsets.into_iter().map(|(partition, _)| partition)) {
                let retry = app_topics::retry(id, &source);
                for name in [app_topics::late(id), app_topics::dead(id), retry] {
                    let source = source.clone();
                    companions.push(Companion { source, name });
                }
            }
        }
        Ok(companions)
    }

    fn topic_names(&self, partitions: impl IntoIterator<Item = TopicIdPartition>) -> Vec<String> {
        let ids = BTreeSet::from_iter(partitions.into_iter().map(|partition| partition.topic));
        ids.into_iter()
            .map(|id| self.topic_name(id).to_string())
            .collect()
    }
}

/// The error names the companion only to a caller who may know of it.
fn forbidden(caller: &Caller, source: &str, companion: &str) -> ApiError {
    let place = if caller.can(Permission::Describe, Resource::Topic(companion)) {
        format!("topic {companion}, which you may not delete")
    } else {
        "a topic that you may not see".to_owned()
    };
    let message = format!(
        "a group copies failed records of topic {source} to {place}, so the erasure would be \
         incomplete: have an administrator run it"
    );
    ApiError::new(Reason::TopicAuthorizationFailed, message)
}
