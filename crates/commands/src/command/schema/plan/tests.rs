use highwater_client::schemas::Format;
use highwater_schema::failover::{SKIPS, skip};

use super::*;

/// Subjects of one version, with the ids from 1 on: each with the one that it refers to.
fn contents(subjects: &[(&str, Option<&str>)], deleted: &str) -> Contents {
    let mut contents = Contents::default();
    for (id, (subject, referred)) in (1..).zip(subjects) {
        let mut definition = Definition::new(Format::Json, "{}");
        definition.references.extend(referred.map(|it| Reference {
            name: "other.json".into(),
            subject: it.into(),
            version: 1,
        }));
        let version = Version {
            subject: subject.to_string(),
            version: 1,
            id,
            format: Format::Json,
            is_deleted: *subject == deleted,
        };
        contents.add(version, Registered::new(id, Default::default(), definition));
    }
    contents
}

#[test]
fn a_version_that_is_gone_is_deleted_before_the_one_that_it_refers_to() {
    let both = contents(&[("base", None), ("user", Some("base"))], "");
    let now = contents(&[("base", None)], "base");
    let plan = Plan::of(&now, &both, Some(&both)).unwrap();
    assert!(
        plan.deleted
            .iter()
            .rev()
            .map(|it| &it.subject)
            .eq(["user", "base"])
    );
}

