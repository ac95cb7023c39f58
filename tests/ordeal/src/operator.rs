//! The operator: runs `highwater` as the manual says, and logs commands and their output.

use std::fmt;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::security::Login;

/// A command without an end by then hangs.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);
/// The wait before the operator retries a command that cannot succeed yet.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// See the module.
#[derive(Debug)]
pub(super) struct Operator {
    program: PathBuf,
    brokers: String,
    admin: Login,
    slowest_health: Mutex<Duration>,
    typed: File,
    began: Instant,
}

/// What a command said.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) is_success: bool,
    pub(super) stdout: String,
    pub(super) stderr: String,
}

/// What `cluster health` says.
#[derive(Debug)]
pub(super) struct Health {
    /// `ok`, `warning`, `critical`, or nothing where no broker answers.
    pub(super) state: String,
    pub(super) findings: Vec<Finding>,
}

/// A finding of `cluster health`.
#[derive(Clone)]
pub(super) struct Finding {
    pub(super) broker: Option<u32>,
    pub(super) reason: String,
    pub(super) message: String,
}

/// As people are shown it.
impl fmt::Debug for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.broker {
            Some(broker) => write!(f, "{} at broker {broker}: {}", self.reason, self.message),
            None => write!(f, "{}: {}", self.reason, self.message),
        }
    }
}

impl Operator {
    /// Asks these brokers, and writes down what is typed in `folder`.
    pub(super) fn new(program: &Path, brokers: &str, admin: &Login, folder: &Path) -> Result<Self> {
        Ok(Self {
            program: program.to_owned(),
            brokers: brokers.to_owned(),
            admin: admin.clone(),
            slowest_health: Mutex::default(),
            typed: File::create(folder.join("commands.log"))?,
            began: Instant::now(),
        })
    }

    /// Runs `highwater` to its end.
    pub(super) fn run(&self, arguments: &[&str]) -> Result<Answer> {
        let began = Instant::now();
        let child = Command::new(&self.program)
            .args(arguments)
            .env("HIGHWATER_BROKERS", &self.brokers)
            .env("HIGHWATER_TLS_CA", &self.admin.ca)
            .env("HIGHWATER_USER", &self.admin.user)
            .env("HIGHWATER_PASSWORD", &self.admin.password)
            .env("HIGHWATER_PROFILE", "")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .with_context(|| format!("cannot run {}", self.program.display()))?;
        let process = Pid::from_child(&child);
        let (sender, ended) = channel();
        std::thread::spawn(move || sender.send(child.wait_with_output()));
        let Ok(output) = ended.recv_timeout(COMMAND_TIMEOUT) else {
            kill_process(process, Signal::KILL)?;
            bail!("highwater {} hangs", arguments.join(" "));
        };
        let output = output?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let answer = Answer {
            is_success: output.status.success(),
            stdout: text(&output.stdout),
            stderr: text(&output.stderr),
        };
        writeln!(
            &self.typed,
            "[{:.1} s] highwater {} ({}, {:.2} s)\n{}{}",
            self.began.elapsed().as_secs_f64(),
            arguments.join(" "),
            output.status,
            began.elapsed().as_secs_f64(),
            answer.stdout.chars().take(20_000).collect::<String>(),
            answer.stderr,
        )?;
        Ok(answer)
    }

    /// Runs a command that must succeed, and reads the JSON that it prints.
    pub(super) fn ask(&self, arguments: &[&str]) -> Result<Value> {
        let answer = self.run(&[arguments, &["--format", "json"]].concat())?;
        let told = answer.stderr;
        ensure!(
            answer.is_success,
            "highwater {}: {told}",
            arguments.join(" ")
        );
        Ok(serde_json::from_str(&answer.stdout)?)
    }

    /// The same, again and again while it fails.
    pub(super) fn insist(&self, arguments: &[&str], patience: Duration) -> Result<Value> {
        let deadline = Instant::now() + patience;
        loop {
            match self.ask(arguments) {
                Err(error) if Instant::now() > deadline => return Err(error),
                Err(_) => std::thread::sleep(TRY_AGAIN_AFTER),
                answered => return answered,
            }
        }
    }

    /// The longest time that `cluster health` took.
    pub(super) fn slowest_health(&self) -> Duration {
        *self.slowest_health.lock().expect("nobody panics with it")
    }

    /// Asks how the cluster fares.
    pub(super) fn health(&self) -> Result<Health> {
        let began = Instant::now();
        let answer = self.run(&["cluster", "health", "--format", "json"])?;
        let mut slowest = self.slowest_health.lock().expect("nobody panics with it");
        *slowest = began.elapsed().max(*slowest);
        let said: Value = serde_json::from_str(&answer.stdout).unwrap_or_default();
        let state = said["health"].as_str().unwrap_or_default().to_owned();
        ensure!(
            answer.is_success == matches!(&*state, "ok" | "warning"),
            "the exit status of `cluster health` does not fit {state:?}"
        );
        let findings = said["findings"].as_array().into_iter().flatten();
        let findings = findings.map(|finding| Finding {
            broker: finding["broker"]
                .as_u64()
                .and_then(|id| u32::try_from(id).ok()),
            reason: finding["reason"].as_str().unwrap_or_default().to_owned(),
            message: finding["message"].as_str().unwrap_or_default().to_owned(),
        });
        Ok(Health {
            state,
            findings: findings.collect(),
        })
    }
}
