//! Crates depend only on those below them.

use std::collections::BTreeMap;
use std::process::Command;

use crate::{metadata, root};

/// Which crate of ours may use which.
const CRATE_EDGES: &[(&str, &[&str])] = &[
    ("highwater-proto", &[]),
    ("highwater-storage", &[]),
    ("highwater-auth", &[]),
    ("highwater-kafka", &[]),
    ("highwater-testscript", &[]),
    ("highwater-tidy", &[]),
    (
        "highwater-consensus",
        &["highwater-proto", "highwater-storage"],
    ),
    ("highwater-access", &["highwater-auth", "highwater-proto"]),
    ("highwater-topic", &["highwater-proto"]),
    ("highwater-schema", &["highwater-proto"]),
    (
        "highwater-registry",
        &["highwater-proto", "highwater-schema"],
    ),
    (
        "highwater-partition",
        &[
            "highwater-consensus",
            "highwater-proto",
            "highwater-storage",
            "highwater-topic",
        ],
    ),
    (
        "highwater-controller",
        &[
            "highwater-access",
            "highwater-consensus",
            "highwater-proto",
            "highwater-storage",
            "highwater-topic",
        ],
    ),
    (
        "highwater-coordinator",
        &[
            "highwater-access",
            "highwater-consensus",
            "highwater-kafka",
            "highwater-proto",
            "highwater-storage",
            "highwater-topic",
        ],
    ),
    (
        "highwater-backup",
        &[
            "highwater-consensus",
            "highwater-controller",
            "highwater-partition",
            "highwater-proto",
            "highwater-storage",
        ],
    ),
    (
        "highwater-broker",
        &[
            "highwater-access",
            "highwater-auth",
            "highwater-backup",
            "highwater-filter",
            "highwater-kafka",
            "highwater-registry",
            "highwater-schema",
            "highwater-search",
            "highwater-streams-plan",
            "highwater-topic",
            "highwater-partition",
            "highwater-controller",
            "highwater-coordinator",
            "highwater-consensus",
            "highwater-proto",
            "highwater-storage",
        ],
    ),
    (
        "highwater-client",
        &[
            "highwater-access",
            "highwater-auth",
            "highwater-proto",
            "highwater-schema",
        ],
    ),
    ("highwater-sqlite-example", &["highwater-client"]),
    (
        "highwater-benchmarks",
        &[
            "highwater-broker",
            "highwater-client",
            "highwater-storage",
            "highwater-streams",
        ],
    ),
    (
        "highwater-ordeal",
        &[
            "highwater-client",
            "highwater-kit",
            "highwater-proto",
            "highwater-streams",
            "highwater-tests",
        ],
    ),
    ("highwater-kit", &["highwater-broker"]),
    (
        "highwater-diagnosis",
        &["highwater-client", "highwater-proto"],
    ),
    ("highwater-terminal", &[]),
    (
        "highwater-formats",
        &["highwater-client", "highwater-filter", "highwater-terminal"],
    ),
    ("highwater-filter", &["highwater-proto"]),
    (
        "highwater-search",
        &[
            "highwater-filter",
            "highwater-proto",
            "highwater-schema",
            "highwater-storage",
        ],
    ),
    ("highwater-streams-plan", &["highwater-proto"]),
    // The broker, the commands and the kit are for its tests only.
    (
        "highwater-streams",
        &[
            "highwater-broker",
            "highwater-client",
            "highwater-commands",
            "highwater-kit",
            "highwater-proto",
            "highwater-streams-plan",
        ],
    ),
    (
        "highwater-bench",
        &["highwater-client", "highwater-proto", "highwater-terminal"],
    ),
    (
        "highwater-mirror",
        &[
            "highwater-auth",
            "highwater-client",
            "highwater-kafka",
            "highwater-proto",
            "highwater-streams-plan",
        ],
    ),
    (
        "highwater-commands",
        &[
            "highwater-auth",
            "highwater-client",
            "highwater-controller",
            "highwater-diagnosis",
            "highwater-formats",
            "highwater-mirror",
            "highwater-proto",
            "highwater-schema",
            "highwater-streams-plan",
            "highwater-terminal",
            "highwater-topic",
        ],
    ),
    (
        "highwater-cli",
        &[
            "highwater-bench",
            "highwater-broker",
            "highwater-client",
            "highwater-commands",
            "highwater-config",
            "highwater-diagnosis",
            "highwater-filter",
            "highwater-proto",
            // Only in tests.
            "highwater-kit",
            "highwater-storage",
            "highwater-streams",
            "highwater-streams-plan",
            "highwater-formats",
            "highwater-terminal",
        ],
    ),
    (
        "highwater-simulator",
        &[
            "highwater-access",
            "highwater-backup",
            "highwater-cluster",
            "highwater-config",
            "highwater-consensus",
            "highwater-controller",
            "highwater-coordinator",
            "highwater-kafka",
            "highwater-machines",
            "highwater-partition",
            "highwater-proto",
            "highwater-registry",
            "highwater-schema",
            "highwater-storage",
            "highwater-topic",
        ],
    ),
    (
        "highwater-fuzz",
        &[
            "highwater-access",
            "highwater-auth",
            "highwater-backup",
            "highwater-client",
            "highwater-consensus",
            "highwater-controller",
            "highwater-coordinator",
            "highwater-filter",
            "highwater-formats",
            "highwater-kafka",
            "highwater-partition",
            "highwater-proto",
            "highwater-registry",
            "highwater-schema",
            "highwater-storage",
            "highwater-streams",
            "highwater-streams-plan",
            "highwater-terminal",
            "highwater-topic",
        ],
    ),
    (
        "highwater-tests",
        &[
            "highwater-auth",
            "highwater-backup",
            "highwater-broker",
            "highwater-client",
            "highwater-config",
            "highwater-kit",
            "highwater-net",
            "highwater-partition",
            "highwater-proto",
            "highwater-remote",
            "highwater-storage",
            "highwater-streams",
        ],
    ),
];

