//! Runs seeds of the deterministic simulator: see `highwater_simulator`.

use std::process::ExitCode;

use highwater_simulator::{self as sim, Bug, Options};

const USAGE: &str = "\
usage: sim --seed N | --seeds A..B [--verbose] [--cached] [--cloned] [--managed] [--bug NAME]
       sim --large | --costs";

/// What the command line asks for.
struct Wanted {
    first: u64,
    end: u64,
    options: Options,
}

/// The partitions of the clusters that are compared, which have 100 brokers.
const SIZES: [usize; 2] = [10_000, 100_000];

fn large() -> ExitCode {
    for partitions in SIZES {
        match sim::run_large(100, partitions) {
            Ok(scaled) => println!("{partitions} partitions: {scaled:#?}"),
            Err(failure) => {
                println!("{failure}");
                return ExitCode::FAILURE;
            }
        }
    }
    ExitCode::SUCCESS
}

fn costs() -> ExitCode {
    let all = match sim::compare_costs(100, &SIZES) {
        Ok(all) => all,
        Err(violation) => {
            println!("{violation:?}");
            return ExitCode::FAILURE;
        }
    };
    for (partitions, costs) in SIZES.iter().zip(all) {
        for (change, (controller, broker)) in costs {
            println!("{partitions} partitions, {change}: {controller:.1?}, a broker {broker:.1?}");
        }
    }
    ExitCode::SUCCESS
}

fn main() -> ExitCode {
    match &Vec::from_iter(std::env::args().skip(1))[..] {
        [only] if only == "--large" => return large(),
        [only] if only == "--costs" => return costs(),
        _ => {}
    }
    let Some(wanted) = parse(std::env::args().skip(1)) else {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    };
    let mut red = 0;
    for seed in wanted.first..wanted.end {
        match sim::run(seed, wanted.options) {
            Ok(summary) => println!(
                "seed {seed} is clean: trace {:016x}, {} events, {} batches acknowledged, {} too \
                 old, {} records compacted, {} segments repaired ({} while filling), {} clones \
                 ({} refused), {} moves of the balancer, {} leaders, {} s",
                summary.trace_hash,
                summary.events,
                summary.acked_batches,
                summary.aged_batches,
                summary.compacted_records,
                summary.repaired_segments + summary.refilled_segments,
                summary.repaired_while_filling,
                summary.clones,
                summary.refused_clones,
                summary.managed.balanced,
                summary.leaders,
                summary.time
            ),
            Err(failure) => {
                red += 1;
                println!("{failure}");
            }
        }
    }
    println!("{} seeds, {red} red", wanted.end - wanted.first);
    if red == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn parse(mut words: impl Iterator<Item = String>) -> Option<Wanted> {
    let mut range = None;
    let mut options = Options::default();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--verbose" => options.prints = true,
            "--cached" => options.caches = true,
            "--cloned" => options.clones = true,
            "--managed" => options.managed = true,
            "--bug" => {
                let name = words.next()?;
                let named = |bug: &Bug| format!("{bug:?}") == name;
                options.bug = Some(Bug::ALL.into_iter().find(named)?);
            }
            "--seed" => {
                let seed = words.next()?.parse().ok()?;
                range = Some((seed, seed + 1));
            }
            "--seeds" => {
                let text = words.next()?;
                let (first, end) = text.split_once("..")?;
                range = Some((first.parse().ok()?, end.parse().ok()?));
            }
            _ => return None,
        }
    }
    let (first, end) = range?;
    (first < end).then_some(Wanted {
        first,
        end,
        options,
    })
}
