//! The broker's program, built with the tests so that they always run the present one.
//!
//! Its clock can be set wrong: by as many milliseconds as the file says that `CLOCK_FILE` names.
//! With `ENDS_WITH_PARENT` it is killed when its parent thread ends, however that happens.
//! `OPEN_FILES` is its hard limit on open files.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use highwater_broker::Clock;
use rustix::process::{Resource, Rlimit, Signal, set_parent_process_death_signal, setrlimit};

/// Between two looks at the file.
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(50);

fn main() -> ExitCode {
    if std::env::var_os("ENDS_WITH_PARENT").is_some()
        && let Err(error) = set_parent_process_death_signal(Some(Signal::KILL))
    {
        eprintln!("it may outlive who started it: {error}");
    }
    if let Ok(limit) = std::env::var("OPEN_FILES") {
        let limit = Some(limit.parse().expect("OPEN_FILES is a number"));
        let (current, maximum) = (limit, limit);
        setrlimit(Resource::Nofile, Rlimit { current, maximum }).expect("a limit can be lowered");
    }
    let clock = Clock::default();
    if let Some(path) = std::env::var_os("CLOCK_FILE") {
        let path = PathBuf::from(path);
        // Apply the initial clock error before the broker reads the clock.
        let set = follow(&clock, &path, 0);
        let clock = clock.clone();
        std::thread::spawn(move || {
            let mut set = set;
            loop {
                std::thread::sleep(LOOK_AGAIN_AFTER);
                set = follow(&clock, &path, set);
            }
        });
    }
    highwater_broker::command_line::main_with(std::env::args_os(), clock)
}

/// Sets the clock from the file and returns its error. A missing or half-written file changes
/// nothing.
fn follow(clock: &Clock, path: &Path, set_ms: i64) -> i64 {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let Ok(wanted_ms) = text.trim().parse::<i64>() else {
        return set_ms;
    };
    if wanted_ms != set_ms {
        clock.set_on_ms(wanted_ms - set_ms);
    }
    wanted_ms
}
