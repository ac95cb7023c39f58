//! The command of `queue work`: a process for each record, whose exit status is the verdict.

use std::collections::HashSet;
use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use highwater_client::Job;
use highwater_proto::task::spawn_blocking;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::sync::mpsc;

use highwater_commands::context::tell;
use highwater_commands::failure::Failure;

/// The status that rejects a record: `EX_DATAERR` of sysexits.h.
const REJECT_STATUS: i32 = 65;
const KEY_VARIABLE: &str = "HIGHWATER_KEY";
/// The longest key in that variable. Linux starts no process with one of 128 KiB.
const MAX_KEY_BYTES: usize = 32 << 10;

/// See the module.
pub(super) struct Program {
    /// The program, then its arguments.
    words: Vec<OsString>,
    /// A process that runs longer is killed.
    time_limit: Duration,
    /// Each process leads a group of its own, so that Ctrl-C on the terminal does not reach it.
    running: Mutex<HashSet<Pid>>,
    /// Hears that a process could not be started.
    failures: mpsc::Sender<Failure>,
}

impl Program {
    /// `words` must not be empty.
    pub(super) fn new(
        words: Vec<OsString>,
        time_limit: Duration,
        failures: mpsc::Sender<Failure>,
    ) -> Self {
        Self {
            words,
            time_limit,
            running: Mutex::default(),
            failures,
        }
    }

    /// Runs a process for a job, as the handler of a worker.
    pub(super) async fn handle(self: Arc<Self>, job: Job) -> Result<(), String> {
        let child = match self.start(&job) {
            Ok(child) => child,
            Err(error) => {
                // The worker ends with the first of them.
                drop(self.failures.try_send(self.cannot_start(&error)));
                drop(job.give_back());
                return Ok(());
            }
        };
        let (id, input) = (Pid::from_child(&child), job.record.value.clone());
        let mut feeding = spawn_blocking(move || feed(child, input));
        let ended = if let Ok(ended) = tokio::time::timeout(self.time_limit, &mut feeding).await {
            ended.unwrap_or_else(|error| Err(error.into()))
        } else {
            let _has_ended_already = kill_process_group(id, Signal::KILL);
            // The next command must not start while this one still runs.
            drop(feeding.await);
            Err(io::Error::other("killed at its time limit"))
        };
        self.running().remove(&id);
        let (code, how) = match ended {
            Ok(status) if status.success() => return Ok(()),
            Ok(status) => (status.code(), status.to_string()),
            Err(error) => (None, error.to_string()),
        };
        let (record, count) = (&job.record, job.delivery_count);
        let place = format!("{}/{}@{}", record.topic, record.partition, record.offset);
        if code == Some(REJECT_STATUS) {
            tell(&format!("{place}: rejected ({how})\n"));
            drop(job.reject(how));
            return Ok(());
        }
        tell(&format!("{place}: delivery {count} failed ({how})\n"));
        Err(how)
    }

    pub(super) fn is_running(&self) -> bool {
        !self.running().is_empty()
    }

    /// Kills the processes that run, with their children.
    pub(super) fn kill(&self) {
        for id in self.running().iter() {
            let _has_ended_already = kill_process_group(*id, Signal::KILL);
        }
    }

    fn start(&self, job: &Job) -> io::Result<Child> {
        // Locked first, so that a signal misses no process that has begun.
        let mut running = self.running();
        let child = self.command(job).spawn()?;
        running.insert(Pid::from_child(&child));
        Ok(child)
    }

    fn command(&self, job: &Job) -> Command {
        let (record, mut command) = (&job.record, Command::new(&self.words[0]));
        command
            .args(&self.words[1..])
            .env("HIGHWATER_TOPIC", &*record.topic)
            .env("HIGHWATER_PARTITION", record.partition.to_string())
            .env("HIGHWATER_OFFSET", record.offset.to_string())
            .env("HIGHWATER_DELIVERY_COUNT", job.delivery_count.to_string())
            .env_remove(KEY_VARIABLE)
            .stdin(Stdio::piped())
            .process_group(0);
        // A key that no variable can hold must not keep every worker from starting the command.
        let fits = |key: &&[u8]| key.len() <= MAX_KEY_BYTES && !key.contains(&0);
        if let Some(key) = record.key.as_deref().filter(fits) {
            command.env(KEY_VARIABLE, OsStr::from_bytes(key));
        }
        command
    }

    fn cannot_start(&self, error: &io::Error) -> Failure {
        let what = format!("cannot start \"{}\"", self.words[0].to_string_lossy());
        Failure::new(what, format!("{error}; no delivery was used up"))
            .remedy("name a program that can be run; for a line of the shell: -- sh -c 'LINE'")
    }

    fn running(&self) -> MutexGuard<'_, HashSet<Pid>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Writes a process's input, and waits for its end. Blocks.
fn feed(mut child: Child, input: Option<Bytes>) -> io::Result<ExitStatus> {
    if let Some(mut stdin) = child.stdin.take() {
        let _need_not_be_read = stdin.write_all(&input.unwrap_or_default());
    }
    child.wait()
}
