//! The configs of groups, and those of topics that concern queues.

use highwater_access::Actor;
use highwater_topic::ShareConfig;

use super::*;
use crate::AlterGroupConfigs;
use crate::backup::{BackupCommand, RestoreCluster};

const LIMIT: &str = "share.delivery.count.limit";

fn change(group: &str, set: &[(&str, &str)], unset: &[&str]) -> AlterGroupConfigs {
    let owned = |(name, value): &(&str, &str)| (name.to_string(), value.to_string());
    AlterGroupConfigs {
        group: group.to_owned(),
        set: set.iter().map(owned).collect(),
        unset: unset.iter().map(ToString::to_string).collect(),
        validate_only: false,
    }
}

fn set_limit(group: &str, value: &str) -> Command {
    Command::AlterGroupConfigs(change(group, &[(LIMIT, value)], &[]))
}

fn unset_limit(group: &str) -> Command {
    Command::AlterGroupConfigs(change(group, &[], &[LIMIT]))
}

fn at_level(level: u32) -> Controller {
    let mut controller = Controller::of(1);
    controller.raise_to(level);
    controller
}

#[test]
fn a_config_is_in_force_until_it_is_unset_and_survives_a_snapshot() {
    let command = set_limit("g", " 3");
    let sent = command.encode().unwrap();
    assert_eq!(Command::decode(sent), Ok(command.clone()));
    let mut controller = at_level(9);
    let before = controller.image().group_configs.clone();
    controller.done(command);
    let image = controller.image();
    assert_eq!(image.share_config("g").delivery_limit, 3);
    assert_eq!(image.group_overrides("g")[LIMIT], "3");
    assert_eq!(*image.share_config("other"), ShareConfig::default());
    assert_eq!(&ClusterImage::decode(&image.snapshot()).unwrap(), image);
    controller.done(unset_limit("g"));
    assert_eq!(controller.image().group_configs, before);
}

#[test]
fn a_change_that_is_refused_checked_or_without_effect_writes_nothing() {
    let mut controller = at_level(9);
    for refused in [
        change("g", &[("queue.order", "key"), (LIMIT, "0")], &[]),
        change("g", &[], &["retention.ms"]),
    ] {
        let refusal = controller.refusal_of(Command::AlterGroupConfigs(refused));
        assert!(matches!(refusal, Error::Config(_)), "{refusal}");
    }
    let checked = Command::AlterGroupConfigs(AlterGroupConfigs {
        validate_only: true,
        ..change("g", &[(LIMIT, "3")], &[])
    });
    for command in [checked, unset_limit("g")] {
        let decision = controller.handle(command);
        assert!(matches!(decision, Ok(Decision::Answer { .. })));
    }
}

#[test]
fn only_so_many_groups_and_bytes_of_configs_are_kept() {
    let mut controller = at_level(9);
    let refusal = controller.refusal_of(set_limit(&"g".repeat(4 << 20), "3"));
    assert!(matches!(refusal, Error::GroupConfigsTooLarge { .. }));
    controller.done(set_limit("a", "3"));
    controller.done(set_limit("b", "3"));
    let refusal = controller.refusal_of(set_limit("c", "3"));
    assert_eq!(refusal, Error::TooManyConfiguredGroups { limit: 2 });
    controller.done(set_limit("a", "4"));
    controller.done(unset_limit("b"));
    controller.done(set_limit("c", "3"));
}

#[test]
fn a_restore_brings_the_configs_of_groups_that_have_none() {
    let mut old = Controller::of(1);
    old.bind_at(9);
    old.done(set_limit("a", "3"));
    old.done(set_limit("b", "3"));
    let restore = Command::from(BackupCommand::RestoreCluster(RestoreCluster {
        point: old.take_point(true, 5),
        image: old.image().snapshot(),
        max_replicas: None,
        is_trial: false,
        erasures: Arc::default(),
        by: Actor::default(),
        avoid: BTreeSet::new(),
        validate_only: false,
    }));
    let mut new = at_level(9);
    new.done(set_limit("b", "4"));
    new.done(restore);
    let limits = ["a", "b"].map(|group| new.image().share_config(group).delivery_limit);
    assert_eq!(limits, [3, 4]);
}
