//! Starts an instance of an app, and begins a new session after each fault.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use highwater_client::{Client, Error as ClientError, Reason};
use tokio::task::JoinHandle;

use super::deployment::Deployment;
use super::http::Server;
use super::misplaced::{self, Finding};
use super::session::{self, End};
use super::stores::Stores;
use super::{Instance, Settings, Status, Summary, deploying, joined, lease};
use crate::error::{Error, Result};
use crate::topology::{Graph, Plan};

const RETRY_DELAY: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Until {
    Stopped,
    /// The records that exist at the start are processed.
    CaughtUp,
    /// The same, and then all windows are closed.
    EndOfInput,
}

/// An instance of an app that runs in the background. Dropping it stops the instance without
/// waiting.
#[must_use = "the app stops when this is dropped"]
pub struct Running {
    instance: Arc<Instance>,
    task: Option<JoinHandle<Result<()>>>,
    http_address: Option<SocketAddr>,
}

impl Running {
    /// What this instance has done and is doing.
    pub fn status(&self) -> Status {
        self.instance.status()
    }

    /// Where it serves the pages of [`App::http`](crate::App::http), for a port of 0.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http_address
    }

    /// Waits until the instance has ended, which it does by itself only with an error. The error is
    /// returned once. Dropping the future changes nothing.
    pub async fn wait(&mut self) -> Result<(), Error> {
        let Some(task) = &mut self.task else {
            return Ok(());
        };
        let result = task.await;
        self.task = None;
        joined(result)
    }

    /// Commits and leaves the group, so that other instances take over at once. If the brokers or a
    /// function do not answer within the session timeout, the next owners repeat the work since the
    /// last commit.
    pub async fn stop(mut self) -> Result<Summary, Error> {
        self.instance.stop.cancel();
        self.wait().await?;
        Ok(self.status().summary)
    }

    /// Runs until Ctrl-C or SIGTERM, and then stops.
    pub async fn until_signal(mut self) -> Result<Summary, Error> {
        tokio::select! {
            ended = self.wait() => ended?,
            Ok(()) = tokio::signal::ctrl_c() => {}
            Some(()) = terminated() => {}
        }
        self.stop().await
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.instance.stop.cancel();
    }
}

#[cfg(unix)]
async fn terminated() -> Option<()> {
    use tokio::signal::unix::{SignalKind, signal};
    signal(SignalKind::terminate()).ok()?.recv().await
}

#[cfg(not(unix))]
async fn terminated() -> Option<()> {
    None
}

pub(crate) fn start(
    client: &Client,
    graph: Graph,
    settings: Settings,
    until: Until,
) -> BoxFuture<'_, Result<Running>> {
    // Boxed, so that the runtime is compiled in this crate instead of in each app.
    Box::pin(async move {
        settings.validate()?;
        Plan::check(&settings.name, &graph)?;
        let instance = Instance::new(client, settings, graph, until);
        let server = match &instance.settings.http {
            Some(address) => Some(Server::start(&instance, address).await?),
            None => None,
        };
        let stores = Stores::open(&instance).await?;
        let deployment = match deploying::deploy_without_waiting(&instance, &stores).await {
            // The client had the id of a topic that has been created anew, and has dropped it.
            Err(Error::Client(error)) if error.reason() == Reason::UnknownTopicId => {
                deploying::deploy_without_waiting(&instance, &stores).await
            }
            deployed => deployed,
        };
        let sessions = run_sessions(Arc::clone(&instance), deployment?, stores.clone());
        Ok(Running {
            instance: Arc::clone(&instance),
            http_address: server.as_ref().map(|server| server.address),
            task: Some(tokio::spawn(async move {
                let _server = server;
                let ended = sessions.await;
                lease::withdraw(&instance).await;
                stores.leave();
                ended
            })),
        })
    })
}

