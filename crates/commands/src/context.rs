//! The context of every command: connection settings, output format and failure reporting.

use std::cell::Cell;
use std::convert::Infallible;
use std::future::Future;
use std::io::{self, IsTerminal, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use highwater_client::{Admin, Client, ClientBuilder, Error, Reason, Topology};
use highwater_controller::is_topic_name;
use highwater_formats::Format;
use highwater_terminal::{Progress, visible};
use serde::Serialize;
use tokio::time::{sleep, timeout};

use crate::embedded::Embedded;
use crate::exit_status::ExitStatus;
use crate::explain::{explain, explain_connect, missing_topic, unknown_topic};
use crate::failure::Failure;
use crate::profile::{Connection, Said};
use crate::{text_file, wrong_port};

/// After this time without a response, the command prints what it is waiting for.
pub const PATIENCE: Duration = Duration::from_secs(2);
/// After this time without a response, a command that inspects the cluster fails, so that
/// monitoring gets a result.
const CONNECTION_PATIENCE: Duration = Duration::from_secs(8);
/// How long to wait for the controller if it is optional: long enough to try a second broker if the
/// first is isolated.
const CONTROLLER_PATIENCE: Duration = Duration::from_secs(4);
const MAX_SECRET_BYTES: u64 = 4096;

/// The surroundings of one command.
#[derive(Debug)]
pub struct CommandContext {
    /// Addresses of brokers, `HOST:PORT`.
    pub brokers: Vec<String>,
    /// Form of the output.
    pub format: Format,
    /// How to talk to them.
    client: ClientBuilder,
    /// The profile that supplied these settings, if any.
    profile: Option<String>,
    /// Whether the brokers are those of the profile.
    is_profile_asked: bool,
    status: Cell<ExitStatus>,
    /// Whether the user was warned that answers may be out of date.
    is_stale: Cell<bool>,
    /// Present if the command runs for another program, and must leave this process alone.
    pub(crate) embedded: Option<Embedded>,
}

impl CommandContext {
    /// A context with no brokers to ask and no failures yet.
    pub fn new(format: Format) -> Self {
        Self {
            brokers: Vec::new(),
            format,
            client: Client::builder(),
            profile: None,
            is_profile_asked: false,
            status: Cell::new(ExitStatus::Success),
            is_stale: Cell::new(false),
            embedded: None,
        }
    }

    /// Lets brokers be reached by `connection`.
    pub fn reach(&mut self, connection: Connection) -> Result<(), Failure> {
        self.client = connection.client()?;
        let (login, tls) = (&connection.login, &connection.tls);
        self.note_open_secrets([&login.password_file, &login.token_file, &tls.tls_key]);
        self.brokers = connection.brokers;
        self.profile = connection.profile;
        self.is_profile_asked = connection.is_profile_asked;
        if let Some(note) = &connection.note {
            self.note(note);
        }
        Ok(())
    }

    /// Names those files with secrets that other users of the machine can read.
    pub(crate) fn note_open_secrets<const N: usize>(&self, files: [&Option<PathBuf>; N]) {
        for path in files.into_iter().flatten() {
            if highwater_auth::file::is_open_to_others(path) {
                let path = path.display();
                self.note(&format!(
                    "{path} holds a secret and is open to all users of this machine: chmod o-rw \
                     {path}"
                ));
            }
        }
    }

    /// Reads a secret from a text file, or from stdin for `-`, without the white space around it.
    pub fn read_secret(&self, path: &Path) -> Result<String, Failure> {
        self.note_open_secrets([&Some(path.to_owned())]);
        let file = text_file::read(path, MAX_SECRET_BYTES)?;
        Ok(file.text.trim().to_owned())
    }

    /// Lets one broker be reached through the socket in its data directory.
    pub fn reach_locally(&mut self, data_dir: &Path, typed: &Said) -> Result<(), Failure> {
        if !typed.brokers.is_empty() || !typed.login.is_empty() {
            let why = "--local replaces --brokers and a login";
            return Err(Failure::misuse("cannot connect", why).remedy("leave out one or the other"));
        }
        let socket = data_dir.join(highwater_auth::LOCAL_SOCKET);
        UnixStream::connect(&socket).map_err(|error| {
            Failure::new(format!("cannot connect to {}", socket.display()), error)
                .remedy("--local needs the data directory of a running broker with auth.methods")
                .remedy("run it as that broker's user, or as root")
        })?;
        self.client = Client::builder().local_socket(data_dir);
        self.brokers = vec!["local-socket:7410".to_owned()];
        Ok(())
    }

    /// Names the cluster for destructive actions, by its brokers and their profile.
    pub fn cluster(&self) -> String {
        let brokers = self.brokers.join(",");
        match &self.profile {
            Some(profile) if self.is_profile_asked => format!("{brokers} (profile \"{profile}\")"),
            _ => brokers,
        }
    }

    /// A client of the cluster, still to be connected.
    pub fn client(&self) -> ClientBuilder {
        self.client.clone()
    }

    /// Waits for an answer from `addresses`, and tells the user if that takes long.
    pub(crate) async fn wait_for<T>(&self, addresses: &str, answer: impl Future<Output = T>) -> T {
        let mut answer = pin!(answer);
        match timeout(PATIENCE, &mut answer).await {
            Ok(answer) => answer,
            Err(_) => {
                self.note(&format!("waiting for {addresses} to respond"));
                answer.await
            }
        }
    }

    /// Tells the user which brokers the command waits for, if it takes long and shows no progress.
    pub async fn note_long_silence(&self) -> Infallible {
        // In steps, because a question to the user blocks this thread, which must not count.
        const STEPS: u32 = 10;
        for _ in 0..STEPS {
            sleep(PATIENCE / STEPS).await;
        }
        if io::stderr().is_terminal() && !Progress::was_any_drawn() {
            self.note(&format!(
                "waiting for the cluster at {}; Ctrl-C stops",
                self.cluster()
            ));
        }
        std::future::pending().await
    }

    /// Says so if the broker takes no records because its disk is full.
    pub async fn note_full_disk(&self, admin: &Admin) {
        if let Ok(Ok(cluster)) = timeout(PATIENCE, admin.cluster()).await
            && let Some(full) = cluster.full_disk()
        {
            self.note(&format!("warning: {}", full.message));
        }
    }

    /// Connects to the cluster, in order to do `what`.
    pub async fn connect(&self, what: &str) -> Result<Client, Failure> {
        self.connect_by(self.client(), what).await
    }

    /// The same with other settings than those of [`client`](Self::client).
    pub async fn connect_by(&self, client: ClientBuilder, what: &str) -> Result<Client, Failure> {
        if let Some(embedded) = &self.embedded {
            return Ok(embedded.client.clone());
        }
        let addresses = self.brokers.join(",");
        let connecting = client.connect(&addresses);
        let connected = self.wait_for(&addresses, connecting).await;
        let wrong_port = match (&connected, self.brokers.last()) {
            (Err(error), Some(address)) => wrong_port::explain(what, address, error).await,
            _ => None,
        };
        connected.map_err(|error| {
            let failure = wrong_port.unwrap_or_else(|| explain_connect(what, &addresses, &error));
            match &self.profile {
                Some(profile) => failure.remedy(format!(
                    "profile \"{profile}\" is in use; for none: --profile ''"
                )),
                None => failure,
            }
        })
    }

    /// The same with a short timeout, for commands that inspect the cluster.
    pub(crate) async fn connect_soon(&self, what: &str) -> Result<Client, Failure> {
        match timeout(CONNECTION_PATIENCE, self.connect(what)).await {
            Ok(connected) => connected,
            Err(_) => {
                let addresses = self.brokers.join(",");
                let seconds = CONNECTION_PATIENCE.as_secs();
                let problem = format!("no response within {seconds} s");
                let why = format!("no broker responds at {addresses} ({problem})");
                Err(Failure::new(what, why)
                    .remedy(crate::explain::MAY_BE_STARTING)
                    .remedy("or name more brokers of the cluster: --brokers HOST:PORT,.."))
            }
        }
    }

    /// The response confirmed by the controller. `None` if it has no leader after a few seconds;
    /// the user is then warned that the output may be stale.
    ///
    /// # Errors
    /// An error that does not depend on the leader.
    pub(crate) async fn newest<T>(
        &self,
        question: impl Future<Output = Result<T, Error>>,
    ) -> Result<Option<T>, Error> {
        let why = match timeout(CONTROLLER_PATIENCE, question).await {
            Ok(Ok(answer)) => return Ok(Some(answer)),
            // A missing topic is a valid answer, even if the topic may exist soon.
            Ok(Err(error))
                if !error.is_retriable() || error.reason() == Reason::UnknownTopicOrPartition =>
            {
                return Err(error);
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no controller confirmed the brokers' metadata in time".to_owned(),
        };
        if !self.is_stale.replace(true) {
            self.note(&format!(
                "this may be out of date: {why}; showing the brokers' own metadata"
            ));
        }
        Ok(None)
    }

    /// Brokers and topics, in order to do `what`. Includes every acknowledged change or, if the
    /// controller has no leader, is one broker's view, with a warning. Inspecting an unhealthy
    /// cluster must not fail.
    pub(crate) async fn overview(&self, admin: &Admin, what: &str) -> Result<Topology, Failure> {
        if let Ok(Some(metadata)) = self.newest(admin.linearizable_topology(&[])).await {
            return Ok(metadata);
        }
        let known = admin.topology(&[]).await;
        known.map_err(|error| explain(what, &error))
    }

    /// Tells the user of a failure on stderr; the exit status will not be 0.
    pub fn report(&self, failure: &Failure) {
        self.end_with(failure.status());
        match &self.embedded {
            Some(embedded) => embedded.outcome().failures.push(failure.clone()),
            None => tell(&format!("{failure}\n")),
        }
    }

    /// Lets the process end with `status`, unless something worse happened or happens.
    pub fn end_with(&self, status: ExitStatus) {
        self.status.set(self.status.get().max(status));
    }

    /// How the process ends.
    pub fn status(&self) -> ExitStatus {
        self.status.get()
    }

    /// Tells the user something that is no failure, on stderr.
    pub fn note(&self, note: &str) {
        match &self.embedded {
            Some(embedded) => embedded.outcome().notes.push(note.to_owned()),
            None => tell(&format!("{note}\n")),
        }
    }

    /// Prints an answer to stdout: `text` for people, `json` for programs.
    pub fn answer<J: Serialize>(
        &self,
        text: impl FnOnce() -> String,
        json: impl FnOnce() -> J,
    ) -> Result<(), Failure> {
        match self.format {
            Format::Text | Format::Csv | Format::Tsv => self.output(text()),
            Format::Json => self.output_json(serde_json::to_string_pretty(&json())),
        }
    }

    fn output_json(&self, json: serde_json::Result<String>) -> Result<(), Failure> {
        let json = json.map_err(|error| Failure::new("cannot print the result as JSON", error))?;
        self.output(json + "\n")
    }

    fn output(&self, output: String) -> Result<(), Failure> {
        let Some(embedded) = &self.embedded else {
            return print(&output);
        };
        embedded.outcome().json = Some(output);
        Ok(())
    }
}

/// Writes to stderr. A failure is ignored, since it cannot be reported.
pub fn tell(text: &str) {
    let text = visible(text.as_bytes());
    let _nobody_reads = io::stderr().lock().write_all(text.as_bytes());
}

/// Writes to stdout. A closed pipe is not a failure: the reader has what it wanted.
pub fn print(output: &str) -> Result<(), Failure> {
    let mut stdout = io::stdout().lock();
    let escaped = stdout.is_terminal().then(|| visible(output.as_bytes()));
    let written = stdout
        .write_all(escaped.as_deref().unwrap_or(output).as_bytes())
        .and_then(|()| stdout.flush());
    match written {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(Failure::new("cannot write to stdout", error))
        }
        _ => Ok(()),
    }
}

/// The failure to do `what` with the topic `name`: suggests similar names if it does not exist.
pub async fn explain_topic(
    admin: &Admin,
    what: impl Into<String>,
    name: &str,
    error: &Error,
) -> Failure {
    match topics_without(admin, name, error).await {
        Some(known) => absent_topic(admin, what, name, &known).await,
        None => explain(what, error),
    }
}

/// The topics that there are, if `error` is about the topic `name` itself, and not about a
/// partition that it lacks.
pub(crate) async fn topics_without(
    admin: &Admin,
    name: &str,
    error: &Error,
) -> Option<Vec<String>> {
    if error.reason() != Reason::UnknownTopicOrPartition {
        return None;
    }
    Some(known_topics(admin).await).filter(|known| !known.iter().any(|it| it == name))
}

/// The failure to do `what`, which needs `permission`, because there is no topic `name` for this
/// user. It suggests similar names.
pub(crate) async fn no_such_topic(
    admin: &Admin,
    what: impl Into<String>,
    name: &str,
    permission: &str,
) -> Failure {
    let metadata = admin.topology(&[name.to_owned()]).await.unwrap_or_default();
    if !metadata.unauthorized_topics.is_empty() {
        return Failure::new(
            what,
            "you have no permission on this topic (TOPIC_AUTHORIZATION_FAILED)",
        )
        .because(Reason::TopicAuthorizationFailed)
        .remedy(format!(
            "check the name, or see why: highwater explain USER {permission} topic {name}"
        ));
    }
    let known = known_topics(admin).await;
    absent_topic(admin, what, name, &known).await
}

/// Like [`unknown_topic`], but a topic that the backup may have is not suggested to be created
/// first: the new topic would hide it from a restore.
async fn absent_topic(
    admin: &Admin,
    what: impl Into<String>,
    name: &str,
    known: &[String],
) -> Failure {
    let known = known.iter().map(String::as_str);
    let status = timeout(PATIENCE, admin.backup_status()).await;
    if !matches!(status, Ok(Ok(status)) if !status.points.is_empty()) {
        return unknown_topic(what, name, known);
    }
    let restore = format!("highwater remote restore --topic {name}");
    let remedy = match timeout(PATIENCE, admin.points_with_topic(None, name)).await {
        Ok(Ok(points)) if points.is_empty() => return unknown_topic(what, name, known),
        Ok(Ok(_)) => format!("it was deleted, and the backup has it: {restore}"),
        Ok(Err(_)) | Err(_) => format!("if it was deleted, the backup may have it: {restore}"),
    };
    let failure = missing_topic(what, name, known, &remedy);
    if !is_topic_name(name) {
        return failure;
    }
    failure.remedy(format!(
        "or create an empty one: highwater topic create {name}"
    ))
}

/// The names of all topics; empty if they cannot be listed, so that the original failure is still
/// reported.
pub(crate) async fn known_topics(admin: &Admin) -> Vec<String> {
    let known = admin.topology(&[]).await.unwrap_or_default().topics;
    known.into_iter().map(|topic| topic.name).collect()
}