/// Versions as `subject:number=id`, each with a schema of its own; `-` marks a soft deletion.
fn listed(versions: &str) -> Contents {
    let mut contents = Contents::default();
    for word in versions.split(' ') {
        let parts = Vec::from_iter(word.trim_start_matches('-').split([':', '=']));
        let id = parts[2].parse().unwrap();
        let version = Version {
            subject: parts[0].replace("skip", SKIPS),
            version: parts[1].parse().unwrap(),
            id,
            format: Format::Json,
            is_deleted: word.starts_with('-'),
        };
        let definition = Definition::new(Format::Json, format!(r#"{{"title":"{id}"}}"#));
        contents.add(version, Registered::new(id, Default::default(), definition));
    }
    contents
}

#[test]
fn only_soft_deleted_versions_and_those_left_behind_by_a_failover_make_way() {
    let cases: [(_, _, Option<&[_]>); 16] = [
        ("a:1=2", "a:1=1", None),
        (
            "a:1=3 a:10001=4",
            "-a:1=1 -a:10001=2",
            Some(&[30_001, 20_001]),
        ),
        ("a:1=3", "-a:1=1 a:2=2", Some(&[10_001])),
        ("a:1=3", "-a:1=2 -a:10001=1", Some(&[20_001])),
        ("a:1=2", "-a:1=1 a:10001=1", Some(&[10_001])),
        (
            "-skip:9=9 a:1=10",
            "a:1=1 a:2=2 b:3=3",
            Some(&[10_002, 10_001]),
        ),
        ("-skip:9=9 a:1=1 b:1=1", "a:1=2 b:1=1", Some(&[10_001])),
        ("-skip:9=9 a:1=1", "a:1=1 a:2=2", Some(&[])),
        ("-skip:9=9 a:1=10", "-skip:19=19 a:1=1", None),
        ("-skip:19=19 a:1=20", "-skip:9=9 a:1=10", None),
        (
            "-skip:9=9 -skip:19=19 a:1=20",
            "-skip:9=9 a:1=10",
            Some(&[10_001]),
        ),
        ("-skip:9=9 -a:1=10", "a:1=1 a:2=2", Some(&[10_002, 10_001])),
        ("-skip:9=9 a:1=10", "a:1=20", Some(&[10_001])),
        ("-skip:9=9 a:1=10", "-skip:9=9 a:1=20", None),
        ("-skip:9=9 a:1=10", "a:5=1", Some(&[10_005])),
        ("-skip:9=9 a:1=2", "a:5=1", Some(&[10_005])),
    ];
    for (from, to, expected) in cases {
        let (source, target) = (listed(from), listed(to));
        let plan = Plan::of(&source, &target, None).ok();
        let numbers = plan.map(|it| Vec::from_iter(it.displaced.iter().map(|it| it.new.version)));
        assert_eq!(numbers.as_deref(), expected, "{from} into {to}");
    }
}

#[test]
fn a_subject_that_was_made_anew_between_two_rounds_is_taken_from_the_same_source() {
    let copied = listed("a:1=1 b:1=2");
    let (same, other) = (listed("a:1=1 b:1=3"), listed("a:1=4 b:1=3"));
    let plan = Plan::of(&same, &copied, Some(&copied)).unwrap();
    assert_eq!((plan.displaced[0].old.id, plan.added[0].id), (2, 3));
    let refusal = Plan::of(&other, &copied, Some(&copied)).unwrap_err();
    assert!(refusal.to_string().contains("2 conflicts"));
}

#[test]
fn a_version_that_another_refers_to_is_a_conflict_and_does_not_make_way() {
    let (from, to) = (
        listed("a:1=3"),
        contents(&[("a", None), ("b", Some("a"))], "a"),
    );
    let refusal = Plan::of(&from, &to, None).unwrap_err();
    assert!(refusal.to_string().contains("b:1 refers to it"));
}

#[test]
fn a_version_that_makes_way_is_not_deleted_as_gone_too() {
    let copied = listed("-skip:9=9 a:1=1 a:2=2");
    let now = listed("-skip:9=9 a:1=10");
    let plan = Plan::of(&now, &copied, Some(&copied)).unwrap();
    assert_eq!((plan.displaced.len(), plan.deleted.len()), (2, 0));
}

#[test]
fn a_read_only_subject_is_a_conflict_if_it_is_to_change() {
    let mut to = listed("a:1=1");
    to.settings.entry("a".into()).or_default().mode = Some(Mode::ReadOnly);
    assert!(Plan::of(&listed("a:1=1"), &to, None).unwrap().is_empty());
    for from in ["a:1=1 a:2=2", "-a:1=1"] {
        let refusal = Plan::of(&listed(from), &to, None).unwrap_err();
        assert!(refusal.to_string().contains("a has the mode READONLY"));
    }
}

#[test]
fn a_plan_that_only_displaces_is_not_empty() {
    let (from, to) = (listed("-skip:9=9 a:1=10"), listed("-skip:9=9 a:1=10 a:2=1"));
    assert!(!Plan::of(&from, &to, None).unwrap().is_empty());
}

#[test]
fn the_same_text_with_another_reference_is_a_conflict() {
    let [from, to] =
        ["a", "b"].map(|it| contents(&[("a", None), ("b", None), ("c", Some(it))], ""));
    let refusal = Plan::of(&from, &to, None).unwrap_err();
    assert!(refusal.to_string().contains("the id 3 names another"));
}

#[test]
fn a_failover_that_did_not_know_of_the_targets_leaves_nothing_behind() {
    let (mut from, to) = (
        listed("-skip:9=9 -skip:19=19 a:1=20"),
        listed("-skip:9=9 a:1=10"),
    );
    from.schemas.get_mut(&19).unwrap().definition = skip(9, 19);
    assert_eq!(Plan::of(&from, &to, None).unwrap().displaced.len(), 1);
    from.schemas.get_mut(&19).unwrap().definition = skip(1, 19);
    let refusal = Plan::of(&from, &to, None).unwrap_err();
    assert!(refusal.to_string().contains("a:1 has the id 20"));
}

#[test]
fn a_deletion_that_a_version_of_the_target_would_refuse_is_a_conflict() {
    let to = contents(&[("a", None), ("b", Some("a"))], "");
    let refusal = Plan::of(&contents(&[("a", None)], "a"), &to, None).unwrap_err();
    assert!(
        refusal
            .to_string()
            .contains("b:1 refers to it: delete that")
    );
}

#[test]
fn nothing_makes_way_for_a_standby() {
    let mut from = listed("-skip:9=9 a:1=10");
    from.settings.entry(String::new()).or_default().mode = Some(Mode::Import);
    let refusal = Plan::of(&from, &listed("a:1=1"), None).unwrap_err();
    assert!(refusal.to_string().contains("a:1 has the id 10"));
}

#[test]
fn what_refers_to_a_conflict_is_not_copied_beside_it() {
    let subjects = [
        ("a", None),
        ("b", Some("a")),
        ("c", None),
        ("d", Some("c")),
        ("e", None),
    ];
    let from = contents(&subjects, "");
    let plan = Plan::beside_conflicts(&from, &listed("a:1=9 other:1=5"));
    assert!(plan.added.iter().map(|it| &it.subject).eq(["c", "d"]));
}

#[test]
fn a_reference_that_the_source_hides_holds_up_only_what_needs_it() {
    let from = contents(&[("a", Some("hidden")), ("b", Some("a")), ("c", None)], "");
    let to = Contents::default();
    let refusal = Plan::of(&from, &to, None).unwrap_err().to_string();
    assert!(refusal.contains("a:1 needs a version that the source has not listed: copy again"));
    let plan = Plan::beside_conflicts(&from, &to);
    assert!(plan.added.iter().map(|it| &it.subject).eq(["c"]));
}

#[test]
fn a_follower_goes_on_only_from_a_source_whose_ids_fit() {
    let (mut from, to) = (listed("a:1=1 b:1=2"), listed("a:1=1 b:1=3"));
    let shared = from.shared_with(&to).unwrap();
    assert!(shared.versions().map(name).eq(["a:1"]));
    assert!(listed("c:1=4").shared_with(&to).is_none());
    from.schemas.get_mut(&1).unwrap().definition = skip(1, 2);
    assert!(from.shared_with(&to).is_none());
}
