//! Calls a method at the leader of a partition, whether that is this broker or another.

use std::time::Duration;

use futures::future::BoxFuture;
use highwater_consensus::machine::Refusal;
use highwater_proto::rpc::{Client, Unary};
use highwater_proto::{ApiError, BrokerId, TopicIdPartition};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Request;

use super::Partitions;
use crate::api_error;
use crate::peer::Peers;

/// The pause before another attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How often a call with [`Target::KnownLeader`] checks that the leader is still the same.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Where a call goes, how long it may take, and when it is repeated.
#[derive(Clone, Copy)]
pub(super) struct CallPolicy {
    pub(super) target: Target,
    pub(super) retry: Retry,
    /// The time for one attempt. The outcome of an attempt that takes longer is unknown.
    pub(super) timeout: Duration,
    /// Whether the timeout also applies on this broker. A handler with a deadline of its own needs
    /// none, and can say more exactly why it failed.
    pub(super) times_out_locally: bool,
    pub(super) max_response_bytes: usize,
}

/// The broker that is called.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    /// The leader. If none is known, each replica in turn, since a request starts an election.
    LeaderOrReplica,
    /// The leader, or this broker if none is known. The call gives up with an unknown outcome when
    /// the leader changes, so that a broker that is cut off does not hold the caller up.
    KnownLeader,
}

/// The failures after which a request is sent again.
#[derive(Clone, Copy)]
pub(super) enum Retry {
    /// None. The caller decides.
    Never,
    /// Retriable errors, for at most this many attempts in all. A timeout ends the call.
    Attempts(usize),
    /// Retriable errors and timeouts, until the deadline. Only for requests that change nothing.
    Until(Instant),
}

/// Why an attempt has failed.
pub(super) enum CallError {
    /// The handler or the connection has reported an error.
    Failed(ApiError),
    /// No response has come in time, so the request may or may not have taken effect.
    NoResponse,
}

impl From<CallError> for ApiError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Failed(error) => error,
            CallError::NoResponse => api_error::of_raft(&Refusal::Indefinite),
        }
    }
}

pub(super) type LocalHandler<'a, Q, R> =
    &'a (dyn Fn(Q) -> BoxFuture<'a, Result<R, ApiError>> + Sync);

/// A method of partition leaders, with the handler that serves it on this broker.
pub(super) struct LeaderMethod<'a, Q, R> {
    pub(super) partitions: &'a Partitions,
    pub(super) peers: &'a Peers,
    pub(super) remote: &'a Unary<Q, R>,
    pub(super) local: LocalHandler<'a, Q, R>,
    pub(super) policy: CallPolicy,
}

impl<Q: Clone, R> LeaderMethod<'_, Q, R> {
    /// Sends `request` to the leader of `partition`.
    ///
    /// # Errors
    /// The failure of the last attempt.
    pub(super) async fn call_leader(
        &self,
        partition: TopicIdPartition,
        request: Q,
    ) -> Result<R, CallError> {
        let mut attempts = 0;
        loop {
            let broker = self.policy.broker(self.partitions, partition, attempts);
            let result = tokio::select! {
                biased;
                result = self.send(broker, request.clone()) => result.map_err(CallError::Failed),
                () = self.policy.expiry(self.partitions, partition, broker) => {
                    Err(CallError::NoResponse)
                }
            };
            attempts += 1;
            match result {
                Err(error) if self.policy.retry.allows(&error, attempts, Instant::now()) => {}
                result => return result,
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn send(&self, broker: BrokerId, request: Q) -> Result<R, ApiError> {
        if broker == self.partitions.me() {
            return (self.local)(request).await;
        }
        let mut client = Client::new(self.peers.channel(broker)?)
            .max_decoding_message_size(self.policy.max_response_bytes);
        let response = client.unary(self.remote, Request::new(request)).await?;
        Ok(response.into_inner())
    }
}

impl CallPolicy {
    fn broker(
        &self,
        partitions: &Partitions,
        partition: TopicIdPartition,
        attempts: usize,
    ) -> BrokerId {
        match self.target {
            Target::LeaderOrReplica => partitions.broker_to_ask(partition, attempts),
            Target::KnownLeader => {
                let leader = partitions.leader_of_partition(partition);
                leader.unwrap_or(partitions.me())
            }
        }
    }

    /// Completes when an attempt at `broker` that begins now must be given up.
    fn expiry<'a>(
        &self,
        partitions: &'a Partitions,
        partition: TopicIdPartition,
        broker: BrokerId,
    ) -> impl Future<Output = ()> + use<'a> {
        let mut deadline = Instant::now() + self.timeout;
        if let Retry::Until(last) = self.retry {
            deadline = deadline.min(last);
        }
        let is_limited = self.times_out_locally || broker != partitions.me();
        let watches_leader = self.target == Target::KnownLeader;
        async move {
            if !is_limited {
                return std::future::pending().await;
            }
            let leader_change = async {
                while partitions.leader_of_partition(partition) == Some(broker) {
                    sleep(LEADER_CHECK_INTERVAL).await;
                }
            };
            if watches_leader {
                let _ = timeout_at(deadline, leader_change).await;
            } else {
                tokio::time::sleep_until(deadline).await;
            }
        }
    }
}

impl Retry {
    /// Whether another attempt follows after `attempts` of them, the last of which failed `now`.
    fn allows(self, error: &CallError, attempts: usize, now: Instant) -> bool {
        match (self, error) {
            (_, CallError::Failed(error)) if !error.is_retriable() => false,
            (Self::Never, _) | (Self::Attempts(_), CallError::NoResponse) => false,
            (Self::Attempts(most), CallError::Failed(_)) => attempts < most,
            (Self::Until(deadline), _) => now + RETRY_PAUSE < deadline,
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_proto::Reason;

    use super::*;

    #[test]
    fn only_a_read_is_repeated_after_a_timeout() {
        let now = Instant::now();
        let later = Retry::Until(now + Duration::from_secs(1));
        assert!(later.allows(&CallError::NoResponse, 1, now));
        assert!(!Retry::Until(now).allows(&CallError::NoResponse, 1, now));
        assert!(!Retry::Attempts(3).allows(&CallError::NoResponse, 1, now));
        assert!(!Retry::Never.allows(&CallError::NoResponse, 1, now));
    }

    #[test]
    fn only_retriable_errors_are_retried() {
        let now = Instant::now();
        let failed = |reason| CallError::Failed(ApiError::new(reason, ""));
        let retriable = failed(Reason::LeaderNotAvailable);
        assert!(Retry::Attempts(3).allows(&retriable, 2, now));
        assert!(!Retry::Attempts(3).allows(&retriable, 3, now));
        assert!(!Retry::Never.allows(&retriable, 1, now));
        let later = Retry::Until(now + Duration::from_secs(1));
        assert!(!later.allows(&failed(Reason::InvalidRequest), 1, now));
    }
}
