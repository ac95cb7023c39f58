use highwater_schema::failover::{FINISHED, SKIPS, start_of};

use super::*;

impl Scene {
    /// A standby that has copied one schema, with this id.
    fn following(id: u32) -> Self {
        let mut scene = Self::default();
        scene.set("", mode(Mode::Import), false).unwrap();
        scene.register_as("s", record("a"), None, Some(id)).unwrap();
        scene
    }

    fn finish(&mut self, random: u32) -> Result<u32, u32> {
        self.change(|decider| Decider { random, ..*decider }.finish_import())
    }
}

#[test]
fn a_finish_counts_from_a_removed_schema_too_and_keeps_the_level() {
    let mut scene = Scene::following(70_000);
    scene.set("", level(Compatibility::Full), false).unwrap();
    scene.delete("s", None, false).unwrap();
    scene.delete("s", None, true).unwrap();
    assert_eq!(scene.finish(0), Ok(4_284_167));
    assert_eq!(scene.register("t", record("b")), Ok((1, 4_284_168)));
    let registry = &scene.broker.registry;
    assert!(registry.version(SKIPS, 4_284_167, true).unwrap().is_deleted);
    assert_eq!(registry.settings(FINISHED).normalize, Some(true));
    assert_eq!(
        registry.settings("").compatibility,
        Some(Compatibility::Full)
    );
}

#[test]
fn a_copy_of_a_skip_is_the_same_schema() {
    let (mut source, mut target) = (Scene::following(1), Scene::following(1));
    let id = source.finish(3_000_000).unwrap();
    assert_eq!(id, 7_214_304);
    let (_, skip) = source.broker.contents().remove(0);
    assert_eq!(start_of(&skip.definition), Some(1));
    let asked = Registration {
        subject: SKIPS.into(),
        definition: skip.definition,
        version: Some(id),
        id: Some(id),
        is_deleted: true,
        ..Registration::default()
    };
    target.change(|decider| decider.register(&asked)).unwrap();
    assert_eq!(target.broker.contents(), source.broker.contents());
}

#[test]
fn a_thousand_finishes_of_a_full_registry_leave_a_hundred_million_ids() {
    let mut scene = Scene::following(1);
    scene.limits = Some(Limits {
        max_bytes: 1,
        max_versions: 1,
    });
    let skips = (1..=1000_u32).map(|it| scene.finish(it.wrapping_mul(0x9e37_79b9)).unwrap());
    assert!(skips.max() < Some((1 << 31) - 100_000_000));
}

#[test]
fn a_finish_is_refused_without_ids_to_skip_and_in_a_read_only_registry() {
    assert_eq!(Scene::following((1 << 31) - 9).finish(9), Ok((1 << 31) - 3));
    assert_eq!(Scene::following((1 << 31) - 1).finish(9), Err(42202));
    let mut scene = Scene::following(1);
    scene.set("", mode(Mode::ReadOnly), false).unwrap();
    assert_eq!(scene.finish(9), Err(42205));
}

#[test]
fn a_registry_counts_on_only_from_an_id_of_its_own() {
    let mut scene = Scene::following(7);
    scene.delete("s", None, false).unwrap();
    scene.delete("s", None, true).unwrap();
    scene.log.compact();
    let mut records = scene.log.records.values();
    let retired = records.find(|it| it.key == br#"{"schema":7}"#).unwrap();
    assert!((retired.value.as_ref().unwrap()).ends_with(br#","is_imported":true}"#));
    scene.broker = Broker::default();
    scene.broker.catch_up(&scene.log);
    scene.set("", mode(Mode::ReadWrite), false).unwrap();
    assert_eq!(scene.register("t", record("b")), Ok((1, 10_007)));
    scene.set("u", mode(Mode::Import), false).unwrap();
    scene.register_as("u", record("c"), None, Some(8)).unwrap();
    assert_eq!(scene.register("v", record("d")), Ok((1, 10_008)));
}

#[test]
fn the_shortest_skip_of_a_finish_passes_the_longest_of_its_source() {
    let mut scene = Scene::following(1);
    let decider = scene.broker.decider(LIMITS);
    let ids = [4_194_303, 4_194_304].map(|random| Decider { random, ..decider }.next_id());
    assert_eq!(ids, [4_204_304, 10_001]);
    assert_eq!(scene.finish(0), Ok(4_214_304));
}

#[test]
fn a_guid_tells_apart_what_the_same_reference_names() {
    let guids = ["a", "a", "b"].map(|field| {
        let mut scene = Scene::default();
        scene.register("s", record(field)).unwrap();
        for subject in ["t", "u"] {
            assert_eq!(scene.register(subject, user_of("s", 1)), Ok((1, 2)));
        }
        scene.broker.contents()[1].1.guid
    });
    assert!(guids[0] == guids[1] && guids[0] != guids[2], "{guids:?}");
}

#[test]
fn a_version_takes_another_id_only_for_the_same_schema_and_if_its_own_is_kept() {
    let mut scene = Scene::following(1);
    let mut import =
        |field, version, id| scene.register_as("s", record(field), Some(version), Some(id));
    assert_eq!(import("a", 1, 2), Err(42207));
    import("a", 10_001, 1).unwrap();
    assert_eq!(import("b", 1, 2), Err(42207));
    assert_eq!(import("a", 1, 2), Ok((1, 2)));
}
