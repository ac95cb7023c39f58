//! A log that has lost its end, and has skipped offsets.

use highwater_schema::failover::{FINISHED, SKIPS};

use super::*;

/// The end of the shortest skip from id 1.
const SKIP_ID: u32 = 4_214_304;

impl Scene {
    /// A registry that keeps schema 1 in subject `s`, and has lost schema 2 in subject `t`. Its
    /// broker has read both, and has not looked at the log since the loss.
    fn after_loss() -> Self {
        let mut scene = Self::default();
        scene.register("s", record("a")).unwrap();
        let kept = scene.log.records.clone();
        assert_eq!(scene.register("t", record("b")), Ok((1, 2)));
        scene.log.records = kept;
        scene.log.end += 1_000_000_000_000;
        scene
    }

    fn restart(&mut self) {
        self.broker = Broker::default();
        self.broker.catch_up(&self.log);
    }
}

#[test]
fn the_first_new_schema_skips_ids_and_the_next_does_not() {
    let mut scene = Scene::after_loss();
    scene.restart();
    assert_eq!(scene.register("s", record("a")), Ok((1, 1)));
    assert_eq!(scene.register("u", record("c")), Ok((1, SKIP_ID + 1)));
    scene.restart();
    assert_eq!(scene.register("v", record("d")), Ok((1, SKIP_ID + 2)));
    let registry = &scene.broker.registry;
    assert!(registry.version(SKIPS, SKIP_ID, true).unwrap().is_deleted);
    assert_eq!(registry.settings(FINISHED), Settings::default());
}

#[test]
fn a_broker_forgets_the_lost_records() {
    let mut scene = Scene::after_loss();
    assert!(scene.has(2));
    scene.broker.catch_up(&scene.log);
    assert!(scene.has(1) && !scene.has(2));
    assert!(scene.register("u", record("c")).unwrap().1 > SKIP_ID);
}

#[test]
fn a_broker_that_looks_only_after_the_next_change_forgets_them_too() {
    let mut scene = Scene::after_loss();
    let mut late = std::mem::take(&mut scene.broker);
    scene.restart();
    scene.register("u", record("c")).unwrap();
    late.catch_up(&scene.log);
    assert_eq!(late.contents(), scene.broker.contents());
}

#[test]
fn a_round_that_the_loss_interrupts_applies_no_lost_record() {
    let mut lost = Scene::default();
    lost.register("s", record("a")).unwrap();
    lost.register("t", record("b")).unwrap();
    let mut slow = Broker::default();
    for (offset, record) in &lost.log.records {
        slow.follower.take(*offset, record).unwrap();
    }
    let scene = Scene::after_loss();
    let follower = &mut slow.follower;
    let changes = follower.end_piece(lost.log.end, scene.log.end, &slow.registry);
    assert!(changes.is_none());
    slow.catch_up(&scene.log);
    assert_eq!(Vec::from_iter(slow.registry.subjects()), ["s"]);
}

#[test]
fn changes_that_choose_no_id_keep_the_skip_due() {
    let mut scene = Scene::after_loss();
    scene.restart();
    scene.delete("s", None, false).unwrap();
    scene.delete("s", None, true).unwrap();
    scene.set("u", mode(Mode::Import), false).unwrap();
    scene.register_as("u", record("c"), None, Some(5)).unwrap();
    scene.log.compact();
    let head = scene.log.records.values().next_back().unwrap();
    let head = head.value.as_ref().unwrap();
    assert!(head.ends_with(br#","has_lost_ids":true}"#));
    scene.restart();
    assert!(scene.register("v", record("d")).unwrap().1 > SKIP_ID);
}

#[test]
fn a_finish_of_an_import_is_the_skip() {
    let mut scene = Scene::after_loss();
    scene.restart();
    assert_eq!(scene.change(|decider| decider.finish_import()), Ok(SKIP_ID));
    assert_eq!(scene.register("u", record("c")), Ok((1, SKIP_ID + 1)));
}

#[test]
fn a_log_that_has_lost_everything_does_not_begin_at_id_1() {
    let mut scene = Scene::after_loss();
    scene.log.records.clear();
    scene.restart();
    assert_eq!(scene.register("u", record("c")), Ok((1, SKIP_ID)));
}
