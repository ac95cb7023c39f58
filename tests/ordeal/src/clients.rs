//! The processes of the clients: starts them, gives the writers their rounds, and tells the checker
//! what they print.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use highwater_tests::checker::Rule;
use highwater_tests::checker::incremental::{Checker, End, Outcome, Round, TABLE};
use rustix::process::{Pid, Signal, kill_process};

use super::lines::{Order, Said};

/// A writer gets a round this often, unless it is behind.
pub(super) const ROUND_INTERVAL: Duration = Duration::from_millis(250);
/// The rounds that an idempotent writer may have on their way. Others have one.
const MAX_OPEN_ROUNDS: u64 = 16;
const START_AGAIN_AFTER: Duration = Duration::from_millis(500);

/// What a client does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Sends each batch once, by the bare protocol.
    Plain,
    Idempotent,
    Transactional,
    /// Runs all members of a group.
    Group,
    /// Writes jobs to a topic of its own, and runs all workers of their queue.
    Queue,
    /// Runs a copy of the streams app.
    App,
}

impl Role {
    pub(super) const ALL: [Self; 6] = [
        Self::Plain,
        Self::Idempotent,
        Self::Transactional,
        Self::Group,
        Self::Queue,
        Self::App,
    ];

    pub(super) fn word(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    pub(super) fn writes(self) -> bool {
        !matches!(self, Self::Group | Self::Queue | Self::App)
    }
}

/// Whose client it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Library {
    Rust,
    Java,
    Librdkafka,
}

/// A client. Its number is its place in the list, and a writer's records carry it.
#[derive(Clone, Debug)]
pub(super) struct Program {
    pub(super) number: u32,
    pub(super) library: Library,
    pub(super) role: Role,
}

impl Program {
    pub(super) fn name(&self) -> String {
        format!("{:?}-{}", self.library, self.role.word()).to_lowercase()
    }
}

/// What the threads of the clients share.
#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) checker: Checker,
    /// The longest time that a writer had nothing stored.
    pub(super) longest_pause: Duration,
    /// How often something failed, by client and reason.
    pub(super) failures: BTreeMap<String, u64>,
    /// The offset of the app's next result.
    pub(super) sums_read: u64,
    processes: BTreeMap<u32, Process>,
    is_stopped: bool,
}

#[derive(Debug)]
struct Process {
    id: Pid,
    stdin: ChildStdin,
    is_ready: bool,
    is_killed: bool,
    stored_at: Option<Instant>,
    last_words: String,
}

/// See the module. Dropping it ends the processes.
#[derive(Debug)]
pub(super) struct Clients {
    pub(super) programs: Vec<Program>,
    state: Arc<Mutex<State>>,
    threads: Vec<JoinHandle<()>>,
}

