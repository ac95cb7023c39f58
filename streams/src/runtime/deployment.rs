//! A plan together with the topics that it was made for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_client::{Admin, TopicId};
use highwater_streams_plan::{self as stored, topics};

use super::backfill::BackfillRun;
use super::expired_deletes::FirstReads;
use super::losses::KnownLosses;
use super::young_tables::UnreadTable;
use super::{Instance, published, retries};
use crate::error::Result;
use crate::topology::Plan;

/// The id and the number of partitions of topics.
pub(super) type Catalog = BTreeMap<String, (TopicId, u32)>;

pub(super) struct Deployment {
    pub(super) plan: Arc<Plan>,
    pub(super) stored: stored::Plan,
    /// The topics that the plan was made for.
    pub(super) topics: Catalog,
    /// Those of them that the program does not name, but has found.
    found: BTreeSet<String>,
    pub(super) losses: Arc<KnownLosses>,
    pub(super) first_reads: FirstReads,
    /// The tables of lookups that may yet turn out to be younger than their events.
    pub(super) unread_tables: Vec<UnreadTable>,
    /// Present if the plan is that of a backfill.
    pub(super) backfill: Option<BackfillRun>,
}

impl Deployment {
    /// `written` has the topics that the plan writes.
    pub(super) fn new(
        instance: &Instance,
        plan: Plan,
        stored: stored::Plan,
        mut written: Catalog,
        existing: &Catalog,
        losses: Arc<KnownLosses>,
    ) -> Self {
        let found = found_topics(instance, &plan, existing);
        written.extend(found.iter().map(|name| (name.clone(), existing[name])));
        Self {
            plan: Arc::new(plan),
            stored,
            topics: written,
            found,
            losses,
            first_reads: FirstReads::new(),
            unread_tables: Vec::new(),
            backfill: None,
        }
    }

    /// Whether no topic has grown or been deleted, and no input has come.
    pub(super) async fn is_current(&self, instance: &Instance) -> Result<bool> {
        let existing = catalog(&instance.client.admin()).await?;
        // A newer program deletes the watermarks of outputs that it drops, and its plan must stay.
        let known = self.topics.iter();
        let mut known = known.filter(|(name, _)| {
            topics::parse_watermarks(name).is_none_or(|(app, _)| app != self.plan.app)
        });
        Ok(known.all(|(name, known)| existing.get(name) == Some(known))
            && found_topics(instance, &self.plan, &existing) == self.found)
    }
}

/// The inputs, the topics with their watermarks, and the retry topics.
fn found_topics(instance: &Instance, plan: &Plan, existing: &Catalog) -> BTreeSet<String> {
    let graph = &instance.graph;
    let inputs = graph
        .inputs()
        .flat_map(|it| graph.matching(&it.name, existing));
    let all = inputs.chain(published::of_inputs(plan, existing));
    all.chain(retries::existing(plan, existing))
        .cloned()
        .collect()
}

pub(super) async fn catalog(admin: &Admin) -> Result<Catalog> {
    let topics = admin.topics().await?.into_iter();
    Ok(topics
        .map(|topic| (topic.name, (topic.id, topic.partitions)))
        .collect())
}

/// The number of partitions of each topic.
pub(super) fn sizes(topics: &Catalog) -> BTreeMap<String, u32> {
    let topics = topics.iter();
    topics
        .map(|(name, (_, size))| (name.clone(), *size))
        .collect()
}