/// The crates that the broker is made of, from the lowest layer to the highest. Each may use those
/// of lower layers, and what the broker may.
pub(crate) const BROKER_LAYERS: &[&[&str]] = &[
    &["config", "machines"],
    &["net"],
    &["cluster", "remote"],
    &["node", "operations"],
    &["grpc", "http", "kafka-server", "web"],
];

#[test]
fn crates_depend_only_downward() {
    let metadata = metadata();
    let names = |edges: &[&str]| -> Vec<_> { edges.iter().map(ToString::to_string).collect() };
    let edges = CRATE_EDGES.iter();
    let edges = edges.map(|(name, edges)| (name.to_string(), names(edges)));
    let mut allowed: BTreeMap<_, _> = edges.collect();
    let mut below = allowed["highwater-broker"].clone();
    for layer in BROKER_LAYERS {
        let layer: Vec<_> = layer
            .iter()
            .map(|name| format!("highwater-{name}"))
            .collect();
        allowed.extend(layer.iter().map(|name| (name.clone(), below.clone())));
        below.extend(layer);
    }
    // It serves its requests as a client.
    let of_web = names(&[
        "highwater-client",
        "highwater-commands",
        "highwater-diagnosis",
        "highwater-formats",
    ]);
    allowed
        .entry("highwater-web".to_owned())
        .or_default()
        .extend(of_web);
    // For its tests. No layer may use the kit, or its tests would wait for the whole broker.
    below.push("highwater-kit".to_owned());
    allowed.insert("highwater-broker".to_owned(), below);
    let mut wrong = Vec::new();
    let mut seen = 0;
    for package in metadata["packages"].as_array().expect("packages") {
        let name = package["name"].as_str().expect("name");
        let Some(edges) = allowed.get(name) else {
            continue;
        };
        seen += 1;
        for dependency in package["dependencies"].as_array().expect("dependencies") {
            let target = dependency["name"].as_str().expect("name");
            let is_for_tests = target == "highwater-testscript" && dependency["kind"] == "dev";
            // A crate depends on itself to give its own tests a feature.
            let is_allowed =
                target == name || is_for_tests || edges.iter().any(|edge| edge == target);
            if target.starts_with("highwater") && !is_allowed {
                wrong.push(format!("{name} -> {target}"));
            }
        }
    }
    assert_eq!(seen, allowed.len(), "a crate of CRATE_EDGES is gone");
    assert!(wrong.is_empty(), "edges that the design forbids: {wrong:?}");
}

#[test]
fn programs_are_built_without_code_for_tests() {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--edges", "normal", "--prefix", "none"])
        .args(["--format", "{p} features={f}"])
        .current_dir(root())
        .output()
        .expect("cargo tree runs");
    let tree = String::from_utf8_lossy(&output.stdout);
    assert!(
        tree.contains("highwater-storage"),
        "cargo tree: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    let is_for_tests = |line: &&str| {
        let features = line.split_once(" features=");
        features.is_some_and(|(_, features)| features.contains("testing"))
    };
    let wrong: Vec<_> = tree.lines().filter(is_for_tests).collect();
    assert!(
        wrong.is_empty(),
        "enable `testing` only in dev-dependencies: {wrong:?}"
    );
}
