//! `highwater queue work`: a worker that needs no program of its own.

use std::ffi::OsString;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, value_parser};
use highwater_client::{Client, Job};
use highwater_terminal::{Time, counted};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::program::Program;
use crate::broker_watch;
use crate::queue_backlog::QueueBacklog;
use highwater_commands::context::CommandContext;
use highwater_commands::explain::explain;
use highwater_commands::failure::Failure;
use highwater_commands::interrupts::Interrupts;
use highwater_commands::{group_names, topic_names};

/// How long the records of killed commands may take to be released.
const RELEASE_TIME: Duration = Duration::from_secs(3);

/// Options of `highwater queue work`.
#[derive(Debug, Args)]
#[command(after_help = "\
The command receives the record's value on stdin, and the variables HIGHWATER_TOPIC, \
HIGHWATER_PARTITION, HIGHWATER_OFFSET, HIGHWATER_KEY and HIGHWATER_DELIVERY_COUNT. Exit status 0 \
accepts the record, 65 rejects it, and any other status releases it for a retry.

Examples:
  # Send each record of the topic emails, as a worker of the group mail
  highwater queue work mail emails -- sendmail -t
  # Run eight jobs at a time, and exit when the queue is empty
  highwater queue work thumbs images -j 8 -e -- sh -c 'convert - \"$HIGHWATER_OFFSET.png\"'")]
pub(crate) struct Options {
    /// Id of the share group
    #[arg(value_name = "GROUP", add = group_names::completer())]
    group: String,

    /// Topics to read records from
    #[arg(value_name = "TOPIC", required = true, add = topic_names::completer())]
    topics: Vec<String>,

    /// The program and its arguments, which are run without a shell
    #[arg(value_name = "COMMAND", required = true, last = true)]
    command: Vec<OsString>,

    /// Run up to this many commands at a time
    #[arg(short, long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = value_parser!(u16).range(1..=256))]
    jobs: u16,

    /// Exit when the group has finished all records, including retries. The exit status is 1 if the
    /// group gave up on a record in the meantime
    #[arg(short, long)]
    exit: bool,

    /// If a command runs longer than this, deliver its record to another worker
    #[arg(long, value_name = "TIME", default_value = "15m")]
    max_processing: Time,

    /// Kill a command that runs longer than this, and release its record [default: the value of
    /// --max-processing]
    #[arg(long, value_name = "TIME")]
    timeout: Option<Time>,

    /// Client id, which appears in `group describe` and `cluster clients` and selects quotas
    #[arg(long, value_name = "NAME")]
    client_id: Option<String>,
}

/// Runs a command for each record, until a signal comes or the queues are empty.
pub(super) async fn run(options: Options, context: &CommandContext) -> Result<(), Failure> {
    let what = format!("cannot work for group \"{}\"", options.group);
    let named = (options.client_id.iter()).fold(context.client(), |it, id| it.client_id(id));
    let client = context.connect_by(named, &what).await?;
    tokio::select! {
        biased;
        never = broker_watch::relay_problems(context, &client) => match never {},
        ended = work(&options, &what, &client, context) => ended,
    }
}

async fn work(
    options: &Options,
    what: &str,
    client: &Client,
    context: &CommandContext,
) -> Result<(), Failure> {
    let mut backlog =
        QueueBacklog::all(client.admin(), &options.group, &options.topics, what).await?;
    if options.exit {
        backlog.begin().await;
    }
    let (report, mut failures) = mpsc::channel(1);
    let time_limit = options
        .timeout
        .as_ref()
        .unwrap_or(&options.max_processing)
        .0;
    let program = Arc::new(Program::new(options.command.clone(), time_limit, report));
    let handler = {
        let program = Arc::clone(&program);
        move |job: Job| Arc::clone(&program).handle(job)
    };
    let worker = client
        .queue(&options.group)
        .topics(&options.topics)
        .client_id(options.client_id.as_deref().unwrap_or("highwater"))
        .max_processing(options.max_processing.0)
        .run(options.jobs.into(), handler);
    let mut interrupts = Interrupts::listen()?;
    let (stop, stopped) = oneshot::channel::<()>();
    let mut working = pin!(worker.until(stopped));
    let ended = tokio::select! {
        worked = &mut working => return worked.map_err(|error| explain(what, &error)),
        Some(failure) = failures.recv() => Err(failure),
        emptied = finish(&mut backlog, &options.group, what, context), if options.exit => emptied,
        status = interrupts.next() => {
            context.end_with(status);
            if program.is_running() {
                context.note("waiting for the commands that run; a second signal kills them");
            }
            Ok(())
        }
    };
    drop(stop);
    let worked = tokio::select! {
        worked = &mut working => worked,
        status = interrupts.next() => {
            context.end_with(status);
            program.kill();
            timeout(RELEASE_TIME, &mut working).await.unwrap_or(Ok(()))
        }
    };
    ended.and(worked.map_err(|error| explain(what, &error)))
}

/// Waits until the group has no record left, and fails if it has given up any.
async fn finish(
    backlog: &mut QueueBacklog,
    group: &str,
    what: &str,
    context: &CommandContext,
) -> Result<(), Failure> {
    let finished = backlog.finished(context).await;
    finished.map_err(|error| explain(what, &error))?;
    if backlog.given_up() == 0 {
        return Ok(());
    }
    let what = format!("group \"{group}\" has not finished all jobs");
    let why = format!("it gave up {}", counted(backlog.given_up(), "job"));
    Err(Failure::new(what, why)
        .remedy(format!(
            "list its dead letters: highwater queue dead {group}"
        ))
        .remedy(format!(
            "run them again: highwater queue dead {group} --replay"
        )))
}
