//! Asks a coordinator on this broker about a transaction.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use highwater_consensus::machine::Refusal;
use highwater_consensus::{Acks, Outcome, Reply, ReplySink, Request};
use highwater_coordinator as coordinator;
use highwater_coordinator::transaction::{Answer, Command};
use highwater_machines::{self as replica, GroupMachine, HostedCoordinator};
use highwater_proto::{ApiError, Reason};
use highwater_storage::mutex::lock;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};

use crate::api_error;

/// How long a request waits for the completion of a transaction. A client that is told to retry
/// backs off for much longer than a completion takes.
pub const COMPLETION_WAIT: Duration = Duration::from_secs(3);
/// How long a step may take.
pub(super) const STEP_LIMIT: Duration = Duration::from_secs(10);
/// Memory of a command without its lists, for the mailbox.
pub(super) const COMMAND_BYTES: usize = 512;

/// Receives the number in an [`Answer::Number`] before the caller does. It runs on the
/// coordinator's shard, outside of the async runtime, and must not block.
pub type NumberHook = Arc<dyn Fn(u64) + Send + Sync>;

/// A command that is on its way to a coordinator.
pub struct SentCommand(oneshot::Receiver<Outcome<GroupMachine>>);

/// A reply that calls a hook first.
struct HookedReply {
    hook: NumberHook,
    reply: Mutex<Option<Reply<GroupMachine>>>,
}

/// Asks a coordinator. A command that has to wait for the owner's previous transaction does so
/// here, for up to [`COMPLETION_WAIT`].
///
/// # Errors
/// What the coordinator refuses.
pub async fn ask_about_transaction(
    coordinator: &HostedCoordinator,
    command: Command,
    bytes: usize,
    hook: Option<NumberHook>,
) -> Result<Answer, ApiError> {
    let Command::Act(owner, _) = &command else {
        let sent = SentCommand::new(coordinator, command, bytes, hook);
        return sent.answer().await;
    };
    let watch = coordinator.view.watch(&owner.watch_key());
    let by = Instant::now() + COMPLETION_WAIT;
    loop {
        let sent = SentCommand::new(coordinator, command.clone(), bytes, hook.clone());
        let answer = sent.answer().await;
        let must_wait =
            matches!(&answer, Err(error) if error.reason == Reason::ConcurrentTransactions);
        if !must_wait || timeout_at(by, watch.changed()).await.is_err() {
            return answer;
        }
    }
}

impl SentCommand {
    /// Sends a command, from any thread. It is decided before all that are sent later.
    pub fn new(
        coordinator: &HostedCoordinator,
        command: Command,
        bytes: usize,
        hook: Option<NumberHook>,
    ) -> Self {
        let (reply, answer) = Reply::<GroupMachine>::once();
        let reply = match hook {
            Some(hook) => {
                let reply = Mutex::new(Some(reply));
                Reply::<GroupMachine>::tagged(Arc::new(HookedReply { hook, reply }), 0)
            }
            None => reply,
        };
        coordinator.partition.shards.send(Request {
            group: coordinator.partition.group,
            command: replica::Command::Coordinator(command.into()),
            bytes: COMMAND_BYTES + bytes,
            sender: None,
            acks: Acks::default(),
            reply,
        });
        Self(answer)
    }

    /// Waits for the answer.
    ///
    /// # Errors
    /// What the coordinator refuses.
    pub async fn answer(self) -> Result<Answer, ApiError> {
        let Ok(Ok(outcome)) = timeout(STEP_LIMIT, self.0).await else {
            return Err(api_error::of_raft_to_coordinator(&Refusal::Indefinite));
        };
        let answer = match outcome {
            Ok(replica::Response::Coordinator(coordinator::Response::Transaction(answer))) => {
                answer
            }
            Ok(_) => return Err(super::unexpected()),
            Err(replica::Error::Refused(refusal)) => {
                return Err(api_error::of_raft_to_coordinator(&refusal));
            }
            Err(error) => return Err(api_error::of_replica(error)),
        };
        match answer {
            Answer::Refused(error) => Err(api_error::of_coordinator(&error)),
            answer => Ok(answer),
        }
    }
}

impl ReplySink<GroupMachine> for HookedReply {
    fn answer(&self, _: u64, outcome: Outcome<GroupMachine>) {
        if let Ok(replica::Response::Coordinator(response)) = &outcome
            && let coordinator::Response::Transaction(Answer::Number(number)) = response
        {
            (self.hook)(*number);
        }
        let mut reply = lock(&self.reply);
        if let Some(reply) = reply.take() {
            reply.answer(outcome);
        }
    }
}
