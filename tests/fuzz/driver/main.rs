//! One program for all targets, since each would link the same crates. libFuzzer leaves the
//! arguments that begin with `--` to it:
//!
//! ```text
//! --list                         prints the names of the targets
//! --target=NAME                  fuzzes one
//! --target=NAME --unpack=FOLDER  writes its seeds, corpus and findings there, a file for each
//! --target=NAME --pack=FOLDER    makes its corpus of the files there
//! ```
#![no_main]

use std::path::Path;
use std::process::exit;
use std::sync::LazyLock;

use highwater_fuzz::{TARGETS, Target, corpus, is_refusal};

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = option("--target=").unwrap_or_default();
    let found = TARGETS.iter().find(|target| target.name == name);
    found.unwrap_or_else(|| {
        eprintln!("there is no target {name:?}; use {}", names().join(" "));
        exit(2)
    })
});

fn option(prefix: &str) -> Option<String> {
    std::env::args().find_map(|argument| Some(argument.strip_prefix(prefix)?.to_owned()))
}

fn names() -> Vec<&'static str> {
    TARGETS.iter().map(|target| target.name).collect()
}

fn start() {
    if option("--list").is_some() {
        println!("{}", names().join("\n"));
        exit(0);
    }
    let abort = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if !is_refusal(panic.payload()) {
            abort(panic);
        }
    }));
    let target = *TARGET;
    let (folder, done) = match (option("--unpack="), option("--pack=")) {
        (Some(folder), _) => (folder.clone(), corpus::unpack(target, Path::new(&folder))),
        (_, Some(folder)) => (folder.clone(), corpus::pack(target, Path::new(&folder))),
        (None, None) => return,
    };
    if let Err(error) = done {
        eprintln!("the inputs cannot be copied to or from {folder}: {error}");
        exit(1);
    }
    exit(0);
}

libfuzzer_sys::fuzz_target!(init: start(), |input: &[u8]| TARGET.run(input));
