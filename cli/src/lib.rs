//! The `highwater` command line.
//!
//! Here are the arguments, the commands that run a broker, and those that work on each record. The
//! others are in `highwater-commands`.

mod arguments;
mod broker_watch;
mod command;
mod command_line;
mod consume_limits;
mod early_timestamps;
mod group_backlog;
mod input;
mod key_table;
mod last_value;
mod queue_backlog;

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches};
use highwater_commands::context::{self, CommandContext};
use highwater_commands::failure::Failure;
use highwater_commands::profile::{Given, file};
use highwater_config::LogLevel;
use tracing_subscriber::EnvFilter;

use arguments::{Arguments, Command};
use command::{bench, completion, consume, copy, dev, man, produce, queue};

/// The commands and options of the program, from which their reference is generated.
pub fn definition() -> clap::Command {
    Arguments::command()
}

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
        Command::Produce(options) => produce::run(options, context).await,
        Command::Consume(options) => consume::run(options, context).await,
        Command::Copy(options) => copy::run(options, context).await,
        Command::Queue(command) => queue::run(command, context).await,
        Command::Administer(command) => command.run(given, context).await,
        Command::Completion(options) => completion::run(&options),
        Command::Man(options) => man::run(&options),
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
        .with_ansi(std::io::IsTerminal::is_terminal(&std::io::stderr()))
        .with_writer(std::io::stderr)
        .init();
    Ok(())
}