/// `first` is `None` if the instance has to wait for other instances or to backfill.
async fn run_sessions(
    instance: Arc<Instance>,
    first: Option<Deployment>,
    stores: Stores,
) -> Result<()> {
    let mut deployment = match first {
        Some(deployment) => Arc::new(deployment),
        None => {
            let deploying = redeploy(&instance, &stores, None, true);
            match instance.stop.run_until_cancelled(deploying).await {
                Some(deployed) => deployed?,
                None => return Ok(()),
            }
        }
    };
    let mut has_rebuilt = false;
    loop {
        let ended = session::run(&instance, &deployment, &stores).await;
        instance.board().forget_tasks();
        let is_outdated = matches!(
            ended,
            Ok(End::Outdated | End::Takeover) | Err(Error::Misplaced { .. })
        );
        match ended {
            Ok(End::Stopped) => {
                if let Err(error) = stores.finish_sweeps(&instance.stop).await {
                    instance.warn("store", error);
                }
                return Ok(());
            }
            Ok(End::TopicsChanged | End::Outdated | End::Takeover) => {}
            Ok(End::Removed) => warn_of_removal(&instance),
            Err(Error::Client(error)) if is_removal(&error) => warn_of_removal(&instance),
            Err(error @ Error::Store { is_damaged, .. }) if is_damaged && !has_rebuilt => {
                instance.warn(
                    "store",
                    format_args!("{error}. It is rebuilt from the changelog"),
                );
                stores.discard(&instance.stop).await?;
                has_rebuilt = true;
            }
            Err(Error::Client(error)) if is_stale_checkpoint(&error, &deployment.plan) => {
                stores.discard(&instance.stop).await?;
            }
            Err(Error::Misplaced {
                topic,
                partition,
                offset,
            }) => {
                let finding = Finding { partition, offset };
                misplaced::note(&instance, &deployment.stored, &topic, finding)?;
            }
            Err(error) => tolerate(&instance, error)?,
        }
        let next = redeploy(&instance, &stores, Some(&deployment), is_outdated);
        match instance.stop.run_until_cancelled(next).await {
            Some(next) => deployment = next?,
            None => return Ok(()),
        }
    }
}

fn is_removal(error: &ClientError) -> bool {
    matches!(error, ClientError::Fenced(_))
        || [
            Reason::UnknownMemberId,
            Reason::FencedMemberEpoch,
            Reason::InvalidProducerEpoch,
        ]
        .contains(&error.reason())
}

fn warn_of_removal(instance: &Instance) {
    let timeout = instance.settings.session_timeout.as_secs_f64();
    instance.warn(
        "removed",
        format_args!(
            "this instance was removed from the group, which happens after {timeout} s of \
             silence. It drops what it has not committed and joins again"
        ),
    );
}

/// Whether a checkpoint's offset is not in its changelog.
fn is_stale_checkpoint(error: &ClientError, plan: &Plan) -> bool {
    error.reason() == Reason::OffsetOutOfRange
        && matches!(error, ClientError::Partition { topic, .. } if plan.reader_of(topic).is_none())
}

/// Waits for the brokers, and plans again if a topic has changed.
async fn redeploy(
    instance: &Arc<Instance>,
    stores: &Stores,
    last: Option<&Arc<Deployment>>,
    is_outdated: bool,
) -> Result<Arc<Deployment>> {
    loop {
        tokio::time::sleep(RETRY_DELAY).await;
        let next = async {
            if let Some(last) = last
                && !is_outdated
                && last.is_current(instance).await?
            {
                return Ok(Arc::clone(last));
            }
            let next = deploying::deploy(instance, stores, last.map(|last| &last.stored)).await;
            next.map(Arc::new)
        };
        match next.await {
            Ok(next) => return Ok(next),
            Err(error) => tolerate(instance, error)?,
        }
    }
}

/// Warns of an error that a new session may overcome or explain, and returns any other.
fn tolerate(instance: &Instance, error: Error) -> Result<()> {
    let Error::Client(cause) = &error else {
        return Err(error);
    };
    let is_explained_later = matches!(
        cause.reason(),
        Reason::OffsetOutOfRange | Reason::UnknownTopicOrPartition | Reason::UnknownTopicId
    );
    if !cause.is_retriable() && !is_explained_later {
        return Err(error);
    }
    instance.warn(
        "brokers",
        format_args!("{error}. The app tries again from its last commit"),
    );
    Ok(())
}
