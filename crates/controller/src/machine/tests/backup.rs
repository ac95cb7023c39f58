//! Which points are kept, what holds the collector back, and what a restore makes of an image.

use std::collections::BTreeMap;

use highwater_access::Actor;

use super::*;
use crate::backup::{BackupCommand, HoldCause, KeptPoint, PointId, RestoreCluster};

const TENURE: u64 = 7;

impl Controller {
    pub(super) fn raise_to(&mut self, level: u32) {
        let capable_runs = vec![Start::default().run_id];
        self.done(Command::RaiseFeatureLevel {
            level,
            capable_runs,
        });
    }

    pub(super) fn bind_at(&mut self, level: u32) {
        self.raise_to(level);
        let identity = Uuid::from_u128(5);
        self.done(Command::BindBucket { identity });
    }

    fn begin_point(&mut self, is_exact: bool) -> KeptPoint {
        self.done(BackupCommand::BeginPoint { tenure: TENURE }.into());
        let id = PointId {
            cluster: self.image().cluster_id().unwrap(),
            number: self.image().backup().begun,
            tenure: TENURE,
        };
        KeptPoint {
            id,
            time_ms: 1,
            is_exact,
            ordinal: 0,
        }
    }

    pub(super) fn take_point(&mut self, is_exact: bool, window: u64) -> KeptPoint {
        let point = self.begin_point(is_exact);
        self.done(BackupCommand::KeepPoint { point, window }.into());
        let image = self.image();
        let decoded = ClusterImage::decode(&image.snapshot()).unwrap();
        assert_eq!(decoded.backup(), image.backup());
        point
    }

    pub(super) fn kept(&self) -> Vec<u64> {
        Vec::from_iter(self.image().backup().kept.iter().map(|it| it.id.number))
    }

    pub(super) fn hold(&self) -> Option<HoldCause> {
        Some(self.image().backup().hold.as_ref()?.cause)
    }
}

fn release() -> Command {
    let adopted = BTreeMap::new();
    BackupCommand::Release { adopted }.into()
}

#[test]
fn the_newest_points_are_kept_every_twelfth_of_the_others_and_an_exact_one() {
    let mut controller = Controller::of(1);
    controller.bind_at(8);
    for number in 1..=60 {
        controller.take_point(number <= 2, 36);
    }
    let expected = [2, 25, 37].into_iter().chain(49..=60);
    assert_eq!(controller.kept(), Vec::from_iter(expected));
    controller.take_point(true, 1);
    assert_eq!((controller.kept(), controller.hold()), (vec![61], None));
}

#[test]
fn a_point_that_was_overtaken_is_not_kept() {
    let mut controller = Controller::of(1);
    controller.bind_at(8);
    let (point, window) = (controller.begin_point(true), 5);
    controller.begin_point(true);
    let refusal = controller.refusal_of(BackupCommand::KeepPoint { point, window }.into());
    assert!(refusal.to_string().contains("overtaken"), "{refusal}");
}

#[test]
fn a_bucket_of_level_7_is_held_until_a_release_after_an_exact_point() {
    let mut controller = Controller::of(1);
    controller.bind_at(7);
    controller.raise_to(8);
    controller.take_point(false, 5);
    assert_eq!(controller.hold(), Some(HoldCause::Upgrade));
    controller.refusal_of(release());
    controller.take_point(true, 5);
    controller.done(release());
    assert_eq!(controller.hold(), None);
}

#[test]
fn a_restore_gives_new_groups_that_have_founders_until_an_exact_point() {
    let mut old = Controller::of(1);
    old.bind_at(8);
    old.done(create("a", 1));
    let restore = Command::from(BackupCommand::RestoreCluster(RestoreCluster {
        point: old.take_point(true, 5),
        image: old.image().snapshot(),
        max_replicas: None,
        is_trial: false,
        by: Actor::default(),
        avoid: BTreeSet::new(),
        validate_only: false,
    }));
    let first = |it: &Controller| it.image().topic(topic_id(1)).unwrap().partitions[0].clone();
    let mut new = Controller::of(1);
    new.raise_to(8);
    new.done(restore.clone());
    assert_eq!(new.image().bucket(), old.image().bucket());
    assert!(first(&new).group >= old.image().next_group());
    assert!(new.image().backup().stops_expiry());
    new.refusal_of(restore);
    new.take_point(false, 1);
    assert_eq!(first(&new).founders.len(), 1);
    new.take_point(true, 1);
    assert!(first(&new).founders.is_empty() && new.image().backup().restores.is_empty());
    assert_eq!(new.kept(), [1, 3]);
}
