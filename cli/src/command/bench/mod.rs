//! `highwater bench`: measures the limits of this machine, and a broker on it.
//!
//! The crate `highwater-bench` measures. This module connects to the broker, listens for Ctrl-C,
//! prints, and cleans up.

mod serve;

use clap::Subcommand;
use highwater_bench::{Answer, DiskOptions, Error, Target, Workload, measure_disk};

use highwater_commands::context::CommandContext;
use highwater_commands::explain::explain;
use highwater_commands::failure::Failure;
use highwater_commands::interrupts::Interrupts;

/// The benchmarks.
#[derive(Debug, Subcommand)]
#[command(mut_subcommands = with_example)]
pub(crate) enum Command {
    /// Measure the limits of this machine: disk syncs, sequential writes and reads, and loopback
    #[command(after_help = "\
Examples:
  highwater bench disk --data-dir /var/lib/highwater")]
    Disk(DiskOptions),
    #[command(flatten)]
    Broker(Box<Workload>),
    /// The broker of an embedded benchmark
    #[command(hide = true)]
    Serve(serve::Options),
}

/// Adds an example to the workloads, whose options `highwater-bench` defines.
fn with_example(command: clap::Command) -> clap::Command {
    let name = command.get_name();
    let options = match name {
        "produce" => "--embedded --record-size 100 --partitions 12 --duration 30s",
        "consume" => "--embedded --fill-size 256MiB --partitions 4 --consumers 2",
        "latency" => "--write-caching --rate 10000 --brokers broker-1:7410",
        "transactions" => "--embedded --per-transaction 1000",
        _ => return command,
    };
    let example = format!("Examples:\n  highwater bench {name} {options}");
    command.after_help(example)
}

/// Runs a benchmark.
pub(crate) async fn run(command: Command, context: &CommandContext) -> Result<(), Failure> {
    match command {
        Command::Disk(options) => {
            let mut interrupts = Interrupts::listen()?;
            let measuring = async { measure_disk(options).await.map_err(failure) };
            let answer = unless_interrupted(&mut interrupts, context, measuring).await?;
            print(answer, context)
        }
        Command::Broker(workload) => measure(&workload, context).await,
        Command::Serve(options) => serve::run(options).await,
    }
}

/// Measures a broker with a topic; then deletes the topic and stops the broker, if this run created
/// them.
async fn measure(workload: &Workload, context: &CommandContext) -> Result<(), Failure> {
    // One listener serves the whole run, so that no signal is missed between two steps.
    let mut interrupts = Interrupts::listen()?;
    let target = unless_interrupted(&mut interrupts, context, target(workload, context)).await?;
    let measured = match workload.topic(&target).await {
        Ok(topic) => {
            let measuring = async {
                print(
                    workload.measure(&target, &topic).await.map_err(failure)?,
                    context,
                )
            };
            let measured = unless_interrupted(&mut interrupts, context, measuring).await;
            let removed = topic.remove(&target).await;
            measured.and_then(|()| removed.map_err(failure))
        }
        Err(error) => Err(failure(error)),
    };
    let stopped = target.stop().await;
    measured.and_then(|()| stopped.map_err(failure))
}

/// The broker that is measured: one that runs already, or one that is started for it.
async fn target(workload: &Workload, context: &CommandContext) -> Result<Target, Failure> {
    if workload.is_embedded() {
        return Target::embedded(workload).await.map_err(failure);
    }
    let client = context.connect("cannot measure").await?;
    Ok(Target::running(workload, client))
}

/// Runs the work, unless Ctrl-C or SIGTERM comes first.
async fn unless_interrupted<T>(
    interrupts: &mut Interrupts,
    context: &CommandContext,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let status = tokio::select! {
        done = work => return done,
        status = interrupts.next() => status,
    };
    context.end_with(status);
    Err(Failure::new(
        "nothing was measured",
        "the benchmark was interrupted",
    ))
}

/// Prints a result. Fails if any record failed.
fn print(answer: Answer, context: &CommandContext) -> Result<(), Failure> {
    context.answer(|| answer.text().to_owned(), || &answer)?;
    answer.check().map_err(failure)
}

fn failure(error: Error) -> Failure {
    match error {
        Error::Broker { what, source } => explain(what, &source),
        Error::Local { what, source } => Failure::new(what, source),
    }
}
