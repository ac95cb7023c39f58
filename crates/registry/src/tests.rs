use std::collections::BTreeMap;

use highwater_schema::{
    Compatibility, Definition, Format, LATEST, Mode, Registered, SchemaId, Settings, Version,
};
use proptest::prelude::*;

use super::*;

mod failover;
mod losses;
mod other_registries;

/// A log, which may be compacted or cut.
#[derive(Default)]
struct Log {
    records: BTreeMap<u64, Record>,
    end: u64,
}

impl Log {
    /// Keeps the last record of each key, unless that is a deletion.
    fn compact(&mut self) {
        let last = BTreeMap::from_iter(self.records.iter().map(|(at, it)| (it.key.clone(), *at)));
        (self.records).retain(|at, it| last[&it.key] == *at && it.value.is_some());
    }
}

/// What a broker holds.
#[derive(Default)]
struct Broker {
    registry: Registry,
    follower: Follower,
    models: Models,
}

impl Broker {
    /// In pieces of two records.
    fn catch_up(&mut self, log: &Log) {
        loop {
            let from = self.follower.next_offset().min(log.end);
            let next_piece = log.records.range(from..).nth(2);
            let to = next_piece.map_or(log.end, |(offset, _)| *offset);
            for (offset, record) in log.records.range(from..to) {
                self.follower.take(*offset, record).unwrap();
            }
            if let Some(changes) = self.follower.end_piece(to, log.end, &self.registry) {
                return changes.apply_to(&mut self.registry);
            }
        }
    }

    fn decider(&self, limits: Limits) -> Decider<'_> {
        Decider {
            registry: &self.registry,
            models: &self.models,
            limits,
            is_out_of_time: &|| false,
            random: 0,
        }
    }

    fn contents(&self) -> Vec<(Version, Registered)> {
        let registry = &self.registry;
        let versions = registry
            .subjects()
            .flat_map(|it| registry.versions(it, true));
        let schema = |id| Registered::clone(registry.schema(SchemaId::Number(id)).unwrap());
        Vec::from_iter(versions.map(|version| (version.clone(), schema(version.id))))
    }
}

const LIMITS: Limits = Limits {
    max_bytes: 1 << 20,
    max_versions: 100,
};

/// Errors are their codes.
#[derive(Default)]
struct Scene {
    log: Log,
    broker: Broker,
    limits: Option<Limits>,
}

