//! Runs seeds of the deterministic simulator: see `highwater_simulator`.

use std::process::ExitCode;

use highwater_simulator::{self as sim, Bug, Counter, Counts, Options, Time};

const USAGE: &str = "\
usage: sim --seed N | --seeds A..B [--plain] [--cached] [--cloned] [--managed] [--administered]
           [--recovered] [--schemas] [--ends] [--tiered] [--backed-up] [--lossy-bucket]
           [--erased] [--queued] [--bug NAME] [--quiescent] [--verbose] [--shrink]
           [--perils N,N...|none]
       sim --large | --costs";

/// What the command line asks for.
struct Wanted {
    first: u64,
    end: u64,
    options: Options,
    shrinks: bool,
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
    let (mut red, mut counts, mut simulated) = (0, Counts::default(), Time::default());
    let seeds = wanted.first..wanted.end;
    sim::run_all(seeds, &wanted.options, |seed, outcome| match outcome {
        Ok(summary) => {
            println!(
                "seed {seed} is clean: trace {:016x}, {} events, {} batches acknowledged, {} s",
                summary.trace_hash,
                summary.events,
                summary.counts[Counter::AckedBatches],
                summary.time
            );
            counts += summary.counts;
            simulated.0 += summary.time.0;
        }
        Err(failure) => {
            red += 1;
            let failure = if wanted.shrinks {
                sim::shrink(failure)
            } else {
                failure
            };
            println!("{failure}");
        }
    });
    let seeds = wanted.end - wanted.first;
    println!("{counts}{seeds} seeds, {red} red; the clean ones simulated {simulated} s");
    if red == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn parse(mut words: impl Iterator<Item = String>) -> Option<Wanted> {
    let (mut range, mut shrinks) = (None, false);
    let mut options = Options::default();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--verbose" => options.prints = true,
            "--shrink" => shrinks = true,
            "--perils" => {
                let text = words.next()?;
                let numbers = text.split(',').filter(|_| text != "none").map(str::parse);
                options.only_perils = Some(numbers.collect::<Result<_, _>>().ok()?);
            }
            "--plain" => options.is_plain = true,
            "--cached" => options.caches = true,
            "--quiescent" => options.quiesces = true,
            "--cloned" => options.clones = true,
            "--managed" => options.managed = true,
            "--administered" => options.administered = true,
            "--recovered" => options.recovered = true,
            "--schemas" => options.schemas = true,
            "--ends" => options.asks_for_ends = true,
            "--tiered" => options.tiers = true,
            "--backed-up" => options.backs_up = true,
            "--lossy-bucket" => (options.backs_up, options.loses_objects) = (true, true),
            "--erased" => options.erases = true,
            "--queued" => options.queued = true,
            "--bug" => {
                let name = words.next()?;
                let named = |bug: &Bug| format!("{bug:?}") == name;
                options.bug = Some(Bug::ALL.iter().copied().find(named)?);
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
        shrinks,
    })
}
