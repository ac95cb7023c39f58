//! Programs of different feature levels, in administered runs.
//!
//! An operator restarts brokers with newer and older programs, while a client uses features: as a
//! new broker does, which raises the level first, or as an old one, which does not. The controller
//! must refuse all that is too early. Every process runs today's code, and only says that it knows
//! less.
//!
//! Left out: the formats of data directories, and features that coordinators and partitions store.

use std::collections::BTreeMap;

use highwater_access::Policy;
use highwater_controller::{
    AlterTopic, ClusterImage, Command, FIRST_FEATURE_LEVEL, Feature, LATEST_FEATURE_LEVEL, Start,
};

use super::{node_of, operator::new_topic};
use crate::bug::Bug;
use crate::chance::Chance;
use crate::counts::Counter;
use crate::link::Link;
use crate::plan::NodeId;
use crate::schedule::{MS, SECOND};
use crate::session::Session;
use crate::violation::{Check, Checked, broken};
use crate::world::World;

/// Configs of a topic with the feature that each needs, and the level that this was released with.
const TOPIC_CONFIGS: [(&str, &str, Feature, u32); 4] = [
    ("max.message.bytes", "64", Feature::KafkaTopics, 2),
    ("owner", "app", Feature::Streams, 3),
    ("min.insync.replicas", "9", Feature::ExcessInSync, 4),
    ("schema.validation.value", "id", Feature::Schemas, 6),
];

/// What the simulator knows of the programs.
#[derive(Debug, Default)]
pub(super) struct Programs {
    /// The level of the program on each machine. Empty unless the run is administered.
    installed: BTreeMap<NodeId, u32>,
    /// The level of each process, by its run id.
    runs: BTreeMap<u64, u32>,
    /// The highest level of a feature that a client has used.
    used: u32,
}

impl Programs {
    /// A client uses a feature of this level.
    pub(super) fn note_use(&mut self, level: u32) {
        self.used = level.max(self.used);
    }

    /// The machines whose program is not the latest.
    fn outdated(&self) -> Vec<NodeId> {
        let outdated = self
            .installed
            .iter()
            .filter(|(_, it)| **it < LATEST_FEATURE_LEVEL);
        outdated.map(|(id, _)| *id).collect()
    }
}

fn any_level(chance: &mut Chance, latest_percent: u64) -> u32 {
    let levels = Vec::from_iter(FIRST_FEATURE_LEVEL..LATEST_FEATURE_LEVEL);
    match chance.percent(latest_percent) {
        true => LATEST_FEATURE_LEVEL,
        false => *chance.pick(&levels),
    }
}

impl World {
    pub(super) fn begin_upgrades(&mut self) {
        let (link, nodes) = (self.actors.link.clone(), self.plan.nodes);
        let installed = (0..nodes).map(|at| (NodeId(at), any_level(&mut link.chance(), 50)));
        self.management.programs.installed = installed.collect();
        let using = Box::pin(use_features(link.clone(), nodes));
        let exchanging = Box::pin(exchange_programs(link, nodes));
        self.spawn("no feature can be used", vec![using, exchanging]);
    }

    /// The start of a process as the controller hears of it.
    pub(super) fn with_program(&mut self, id: NodeId, start: Start) -> Start {
        let Some(&level) = self.management.programs.installed.get(&id) else {
            return start;
        };
        // A run id vouches for its process, so no two brokers may have the same.
        let run_id = start.run_id + ((id.0 as u64) << 32);
        let leader = self.controller().map_or(id, |(leader, _)| leader);
        let programs = &mut self.management.programs;
        programs.runs.insert(run_id, level);
        let is_dropped = level.min(programs.installed[&leader]) == FIRST_FEATURE_LEVEL;
        if self.bug == Some(Bug::LevelRaisedUnused) {
            let capable_runs = Vec::new();
            self.ask(
                id,
                &Command::RaiseFeatureLevel {
                    level,
                    capable_runs,
                },
            );
        }
        Start {
            run_id,
            feature_level: if is_dropped { 0 } else { level },
            ..start
        }
    }

    /// Judges the level of an image that follows the newest one.
    pub(super) fn witness_level(&mut self, image: &ClusterImage) -> Checked {
        let (programs, level) = (&self.management.programs, image.feature_level());
        let before = self
            .management
            .newest
            .feature_level()
            .max(FIRST_FEATURE_LEVEL);
        let fail = |what: String| broken(Check::LevelFitsBrokers, format!("level {level} {what}"));
        let knows_less = |start: &Start| {
            programs
                .runs
                .get(&start.run_id)
                .is_some_and(|it| *it < level)
        };
        if let Some(broker) = image.brokers().find(|it| knows_less(&it.start)) {
            return fail(format!("is unknown to {broker:?}"));
        }
        if level < before || level > programs.used.max(FIRST_FEATURE_LEVEL) {
            let detail = format!(
                "level {level} follows {before}, and {} was used",
                programs.used
            );
            return broken(Check::LevelFollowsUse, detail);
        }
        if let Some(needed) = stored_levels(image).find(|needed| *needed > level) {
            let detail = format!("something of level {needed} is stored at level {level}");
            return broken(Check::LevelFollowsUse, detail);
        }
        if level > before {
            let is_unstated = image.brokers().any(|it| it.start.feature_level == 0);
            self.counts.add(Counter::RaisedLevels, 1);
            (self.counts).add(Counter::RaisedByVouching, is_unstated.into());
        }
        Ok(())
    }

