//! The records of the schema registry's topic.

use highwater_registry::{Follower, Record, Registry};
use highwater_schema::{SchemaId, Settings, Version};

/// A round that does not fit its head is repeated: from the last head, and twice from the start.
const MOST_ROUNDS: usize = 3;

/// Each line of the input is a key, and behind a space its value.
pub(crate) fn registry_record(input: &[u8]) -> bool {
    let log = Vec::from_iter(input.split(|byte| *byte == b'\n').map(record));
    let Some(registry) = follow(&log) else {
        return false;
    };
    let is_last = |at: &usize| log[at + 1..].iter().all(|later| later.key != log[*at].key);
    let compacted = Vec::from_iter((0..log.len()).filter(is_last).map(|at| log[at].clone()));
    let again = follow(&compacted).expect("these records were read");
    let subjects = subjects_of(&registry);
    assert_eq!(subjects_of(&again), subjects);
    !subjects.is_empty()
}

fn record(line: &[u8]) -> Record {
    let mut parts = line.splitn(2, |byte| *byte == b' ').map(Vec::from);
    Record {
        key: parts.next().unwrap_or_default(),
        value: parts.next(),
    }
}

/// The registry of a broker that reads the first half of the log, and later the rest.
fn follow(log: &[Record]) -> Option<Registry> {
    let (mut follower, mut registry) = (Follower::default(), Registry::default());
    for end in [log.len() as u64 / 2, log.len() as u64] {
        for round in 1.. {
            assert!(round <= MOST_ROUNDS, "the log is read without end");
            for (offset, record) in (0..end).zip(log) {
                follower.take(offset, record).ok()?;
            }
            if let Some(changes) = follower.end_piece(end, end, &registry) {
                changes.apply_to(&mut registry);
                break;
            }
        }
    }
    Some(registry)
}

fn subjects_of(registry: &Registry) -> Vec<(Settings, Vec<Version>)> {
    let shown = |subject| {
        let versions = registry.versions(subject, true);
        versions.iter().for_each(|it| check_indexes(registry, it));
        (registry.effective_settings(subject), versions)
    };
    registry.subjects().map(shown).collect()
}

fn check_indexes(registry: &Registry, version: &Version) {
    let id = version.id;
    let schema = (registry.schema(SchemaId::Number(id))).expect("a version has its schema");
    assert!(registry.schema(SchemaId::Guid(schema.guid)).is_ok());
    assert!(registry.holders(id).any(|holder| holder == *version));
    assert!(registry.holds(&version.subject, id) || version.is_deleted);
    for needed in &schema.definition.references {
        let mut referrers = registry.referrers(&needed.subject, needed.version);
        assert!(referrers.any(|referrer| referrer == id));
    }
    // These walks end, also where references form a circle.
    assert!(!registry.is_used_in(vec![id], |_| false));
    drop(registry.imports(&schema.definition));
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let written = include_str!("../../../crates/registry/src/records.txt").trim_end();
    let circle = concat!(
        r#"{"schema":2} {"guid":"00000000-0000-0000-0000-000000000002","definition":"#,
        r#"{"format":"AVRO","text":"\"t\"","#,
        r#""references":[{"name":"t","subject":"t","version":1}]}}"#,
        "\n",
        r#"{"version":["t",1]} {"id":2,"is_deleted":true}"#,
        "\n",
        r#"{"version":["s",1]}"#,
    );
    vec![written.into(), format!("{written}\n{circle}").into()]
}
