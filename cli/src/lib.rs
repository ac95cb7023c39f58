//! The `highwater` command line.
//!
//! `command` has one file for each command, all of one shape: `Options` that clap fills, `run` that
//! talks to the broker, and how its answer looks as text and as JSON. What they share is in modules
//! that do no input or output of their own, and in `context`, which knows whom to ask and where to
//! answer. The shapes of the JSON outputs are a promise to programs: docs/reference/json.md lists
//! them.

mod arguments;
mod broker_address;
mod broker_watch;
mod bulk;
mod certificates;
mod command;
mod command_line;
mod completer;
mod config_value;
mod confirm;
mod consume_limits;
mod context;
mod early_timestamps;
mod exit_status;
mod explain;
mod failure;
mod group_names;
mod input;
mod interrupts;
mod json_object;
mod key_table;
mod last_records;
mod login_options;
mod offset_spec;
mod output_pipe;
mod ownership;
mod pair;
mod positions;
mod profile;
mod retention_change;
mod selection;
mod text_file;
mod tls_options;
mod topic_names;
mod verdict_table;
mod view;
mod wrong_port;

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches};
use highwater_broker::config::LogLevel;
use tracing_subscriber::EnvFilter;

use arguments::{Arguments, Command};
use command::declared::{apply, diff};
use command::{
    access, app, bench, cluster, completion, consume, dev, group, man, mirror, produce,
    profile as profiles, tls, top, topic, transaction,
};
use context::CommandContext;
use failure::Failure;
use profile::{Given, file};

/// Runs the command that the arguments of the process name.
pub fn main() -> ExitCode {
    completion::answer_the_shell();
    let matches = command_line::read();
    let arguments = Arguments::from_arg_matches(&matches);
    let Arguments { global, command } =
        arguments.unwrap_or_else(|error| error.format(&mut Arguments::command()).exit());
    let given = global.connection(&matches);
    let mut context = CommandContext::new(global.format);
    let result = start_log(&global.log).and_then(|()| {
        command.check_format(global.format)?;
        if let Some(data_dir) = &global.local {
            context.reach_locally(data_dir, &given.typed)?;
        } else if command.needs_brokers() {
            context.reach(given.complete(file::read)?)?;
        }
        let runtime = tokio::runtime::Runtime::new()
            .map_err(|error| Failure::new("cannot start threads", error))?;
        // The command itself runs on this thread, which is not a runtime thread: it may wait for
        // stdin and stdout without holding up the client's connections.
        let result = runtime.block_on(async {
            let is_brief = command.is_brief();
            tokio::select! {
                result = run(command, given, &context) => result,
                never = context.note_long_silence(), if is_brief => match never {},
            }
        });
        runtime.shutdown_background();
        result
    });
    if let Err(failure) = result {
        context.report(&failure);
    }
    context.status().into()
}

async fn run(command: Command, given: Given, context: &CommandContext) -> Result<(), Failure> {
    match command {
        Command::Dev(options) => dev::run(options, context).await,
        Command::Topic(command) => topic::run(command, context).await,
        Command::Diff(options) => diff::run(options, context).await,
        Command::Apply(options) => apply::run(options, context).await,
        Command::Produce(options) => produce::run(options, context).await,
        Command::Consume(options) => consume::run(options, context).await,
        Command::Import(options) => mirror::import(options, context).await,
        Command::Export(options) => mirror::export(options, context).await,
        Command::App(command) => app::run(command, context).await,
        Command::Group(command) => group::run(command, context).await,
        Command::Transaction(command) => transaction::run(command, context).await,
        Command::Cluster(command) => cluster::run(command, context).await,
        Command::Access(command) => access::run(command, context).await,
        Command::Top(options) => top::run(options, context).await,
        Command::Whoami => command::whoami::run(context).await,
        Command::Profile(command) => profiles::run(command, given, context),
        Command::Completion(options) => completion::run(&options),
        Command::Man(options) => man::run(&options),
        Command::Tls(command) => tls::run(command, context),
        Command::Bench(command) => bench::run(command, context).await,
    }
}

/// Logs to stderr what `filter` lets pass.
fn start_log(filter: &str) -> Result<(), Failure> {
    let level = LogLevel::read(filter, "error");
    if let Some(note) = &level.note {
        context::tell(&format!("{note}\n"));
    }
    let filter = EnvFilter::try_new(level.directives).map_err(|error| {
        Failure::misuse(format!("cannot log at \"{filter}\""), error).remedy(
            "use error, warn, info, debug, trace, or a filter such as highwater_client=debug",
        )
    })?;
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .init();
    Ok(())
}