    /// Restarts a broker with another program.
    fn install(&mut self, id: NodeId, level: u32, takes: u64) {
        if self.management.programs.installed.insert(id, level) != Some(level) {
            self.note(format_args!("{id} gets a program of level {level}"));
            self.switch_off(id, self.now().plus(takes));
        }
    }
}

/// The levels of all that an image holds.
fn stored_levels(image: &ClusterImage) -> impl Iterator<Item = u32> {
    let is_set = |key: &str| image.topics().any(|it| it.overrides.contains_key(key));
    let of_topics = TOPIC_CONFIGS.map(|(key, .., level)| (is_set(key), level));
    let others = [
        (**image.policy() != Policy::default(), 3),
        (!image.cluster_config().is_empty(), 5),
    ];
    let all = of_topics.into_iter().chain(others);
    all.filter_map(|(is_stored, level)| is_stored.then_some(level))
}

async fn exchange_programs(link: Link, nodes: usize) -> Checked {
    while !link.is_calm() {
        let pause = link.chance().within(200 * MS..=3 * SECOND);
        link.sleep(pause).await;
        let mut chance = link.chance().split();
        let exchanging = link.until(move |world| {
            let outdated = world.management.programs.outdated();
            let (id, level) = match outdated.is_empty() || chance.percent(20) {
                true => (NodeId(chance.place(nodes)), any_level(&mut chance, 60)),
                false => (*chance.pick(&outdated), any_level(&mut chance, 80)),
            };
            world.install(id, level, chance.within(MS..=SECOND));
            Some(())
        });
        exchanging.await;
    }
    let upgrading = link.until(|world| {
        for id in world.management.programs.outdated() {
            world.install(id, LATEST_FEATURE_LEVEL, MS);
        }
        Some(())
    });
    upgrading.await;
    Ok(())
}

/// Uses features up to a level that the run draws, until one works after the trouble.
async fn use_features(link: Link, nodes: usize) -> Checked {
    let changes = Vec::from_iter(changes());
    let highest = any_level(&mut link.chance(), 50).max(2);
    let allowed = Vec::from_iter(changes.iter().filter(|(it, _)| it.level() <= highest));
    loop {
        let pause = link.chance().within(0..=SECOND);
        link.sleep(pause).await;
        let is_calm = link.is_calm();
        let node = NodeId(link.chance().place(nodes));
        let (feature, command) = *link.chance().pick(&allowed);
        let Some(session) = Session::open(&link, node).await else {
            continue;
        };
        let is_old_broker = !is_calm && link.percent(40);
        let may_ask = is_old_broker || session.require(*feature).await.is_some();
        if may_ask && session.ask(command.clone()).await.is_some() && is_calm {
            return Ok(());
        }
    }
}

/// Commands that need a feature.
fn changes() -> impl Iterator<Item = (Feature, Command)> {
    let set = |key: &str, value: &str| [(key.to_owned(), value.to_owned())].into();
    let of_topic = TOPIC_CONFIGS.map(|(key, value, feature, _)| {
        let alter = AlterTopic {
            name: new_topic(0, (1, 1)).name,
            topic_id: None,
            set: set(key, value),
            unset: Vec::new(),
            validate_only: false,
        };
        (feature, Command::AlterTopic(alter))
    });
    let of_cluster = Command::AlterClusterConfig {
        set: set("cluster.moves_at_once", "2"),
        unset: Vec::new(),
    };
    of_topic
        .into_iter()
        .chain([(Feature::ClusterConfig, of_cluster)])
}

impl Session {
    /// Raises the level if the feature needs that. Unlike a broker it also asks if it knows of one
    /// that is too old, so that the controller has to refuse.
    pub(super) async fn require(&self, feature: Feature) -> Option<()> {
        if self.image(0).await?.has_feature(feature) {
            return Some(());
        }
        let (id, level, image) = (self.node, feature.level(), self.newest_image().await?);
        let asking = self.until(move |world| {
            world.management.programs.note_use(level);
            let reached = image
                .expected_brokers()
                .filter(|it| world.reaches(id, node_of(it.id)));
            let runs = reached.map(|broker| broker.start.run_id);
            Some(Vec::from_iter(
                runs.filter(|run| world.management.programs.runs[run] >= level),
            ))
        });
        let capable_runs = asking.await?;
        let raising = self.ask(Command::RaiseFeatureLevel {
            level,
            capable_runs,
        });
        raising.await.map(drop)
    }
}
