//! Replays the inputs that are checked in.
#![cfg(test)]

use std::panic::{catch_unwind, set_hook, take_hook};
use std::path::Path;

use highwater_fuzz::{TARGETS, corpus, is_refusal};

#[test]
fn no_known_input_breaks_a_promise() {
    // The backtrace of a refusal would count towards the target's memory.
    let report = take_hook();
    set_hook(Box::new(move |panic| {
        if !is_refusal(panic.payload()) {
            report(panic);
        }
    }));
    let mut broken = Vec::new();
    for target in TARGETS {
        for (name, input) in corpus::inputs(target).unwrap() {
            if catch_unwind(|| target.run(&input)).is_err() {
                broken.push(format!("{}: {name}", target.name));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

/// Otherwise a format has changed, and its target no longer gets behind the first check.
#[test]
fn parsers_take_their_seeds() {
    let mut refused = Vec::new();
    for target in TARGETS {
        let seeds = (target.seeds)();
        assert!(!seeds.is_empty(), "{} has no seed", target.name);
        let numbers = (0..seeds.len()).filter(|number| !(target.check)(&seeds[*number]));
        refused.extend(numbers.map(|number| format!("{}: seed-{number}", target.name)));
    }
    assert!(refused.is_empty(), "{refused:#?}");
}

#[test]
fn each_target_has_a_corpus_and_each_finding_a_target() {
    for target in TARGETS {
        let (name, inputs) = (target.name, corpus::packed(target).unwrap());
        assert!(!inputs.is_empty(), "fuzz {name}, then run with --keep");
    }
    let found = Path::new(env!("CARGO_MANIFEST_DIR")).join("found");
    for entry in found.read_dir().unwrap() {
        let name = entry.unwrap().file_name();
        let is_replayed = TARGETS.iter().any(|target| name == target.name);
        assert!(is_replayed, "no target replays {name:?}");
    }
}