impl Scene {
    fn change<T>(
        &mut self,
        decide: impl FnOnce(&Decider<'_>) -> Result<Decision<T>, Error>,
    ) -> Result<T, u32> {
        let decided = decide(&self.broker.decider(self.limits.unwrap_or(LIMITS)));
        let Decision { records, answer } = decided.map_err(|error| error.code())?;
        for record in records {
            self.log.records.insert(self.log.end, record);
            self.log.end += 1;
        }
        self.broker.catch_up(&self.log);
        Ok(answer)
    }

    /// The version and the id.
    fn register(&mut self, subject: &str, definition: Definition) -> Result<(u32, u32), u32> {
        self.register_as(subject, definition, None, None)
    }

    fn register_as(
        &mut self,
        subject: &str,
        definition: Definition,
        version: Option<u32>,
        id: Option<u32>,
    ) -> Result<(u32, u32), u32> {
        let asked = Registration {
            subject: subject.to_owned(),
            definition,
            version,
            id,
            ..Registration::default()
        };
        let (version, _) = self.change(|decider| decider.register(&asked))?;
        Ok((version.version, version.id))
    }

    fn delete(&mut self, subject: &str, version: Option<u32>, hard: bool) -> Result<Vec<u32>, u32> {
        self.change(|decider| decider.delete(subject, version, hard))
    }

    fn set(&mut self, subject: &str, set: Settings, force: bool) -> Result<(), u32> {
        let change = SettingsChange {
            subject: subject.to_owned(),
            set,
            unset: Vec::new(),
            force,
        };
        self.change(|decider| decider.alter(&change))
    }

    fn has(&self, id: u32) -> bool {
        self.broker.registry.schema(SchemaId::Number(id)).is_ok()
    }
}

fn avro(text: &str) -> Definition {
    Definition::new(Format::Avro, text)
}

/// A record of ints. A name in capitals has a default.
fn record(fields: &str) -> Definition {
    let field = |name: char| {
        let default = if name.is_uppercase() {
            r#","default":0"#
        } else {
            ""
        };
        format!(
            r#"{{"name":"{}","type":"int"{default}}}"#,
            name.to_lowercase()
        )
    };
    let fields = Vec::from_iter(fields.chars().map(field)).join(",");
    avro(&format!(
        r#"{{"type":"record","name":"R","fields":[{fields}]}}"#
    ))
}

fn user_of(subject: &str, version: u32) -> Definition {
    avro(r#"{"type":"array","items":"R"}"#).reference("R", subject, version)
}

fn level(level: Compatibility) -> Settings {
    let compatibility = Some(level);
    Settings {
        compatibility,
        ..Settings::default()
    }
}

fn mode(mode: Mode) -> Settings {
    let mode = Some(mode);
    Settings {
        mode,
        ..Settings::default()
    }
}

#[test]
fn a_schema_has_one_id_in_all_subjects_however_it_is_written() {
    let mut scene = Scene::default();
    assert_eq!(scene.register("a", avro(r#""int""#)), Ok((1, 1)));
    assert_eq!(scene.register("a", avro(r#""long""#)), Ok((2, 2)));
    let end = scene.log.end;
    assert_eq!(scene.register("a", avro(r#" {"type": "int"}"#)), Ok((1, 1)));
    assert_eq!(scene.log.end, end, "nothing is written");
    assert_eq!(scene.register("b", avro(r#""long""#)), Ok((1, 2)));
    assert_eq!(scene.register("b", avro("long")), Err(42201));
    for subject in ["", ":.context:b", "a\n", &"x".repeat(513)] {
        assert_eq!(scene.register(subject, avro(r#""int""#)), Err(42208));
    }
}

#[test]
fn a_version_without_metadata_inherits_that_of_the_latest() {
    let of = |number| format!(r#"{{"properties":{{"confluent:version":"{number}","pii":"y"}}}}"#);
    let mut scene = Scene::default();
    for (text, given, stored) in [
        (r#""int""#, Some(of(1)), of(1)),
        (r#""long""#, None, of(2)),
        (r#""double""#, Some("{}".to_owned()), "{}".to_owned()),
    ] {
        let mut definition = avro(text);
        definition.metadata = given;
        scene.register("a", definition).unwrap();
        let found = scene.broker.decider(LIMITS).find("a", &avro(text), false);
        assert_eq!(found.unwrap().1.definition.metadata, Some(stored));
    }
}

#[test]
fn a_lookup_ignores_the_order_of_properties_and_missing_metadata() {
    let mut scene = Scene::default();
    let mut stored = avro(r#"{"type":"int","a":1,"b":2}"#);
    stored.metadata = Some(r#"{"z":1, "y":2}"#.to_owned());
    scene.register("a", stored).unwrap();
    let decider = scene.broker.decider(LIMITS);
    let (_, found) = (decider.find("a", &avro(r#"{"type":"int","b":2,"a":1}"#), false)).unwrap();
    assert_eq!(
        found.definition.metadata.as_deref(),
        Some(r#"{"y":2,"z":1}"#)
    );
    assert_eq!(
        decider.find("a", &found.definition, false).unwrap().1,
        found
    );
    let code = |subject| {
        decider
            .find(subject, &avro(r#""int""#), false)
            .unwrap_err()
            .code()
    };
    assert_eq!((code("a"), code("b")), (40403, 40401));
}

#[test]
fn each_level_compares_in_its_direction_and_as_far_back_as_it_says() {
    use Compatibility::*;
    // The versions are "a" and "Ab". What may follow: without a, needing b, c or none.
    for (wanted, takes) in [
        (None, [true, true, true, true]),
        (Backward, [true, true, false, true]),
        (BackwardTransitive, [false, false, false, true]),
        (Forward, [true, true, true, false]),
        (ForwardTransitive, [false, true, true, false]),
        (Full, [true, true, false, false]),
        (FullTransitive, [false, false, false, false]),
    ] {
        let taken = ["b", "ab", "abc", ""].map(|next| {
            let mut scene = Scene::default();
            scene.set("", level(None), false).unwrap();
            scene.register("s", record("a")).unwrap();
            scene.register("s", record("Ab")).unwrap();
            scene.set("s", level(wanted), false).unwrap();
            let problems = scene
                .broker
                .decider(LIMITS)
                .check("s", &record(next), Option::None);
            let outcome = scene.register("s", record(next));
            assert_eq!(outcome.err(), problems.unwrap().first().map(|_| 409));
            outcome.is_ok()
        });
        assert_eq!(taken, takes, "{wanted}");
    }
}

#[test]
fn a_deletion_is_soft_first_and_frees_no_id() {
    let mut scene = Scene::default();
    scene.register("s", record("a")).unwrap();
    scene.register("s", record("aB")).unwrap();
    assert_eq!(scene.delete("s", Some(2), true), Err(40407));
    assert_eq!(scene.delete("s", Some(LATEST), false), Ok(vec![2]));
    assert_eq!(scene.delete("s", Some(2), false), Err(40406));
    assert_eq!(scene.delete("s", Some(3), false), Err(40402));
    assert!(scene.has(2) && !scene.broker.registry.holds("s", 2));
    assert_eq!(scene.register("s", record("aB")), Ok((3, 2)));
    assert_eq!(scene.delete("s", None, true), Err(40405));
    assert_eq!(scene.delete("s", None, false), Ok(vec![1, 3]));
    assert_eq!(scene.delete("s", None, false), Err(40404));
    assert_eq!(scene.delete("s", None, true), Ok(vec![1, 3]));
    assert_eq!(scene.delete("s", None, true), Err(40401));
    assert!(!scene.has(1) && !scene.has(2));
    scene.log.compact();
    scene.broker = Broker::default();
    scene.broker.catch_up(&scene.log);
    assert_eq!(scene.register("s", record("c")), Ok((1, 3)));
    scene.set("t", mode(Mode::Import), false).unwrap();
    assert_eq!(
        scene.register_as("t", record("d"), None, Some(2)),
        Err(42207)
    );
    assert_eq!(
        scene.register_as("t", record("aB"), None, Some(2)),
        Ok((1, 2))
    );
}

#[test]
fn settings_go_with_the_permanent_deletion() {
    let mut scene = Scene::default();
    let strict = level(Compatibility::FullTransitive);
    scene.register("s", record("a")).unwrap();
    scene.set("s", strict, false).unwrap();
    scene.delete("s", None, false).unwrap();
    assert_eq!(scene.broker.registry.settings("s"), strict);
    scene.delete("s", None, true).unwrap();
    assert_eq!(scene.broker.registry.settings("s"), Settings::default());
}

#[test]
fn a_probe_that_registers_and_deletes_never_fills_its_subject() {
    let mut scene = Scene {
        limits: Some(Limits {
            max_versions: 2,
            ..LIMITS
        }),
        ..Scene::default()
    };
    scene.register("probe", record("a")).unwrap();
    scene.register("user", user_of("probe", 1)).unwrap();
    scene.delete("user", None, false).unwrap();
    for round in 2..10 {
        scene.delete("probe", None, false).unwrap();
        assert_eq!(scene.register("probe", record("a")), Ok((round, 1)));
    }
    let versions = scene.broker.registry.versions("probe", true);
    let numbers: Vec<_> = versions.iter().map(|it| it.version).collect();
    assert_eq!(numbers, [1, 9], "the first is referred to");

    // A standby that follows the probe.
    scene.set("copy", mode(Mode::Import), false).unwrap();
    for round in 1..10 {
        let imported = scene.register_as("copy", record("a"), Some(round), Some(1));
        assert_eq!(imported, Ok((round, 1)));
        scene.delete("copy", None, false).unwrap();
    }
}

#[test]
fn what_is_referred_to_stays_as_long_as_its_users() {
    let mut scene = Scene::default();
    assert_eq!(scene.register("user", user_of("base", 1)), Err(42201));
    scene.register("base", record("a")).unwrap();
    assert_eq!(scene.register("user", user_of("base", LATEST)), Ok((1, 2)));
    assert_eq!(scene.register("user", user_of("base", 1)), Ok((1, 2)));
    let registry = &scene.broker.registry;
    assert!(registry.is_used_in(vec![1], |it| it == "user"));
    assert!(!registry.is_used_in(vec![2], |it| it == "base"));
    assert_eq!(scene.delete("base", None, false), Err(42206));
    scene.delete("user", None, false).unwrap();
    scene.delete("base", None, false).unwrap();
    assert_eq!(scene.register("user", user_of("base", 1)), Err(42201));
    assert_eq!(scene.delete("base", None, true), Err(42206));
    scene.delete("user", None, true).unwrap();
    scene.delete("base", None, true).unwrap();
}

#[test]
fn modes_refuse_changes_and_still_find_what_is_there() {
    let mut scene = Scene::default();
    scene.register("s", record("a")).unwrap();
    assert_eq!(
        scene.register_as("s", record("aB"), None, Some(9)),
        Err(42205)
    );
    assert_eq!(scene.set("", mode(Mode::Import), false), Err(42205));
    for each in [Mode::Import, Mode::ReadOnly] {
        scene.set("", mode(each), true).unwrap();
        assert_eq!(scene.register("s", record("a")), Ok((1, 1)));
        assert_eq!(scene.register("s", record("aB")), Err(42205));
    }
    assert_eq!(scene.delete("s", None, false), Err(42205));
    assert_eq!(
        scene.set("s", level(Compatibility::None), false),
        Err(42205)
    );
    scene.set("s", mode(Mode::ReadWrite), false).unwrap();
    assert_eq!(scene.register("s", record("aB")), Ok((2, 2)));
    scene.set("", mode(Mode::Import), true).unwrap();
    assert_eq!(scene.register("s", record("aC")), Err(42205));
    assert_eq!(
        scene.register_as("s", record("aD"), None, Some(9)),
        Ok((3, 9))
    );
    scene.set("", mode(Mode::ReadOnlyOverride), false).unwrap();
    assert_eq!(scene.register("s", record("aC")), Err(42205));
}

#[test]
fn an_import_keeps_numbers_and_texts_that_cannot_be_parsed() {
    let mut scene = Scene::default();
    scene.set("", mode(Mode::Import), false).unwrap();
    for _ in 0..2 {
        assert_eq!(
            scene.register_as("s", avro("odd"), Some(4), Some(70)),
            Ok((4, 70))
        );
    }
    assert_eq!(
        scene.register_as("s", record("a"), Some(4), Some(71)),
        Err(42207)
    );
    assert_eq!(
        scene.register_as("t", record("a"), None, Some(70)),
        Err(42207)
    );
    assert_eq!(
        scene.register_as("t", record("a"), None, Some(1 << 31)),
        Err(42202)
    );
    scene.set("", mode(Mode::ReadWrite), false).unwrap();
    assert_eq!(scene.register("s", avro("odd")), Ok((4, 70)));
    assert_eq!(scene.register("s", record("a")), Err(409));
    assert_eq!(scene.register("t", record("a")), Ok((1, 10_070)));
}

#[test]
fn a_full_registry_refuses_growth_and_lets_itself_be_emptied() {
    let mut scene = Scene::default();
    scene.register("s", record("a")).unwrap();
    scene.limits = Some(Limits {
        max_versions: 1,
        ..LIMITS
    });
    assert_eq!(scene.register("s", record("aB")), Err(42209));
    scene.limits = Some(Limits {
        max_bytes: 1,
        ..LIMITS
    });
    assert_eq!(scene.register("t", record("a")), Err(42209));
    scene.delete("s", None, false).unwrap();
    scene.delete("s", None, true).unwrap();
}

#[test]
fn records_have_these_bytes() {
    let mut scene = Scene::default();
    scene.register("s", avro(r#""int""#)).unwrap();
    scene.set("", level(Compatibility::Full), false).unwrap();
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let line = |it: &Record| format!("{} {}\n", text(&it.key), text(it.value.as_ref().unwrap()));
    let lines = String::from_iter(scene.log.records.values().map(line));
    assert_eq!(lines, include_str!("records.txt"));
}

#[test]
fn a_log_that_was_cut_and_has_grown_to_the_same_length_is_read_again() {
    let (mut old, mut new) = (Scene::default(), Scene::default());
    old.register("s", record("a")).unwrap();
    new.register("t", record("b")).unwrap();
    old.broker.catch_up(&new.log);
    assert_eq!(old.broker.contents(), new.broker.contents());
    old.broker.catch_up(&Log::default());
    assert_eq!(old.broker.contents(), []);
}

#[test]
fn a_first_round_that_pauses_misses_no_deletion() {
    let (mut scene, mut slow) = (Scene::default(), Broker::default());
    scene.register("s", record("a")).unwrap();
    let paused_at = scene.log.end;
    scene.register("t", record("b")).unwrap();
    for (offset, record) in scene.log.records.range(..paused_at) {
        slow.follower.take(*offset, record).unwrap();
    }
    let changes = (slow.follower).end_piece(paused_at, scene.log.end, &slow.registry);
    assert!(changes.is_none());
    scene.delete("s", None, false).unwrap();
    scene.delete("s", None, true).unwrap();
    scene.log.compact();
    slow.catch_up(&scene.log);
    assert_eq!(Vec::from_iter(slow.registry.subjects()), ["t"]);
}

#[test]
fn a_log_that_has_lost_records_is_taken_as_it_is() {
    let (mut scene, mut new) = (Scene::default(), Broker::default());
    scene.register("s", record("a")).unwrap();
    let lost_below = scene.log.end;
    scene.register("t", record("b")).unwrap();
    scene.log.records.retain(|at, _| *at >= lost_below);
    new.catch_up(&scene.log);
    assert_eq!(Vec::from_iter(new.registry.subjects()), ["t"]);
}

proptest! {
    #[test]
    fn a_broker_that_looks_now_and_then_agrees_whatever_was_compacted(
        steps in prop::collection::vec((0..7, 0..3_usize, 0..4_u32), 0..60),
    ) {
        let (mut scene, mut late) = (Scene::default(), Broker::default());
        let mut named = BTreeMap::new();
        scene.set("", level(Compatibility::None), false).unwrap();
        for (kind, subject, number) in steps {
            let (subject, version) = (["a", "b", "c"][subject], Some(number).filter(|it| *it > 0));
            match kind {
                0 | 1 => _ = scene.register(subject, record(&"wxyz"[number as usize..])),
                2 => _ = scene.register(subject, user_of("a", number)),
                3 | 4 => drop(scene.delete(subject, version, kind == 4)),
                5 => scene.log.compact(),
                _ => {
                    late.catch_up(&scene.log);
                    prop_assert_eq!(late.contents(), scene.broker.contents());
                }
            }
            for (_, schema) in scene.broker.contents() {
                prop_assert!(scene.broker.registry.imports(&schema.definition).is_ok());
                prop_assert_eq!(&*named.entry(schema.id).or_insert(schema.clone()), &schema);
            }
        }
    }
}
