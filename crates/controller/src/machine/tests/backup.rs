//! Which points are kept, what holds the collector back, and what a restore makes of an image.

use std::collections::BTreeMap;

use highwater_access::Actor;
use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::Wire as _;

use super::*;
use crate::backup::{
    Backup, BackupCommand, BackupEvent, Damage, HoldCause, KeptPoint, PointId, RestoreCluster,
    Suspect, TopicRestore,
};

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
            is_extra: false,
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
        erasures: Arc::default(),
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

impl Controller {
    fn take_extra_point(&mut self, window: u64) {
        let mut point = self.begin_point(true);
        point.is_extra = true;
        self.done(BackupCommand::KeepPoint { point, window }.into());
    }

    fn restorable(&self) -> Vec<u64> {
        let image = self.image();
        let kept = image.backup().kept.iter();
        let restorable = kept.filter(|it| image.backup().is_restorable(it));
        restorable.map(|it| it.id.number).collect()
    }

    fn first_group(&self) -> GroupId {
        self.image().topic(topic_id(1)).unwrap().partitions[0].group
    }
}

#[test]
fn extra_points_displace_no_periodic_one_and_last_for_the_window() {
    let mut controller = Controller::of(1);
    controller.bind_at(10);
    controller.take_point(true, 100);
    controller.take_point(true, 100);
    for _ in 0..60 {
        controller.take_extra_point(100);
    }
    let expected: Vec<_> = [1, 2].into_iter().chain(15..=62).collect();
    assert_eq!(controller.kept(), expected);
    for _ in 0..99 {
        controller.take_point(true, 100);
    }
    assert_eq!(controller.kept()[..48], expected[2..]);
    controller.take_point(true, 100);
    assert!(controller.kept()[0] > 62);
}

#[test]
fn a_damaged_point_is_not_restorable_and_its_partition_is_suspect_until_a_later_exact_point() {
    let mut controller = Controller::of(1);
    controller.bind_at(10);
    controller.done(create("a", 1));
    controller.take_point(true, 9);
    controller.take_point(true, 9);
    let under_way = controller.begin_point(true);
    let damage = Damage {
        points: vec![2],
        groups: [controller.first_group()].into(),
        reads: false,
    };
    controller.done(BackupCommand::ReportDamage(damage).into());
    controller.done(
        BackupCommand::KeepPoint {
            point: under_way,
            window: 9,
        }
        .into(),
    );
    assert_eq!(controller.restorable(), [1]);
    controller.take_point(false, 1);
    assert_eq!(controller.kept(), [1, 3, 4]);
    assert_eq!(controller.image().backup().suspects.len(), 1);
    controller.take_point(true, 1);
    assert_eq!(controller.restorable(), [5]);
    assert!(controller.image().backup().suspects.is_empty());
    assert!(controller.image().backup().damaged.is_empty());
}

#[test]
fn a_reset_gives_up_all_points_also_the_one_under_way() {
    let mut controller = Controller::of(1);
    controller.bind_at(10);
    controller.done(create("a", 1));
    controller.take_point(true, 9);
    let point = controller.begin_point(true);
    let identity = Uuid::from_u128(6);
    controller.done(BackupCommand::Reset { identity }.into());
    let refusal = controller.refusal_of(BackupCommand::KeepPoint { point, window: 9 }.into());
    assert!(refusal.to_string().contains("overtaken"), "{refusal}");
    assert!(controller.kept().is_empty());
    assert_eq!(controller.image().bucket(), Some(identity));
    assert!(controller.image().backup().suspects[&controller.first_group()].reads);
}

#[test]
fn pruning_keeps_the_newest_exact_point_and_the_topics_that_exist() {
    let mut controller = Controller::of(1);
    controller.bind_at(10);
    controller.done(create("a", 1));
    for is_exact in [true, true, false, false] {
        controller.take_point(is_exact, 9);
    }
    let topics = [topic_id(1), topic_id(2)].into();
    controller.done(BackupCommand::Prune { topics }.into());
    assert_eq!(controller.kept(), [2, 4]);
    assert!(controller.restorable().is_empty());
    assert_eq!(
        controller.image().backup().pruned_topics,
        [(topic_id(2), 5)].into()
    );
    controller.take_point(true, 9);
    assert_eq!(controller.image().backup().pruned_topics.len(), 1);
    controller.take_point(true, 1);
    assert!(controller.image().backup().pruned_topics.is_empty());
}

fn hex(message: &impl prost::Message) -> String {
    let bytes = message.encode_to_vec();
    let digits: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    digits.concat()
}

#[test]
fn the_events_of_level_10_have_these_bytes() {
    let uuid = Uuid::from_bytes([0xaa; 16]);
    let topic = TopicId(uuid);
    let point = KeptPoint {
        id: PointId {
            cluster: uuid,
            number: 1,
            tenure: 0,
        },
        time_ms: 0,
        is_exact: false,
        ordinal: 0,
        is_extra: true,
    };
    let restore = TopicRestore {
        topic,
        source: topic,
        partitions: 0,
        point: 0,
        since: 0,
        with_groups: true,
        started_ms: Some(7),
        holds_retention: true,
        later: vec![1..2, 0..0],
    };
    let damage = Damage {
        points: vec![1],
        groups: [GroupId(2)].into(),
        reads: true,
    };
    for (event, expected) in [
        (
            BackupEvent::PointKept {
                point,
                dropped: Vec::new(),
            },
            "1a1a0a180a140a10ID10012801",
        ),
        (
            BackupEvent::TopicRestored(restore),
            "2a320a10ID1210ID3001380142040801100242004807",
        ),
        (BackupEvent::DamageReported(damage), "3a080a01011201021801"),
        (BackupEvent::Reset { identity: uuid }, "42120a10ID"),
        (
            BackupEvent::Pruned {
                dropped: vec![1],
                topics: [topic].into(),
            },
            "4a150a01011210ID",
        ),
    ] {
        let message = wire::BackupEvent {
            event: event.encode(),
        };
        assert_eq!(hex(&message), expected.replace("ID", &"aa".repeat(16)));
        assert_eq!(event.feature_level(), 10);
        assert_eq!(BackupEvent::decode(message.event), Ok(event));
    }
}

#[test]
fn the_state_of_level_10_has_these_bytes() {
    let topic = TopicId(Uuid::from_bytes([0xaa; 16]));
    let suspect = Suspect {
        since: 3,
        reports: 4,
        reads: true,
    };
    let state = Backup {
        damaged: [1].into(),
        suspects: [(GroupId(2), suspect)].into(),
        pruned_topics: [(topic, 5)].into(),
        retention_holds: [topic].into(),
        prunings: 6,
        ..Backup::default()
    };
    let expected =
        "4201014a08080210031804200152140a10ID10055a10ID6006".replace("ID", &"aa".repeat(16));
    assert_eq!(hex(&state.encode()), expected);
    assert_eq!(Backup::decode(state.encode()), Ok(state));
}
