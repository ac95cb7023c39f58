//! Has the linker of a release build merge functions whose machine code is identical.
//!
//! Generic code that is compiled for several types, or in several crates, often has the same
//! instructions. GNU ld lacks the option, so a trial link shows whether the linker in use has it.
//! A backtrace or a profile shows a merged function under one of its names.

use std::env;
use std::io;
use std::path::Path;
use std::process::Command;

const FOLD_IDENTICAL_CODE: &str = "-Wl,--icf=all";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // Without the option the program is only larger, so a failed trial does not fail the build.
    if variable("PROFILE") == "release" && linker_folds().unwrap_or(false) {
        println!("cargo::rustc-link-arg-bins={FOLD_IDENTICAL_CODE}");
    }
}

/// Links an empty program with the option, and with the target, linker and flags of this build.
fn linker_folds() -> io::Result<bool> {
    let folder = variable("OUT_DIR");
    let source = Path::new(&folder).join("trial.rs");
    std::fs::write(&source, "fn main() {}\n")?;

    let mut rustc = Command::new(variable("RUSTC"));
    rustc.arg(&source).args(["--out-dir", &folder]);
    rustc.args(["--target", &variable("TARGET")]);
    if let Ok(linker) = env::var("RUSTC_LINKER") {
        rustc.arg(format!("-Clinker={linker}"));
    }
    let flags = variable("CARGO_ENCODED_RUSTFLAGS");
    rustc.args(flags.split('\x1f').filter(|flag| !flag.is_empty()));
    rustc.arg(format!("-Clink-arg={FOLD_IDENTICAL_CODE}"));
    Ok(rustc.output()?.status.success())
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}
