//! What a recovery does to streams apps.
//!
//! An app halts by itself at a loss in its topics or offsets, so the command only names it
//! beforehand. Its plan may be among the partitions without a leader, so only the names and owners
//! of topics are used to find it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt, stream};
use highwater_client::{Admin, OfflinePartition};
use highwater_proto::CollectTree as _;
use highwater_proto::task::join_all;
use highwater_streams_plan::topics;
use tokio::time::timeout;

use super::groups::{AT_ONCE, PATIENCE};
use super::{is_coordinator, some_of};
use crate::command::app::or_no_group;

/// How long a coordinator that has a leader gets to answer.
const COORDINATOR_PATIENCE: Duration = Duration::from_secs(3);
const HIDDEN: &str =
    "any streams app that uses these partitions and whose topics you may not describe";
const REMEDY: &str = "\
    Their state, offsets and outputs do not go back together, so they halt. Then run one of these:
  highwater app restore APP FILE           # if saved before the kept replicas fell behind
  highwater app reset APP --to earliest    # if its inputs still have all records
  highwater app resume APP                 # to accept the loss
The first two write results again, which their readers get twice";

/// The apps that the partitions of a recovery belong to.
#[derive(Debug, Default)]
pub(super) struct Apps {
    /// The owner of each topic that could be asked for.
    owners: BTreeMap<String, Option<String>>,
    /// Whether the topics could be listed, and each plan's owner is known.
    has_all_plans: bool,
    /// Whether there are topics that this user may not describe.
    has_hidden_topics: bool,
    /// The apps that no kept coordinator knows, and for which no other answers.
    unplaced: BTreeSet<String>,
}

impl Apps {
    pub(super) async fn find(admin: &Admin, lost: &[OfflinePartition]) -> Self {
        let mut apps = Self::default();
        if lost.iter().any(|it| !it.is_lossless) {
            // What is not found in time stays unknown.
            drop(timeout(PATIENCE, apps.look_up(admin, lost)).await);
        }
        apps
    }

    async fn look_up(&mut self, admin: &Admin, lost: &[OfflinePartition]) {
        let Ok((cluster, all)) = futures::try_join!(admin.cluster(), admin.topics()) else {
            return;
        };
        self.has_hidden_topics = all.len() < cluster.topic_count as usize;
        let cut = lost.iter().filter(|it| !it.is_lossless);
        let cut: BTreeSet<_> = cut.map(|it| it.topic.as_str()).collect_tree();
        let is_plan = |name: &str| topics::parse_plan(name).is_some();
        let is_needed = |name: &&String| {
            let output = topics::parse_watermarks(name).map(|(_, output)| output);
            is_plan(name)
                || cut.contains(name.as_str())
                || output.is_some_and(|it| cut.contains(it))
        };
        let needed = all.iter().map(|it| &it.name).filter(is_needed);
        let described = stream::iter(needed.clone()).map(|name| admin.topic_with_configs(name));
        let mut described = described.buffer_unordered(AT_ONCE);
        while let Some(topic) = described.next().await {
            if let Ok(mut topic) = topic {
                self.owners
                    .insert(topic.name, topic.configs.remove("owner"));
            }
        }
        let mut plans = needed.filter(|name| is_plan(name));
        let has_all_plans = plans.all(|name| self.owners.contains_key(name));
        if lost.iter().any(|it| is_coordinator(it) && !it.is_lossless) {
            self.unplaced = self.find_unplaced(admin, lost).await;
        }
        self.has_all_plans = has_all_plans;
    }

    /// A kept replica that is behind, or does not run, cannot name all groups of its coordinator.
    async fn find_unplaced(&self, admin: &Admin, lost: &[OfflinePartition]) -> BTreeSet<String> {
        let known: BTreeSet<_> = lost
            .iter()
            .flat_map(|it| &it.groups)
            .map(String::as_str)
            .collect_tree();
        let asked = self
            .names()
            .filter(|app| !known.contains(app))
            .map(async |app| {
                let answer = timeout(COORDINATOR_PATIENCE, admin.committed_offsets(app)).await;
                let is_placed = answer.is_ok_and(|it| or_no_group(it).is_ok());
                (!is_placed).then(|| app.to_owned())
            });
        join_all(asked).await.into_iter().flatten().collect_tree()
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        let named = self.owners.keys().filter_map(|it| topics::parse_plan(it));
        named.filter(|name| self.is_app(name))
    }

    /// An app exists if it owns its plan topic.
    fn is_app(&self, name: &str) -> bool {
        self.owner(&topics::plan(name)) == Some(name)
    }

    fn owner(&self, topic: &str) -> Option<&str> {
        self.owners.get(topic)?.as_deref()
    }

    /// The apps that the recovery of a partition may leave inconsistent; `None` if not known.
    pub(super) fn hit_by<'a>(
        &'a self,
        lost: &'a OfflinePartition,
    ) -> Option<impl Iterator<Item = &'a str>> {
        let is_known = is_coordinator(lost) || self.owners.contains_key(&lost.topic);
        if !(lost.is_lossless || is_known && self.has_all_plans) {
            return None;
        }
        Some((self.names()).filter(move |app| !lost.is_lossless && self.is_hit(app, lost)))
    }

    fn is_hit(&self, app: &str, lost: &OfflinePartition) -> bool {
        if is_coordinator(lost) {
            return self.unplaced.contains(app) || lost.groups.iter().any(|it| it == app);
        }
        let is_set_aside = [topics::late(app), topics::dead(app)].contains(&lost.topic);
        let is_output = self.owner(&topics::watermarks(app, &lost.topic)) == Some(app);
        is_output || self.owner(&lost.topic) == Some(app) && !is_set_aside
    }

    /// Names the apps, and what makes their results right again.
    pub(super) fn warning(&self, lost: &[OfflinePartition]) -> Option<String> {
        let hit = lost.iter().map(|it| self.hit_by(it));
        let which = match hit.collect::<Option<Vec<_>>>() {
            Some(hit) => {
                let hit: BTreeSet<_> = hit.into_iter().flatten().collect_tree();
                let names = Vec::from_iter(hit.into_iter().map(str::to_owned));
                let named = format!("these streams apps: {}", some_of(&names, names.len(), ", "));
                let hides = self.has_hidden_topics && lost.iter().any(|it| !it.is_lossless);
                match (names.is_empty(), hides) {
                    (true, false) => return None,
                    (true, true) => HIDDEN.to_owned(),
                    (false, false) => named,
                    (false, true) => format!("{named}, and for {HIDDEN}"),
                }
            }
            None => "any streams app that keeps its state, offsets or results there".to_owned(),
        };
        let gone = lost.iter().filter(|it| it.survivor.is_none());
        let gone: BTreeSet<_> = gone.map(|it| &it.topic).collect_tree();
        let planless = self.names().filter(|app| gone.contains(&topics::plan(app)));
        let plans = planless.map(|app| {
            format!(
                "\nIf you delete {0}, create it again before you restore, reset or start the app: \
                 highwater topic create {0} -p 1 -c owner={app} -c cleanup.policy=compact",
                topics::plan(app)
            )
        });
        Some(format!(
            "results can be wrong afterwards for {which}. {REMEDY}{}",
            String::from_iter(plans)
        ))
    }
}
