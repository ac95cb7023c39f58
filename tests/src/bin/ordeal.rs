//! Everything that can happen to three brokers, one fault after the other: see
//! `highwater_tests::ordeal`.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use highwater_tests::ordeal::{self, Options};

const USAGE: &str = "usage: ordeal [--minutes N] [--seed N] [--only PART-OF-A-FAULT'S-NAME]... \
                     [--highwater PROGRAM] [--broker PROGRAM]";

fn main() -> Result<ExitCode> {
    let Some(options) = parse(std::env::args().skip(1))? else {
        eprintln!("{USAGE}");
        return Ok(ExitCode::from(2));
    };
    build(&options)?;
    println!("seed {}, {:?}", options.seed, options.duration);
    Ok(match ordeal::run(&options)? {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    })
}

fn parse(mut words: impl Iterator<Item = String>) -> Result<Option<Options>> {
    const MINUTE: Duration = Duration::from_secs(60);
    let mut options = Options {
        duration: 60 * MINUTE,
        seed: rand::random_range(0..1_000_000),
        highwater: beside("highwater")?,
        broker: beside("broker-under-test")?,
        only: Vec::new(),
    };
    while let Some(word) = words.next() {
        let Some(value) = words.next() else {
            return Ok(None);
        };
        match word.as_str() {
            "--minutes" => options.duration = MINUTE * value.parse().context("--minutes")?,
            "--seed" => options.seed = value.parse().context("--seed")?,
            "--only" => options.only.push(value),
            "--highwater" => options.highwater = value.into(),
            "--broker" => options.broker = value.into(),
            _ => return Ok(None),
        }
    }
    Ok(Some(options))
}

/// A program that was built together with this one.
fn beside(name: &str) -> Result<PathBuf> {
    Ok(std::env::current_exe()?.with_file_name(name))
}

/// `cargo run` builds only this program. In that case, builds the others in the same way.
fn build(options: &Options) -> Result<()> {
    let Some(cargo) = std::env::var_os("CARGO") else {
        return Ok(());
    };
    let here = std::env::current_exe()?;
    let is_here = |program: &Path| program.parent() == here.parent();
    let programs = [&options.highwater, &options.broker];
    let names = programs.into_iter().filter(|program| is_here(program));
    let names: Vec<_> = names.filter_map(|program| program.file_name()).collect();
    if names.is_empty() {
        return Ok(());
    }
    let mut build = Command::new(cargo);
    build.args(["build", "--workspace"]);
    if here
        .parent()
        .is_some_and(|folder| folder.ends_with("release"))
    {
        build.arg("--release");
    }
    for name in names {
        build.arg("--bin").arg(name);
    }
    ensure!(build.status()?.success(), "{build:?} failed");
    Ok(())
}