impl Clients {
    /// Starts each command, and again whenever it ends. Their stderr goes to files in `folder`.
    pub(super) fn start(commands: Vec<(Program, Command)>, size: u64, folder: &Path) -> Self {
        let state = Arc::<Mutex<State>>::default();
        let programs = Vec::from_iter(commands.iter().map(|(program, _)| program.clone()));
        let mut threads = Vec::new();
        for (program, mut command) in commands {
            let state = Arc::clone(&state);
            let log = folder.join(format!("{}-{}.log", program.number, program.name()));
            threads.push(std::thread::spawn(move || {
                while !lock(&state).is_stopped {
                    if let Err(error) = run(&program, &mut command, &log, &state) {
                        let what = format!("{}: {error:#}", program.name());
                        return lock(&state)
                            .checker
                            .report(Rule::ClientRecovers.broken(what));
                    }
                    std::thread::sleep(START_AGAIN_AFTER);
                }
            }));
        }
        let (writers, shared) = (programs.clone(), Arc::clone(&state));
        threads.push(std::thread::spawn(move || {
            while !lock(&shared).is_stopped {
                (writers.iter()).for_each(|writer| lock(&shared).order(writer, size));
                std::thread::sleep(ROUND_INTERVAL);
            }
        }));
        Self {
            programs,
            state,
            threads,
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Whether each copy of the app has started. A start needs the brokers, and is not repeated.
    pub(super) fn have_apps_started(&self) -> bool {
        let state = self.state();
        let mut apps = self.programs.iter().filter(|it| it.role == Role::App);
        apps.all(|app| {
            let process = state.processes.get(&app.number);
            process.is_some_and(|it| it.is_ready && !it.is_killed)
        })
    }

    /// Ends a client as a crash does. It is started again.
    pub(super) fn kill(&self, number: u32) {
        if let Some(process) = self.state().processes.get_mut(&number) {
            process.kill();
        }
    }

    /// Ends all clients for good.
    pub(super) fn stop(&mut self) {
        let mut state = self.state();
        state.is_stopped = true;
        state.processes.values_mut().for_each(Process::kill);
        drop(state);
        self.threads.drain(..).for_each(|it| drop(it.join()));
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.stop();
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().expect("nobody panics with it")
}

/// Runs a client's process to its end.
fn run(program: &Program, command: &mut Command, log: &Path, state: &Mutex<State>) -> Result<()> {
    let log = OpenOptions::new().create(true).append(true).open(log)?;
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let spawned = command.stderr(log).spawn();
    let mut child = spawned.with_context(|| format!("cannot run {:?}", command.get_program()))?;
    lock(state).started(program, &mut child);
    let mut output = BufReader::new(child.stdout.take().expect("it is piped"));
    let mut line = String::new();
    // A kill can cut the last line short.
    while output.read_line(&mut line).is_ok() && line.pop() == Some('\n') {
        lock(state).hear(program, &line);
        line.clear();
    }
    lock(state).ended(program);
    child.wait()?;
    Ok(())
}

impl State {
    fn started(&mut self, program: &Program, child: &mut Child) {
        let mut process = Process {
            id: Pid::from_child(child),
            stdin: child.stdin.take().expect("it is piped"),
            is_ready: false,
            is_killed: false,
            stored_at: None,
            last_words: String::new(),
        };
        if self.is_stopped {
            process.kill();
        }
        self.processes.insert(program.number, process);
    }

    /// Gives a writer its next round, if it has room for one.
    fn order(&mut self, writer: &Program, size: u64) {
        let open = self.checker.open_rounds(writer.number);
        let has_room = match writer.role {
            Role::Idempotent => open.end - open.start < MAX_OPEN_ROUNDS,
            role => role.writes() && open.is_empty(),
        };
        let process = self.processes.get_mut(&writer.number);
        if let Some(process) = process.filter(|process| process.is_ready && has_room) {
            let is_transaction = writer.role == Role::Transactional;
            let round = self.checker.begin(writer.number, size, is_transaction);
            let line = format!("{}\n", Order { round, size });
            // If the process has ended, its rounds are abandoned.
            let _ = process.stdin.write_all(line.as_bytes());
        }
    }

    fn hear(&mut self, program: &Program, line: &str) {
        let (checker, name, writer) = (&mut self.checker, program.name(), program.number);
        let process = self.processes.get_mut(&writer).expect("it has started");
        let said = match Said::parse(line) {
            Ok(said) => said,
            Err(error) => {
                return checker
                    .report(Rule::OnlyWhatWasSent.broken(format!("{name}: {line}: {error}")));
            }
        };
        if let Said::Answer(_, 0..TABLE, Outcome::Acked(_), _) | Said::End(_, End::Committed) = said
            && let Some(before) = process.stored_at.replace(Instant::now())
        {
            self.longest_pause = self.longest_pause.max(before.elapsed());
        }
        match said {
            Said::Ready => process.is_ready = true,
            Said::Answer(number, slot, outcome, failure) => {
                checker.answer(Round { writer, number }, slot, outcome);
                if let Some(reason) = failure {
                    *self.failures.entry(format!("{name} {reason}")).or_default() += 1;
                }
            }
            Said::End(number, end) => checker.end(Round { writer, number }, end),
            Said::Assigned(number, partition) => checker.assigned(&name, number, partition),
            Said::Read(number, run) => checker.read(&name, number, run),
            Said::Stored(partition, offset) => checker.committed(&name, partition, offset),
            Said::Handled(step, job) => checker.handled(step, job),
            Said::Ended(reason) => reason.clone_into(&mut process.last_words),
        }
    }

    /// A writer may give up, as when it is fenced. Others may only after a recovery.
    fn ended(&mut self, program: &Program) {
        let mut process = self.processes.remove(&program.number).expect("it started");
        self.checker.abandon(program.number);
        if process.is_killed {
            return;
        }
        process.kill();
        let what = format!("{} ended: {}", program.name(), process.last_words);
        if program.role.writes() || self.checker.is_recovered() {
            *self.failures.entry(what).or_default() += 1;
        } else {
            self.checker.report(Rule::ClientRecovers.broken(what));
        }
    }
}

impl Process {
    fn kill(&mut self) {
        self.is_killed = true;
        // Its number is its own until it is waited for, and it is no longer listed by then.
        let _ = kill_process(self.id, Signal::KILL);
    }
}
