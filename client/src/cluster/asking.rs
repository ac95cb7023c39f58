//! Requests that any broker can answer: choice of broker, timeouts and failover.

use std::future::Future;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use highwater_proto::{ApiError, Reason};

use super::Cluster;
use crate::Error;
use crate::attempt::{Attempt, Attempts, attempt};
use crate::line::{self, Line};
use crate::retry::Backoff;

/// Whether a request may be made again after a failure that leaves its effect unknown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// It changes nothing, or changes the same thing to the same value.
    Safe,
    /// Doing it twice may differ from doing it once.
    Unsafe,
}

/// The minimum timeout of an attempt.
const SHORTEST_ATTEMPT: Duration = Duration::from_millis(10);

impl Repeat {
    /// The timeout of one attempt, given the time left. A retriable request keeps half of it for
    /// another broker, in case this one does not answer.
    pub(crate) fn share(self, left: Duration) -> Duration {
        match self {
            Self::Safe => (left / 2).max(SHORTEST_ATTEMPT),
            Self::Unsafe => left.max(SHORTEST_ATTEMPT),
        }
    }

    /// The same for a long poll of up to `wait`. Returns the wait and the timeout of this attempt.
    /// The timeout leaves time for a response that is sent at the end of the wait.
    pub(crate) fn share_with_wait(self, left: Duration, wait: Duration) -> (Duration, Duration) {
        let wait = wait.min(left / 2);
        (wait, wait + self.share(left - wait))
    }
}

/// Limits the time of one attempt at a broker.
pub(crate) async fn within<T>(
    limit: Duration,
    address: &str,
    attempt: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    match tokio::time::timeout(limit, attempt).await {
        Ok(outcome) => outcome,
        Err(_) => Err(Error::Api(line::over(address, limit))),
    }
}

/// Whether the broker that was asked belongs to another cluster.
pub(super) fn is_stranger(error: &ApiError) -> bool {
    error.reason == Reason::InconsistentClusterId
}

/// The last attempt often meets a broker that is down, or has no time left. What another broker
/// said about a missing leader tells more.
fn with_cause(mut last: ApiError, leaderless: Option<String>) -> ApiError {
    if let Some(cause) = leaderless.filter(|_| !is_leaderless(&last)) {
        last.message = format!("{cause} (the last attempt: {})", last.message);
    }
    last
}

fn is_leaderless(error: &ApiError) -> bool {
    matches!(
        error.reason,
        Reason::NotController | Reason::LeaderNotAvailable
    )
}

impl Cluster {
    /// Makes a request that any broker can answer: tries them in turn, repeatedly if that is safe,
    /// until the request timeout has passed.
    pub(crate) async fn ask<T: Send + 'static, F>(
        &self,
        repeat: Repeat,
        call: impl Fn(Line) -> F + Sync,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send,
    {
        self.ask_with(self.settings.backoff, repeat, call).await
    }

    /// The same with a custom backoff.
    pub(crate) async fn ask_with<T: Send + 'static, F>(
        &self,
        backoff: Backoff,
        repeat: Repeat,
        call: impl Fn(Line) -> F + Sync,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send,
    {
        let call = |line| {
            let response = call(line);
            attempt(async { Ok(response.await?.into_inner()) })
        };
        Ok(self.try_brokers(backoff, repeat, &call).await?.take())
    }

    fn try_brokers<'a, 'f: 'a>(
        &'a self,
        backoff: Backoff,
        repeat: Repeat,
        call: &'a (dyn Fn(Line) -> Attempt<'f> + Sync),
    ) -> Attempts<'a> {
        Box::pin(async move {
            let give_up_at = Instant::now() + self.settings.request_timeout;
            let addresses = self.own_addresses().await?;
            let mut leaderless = None;
            for (failures, address) in (1_u32..).zip(addresses.iter().cycle()) {
                let limit = repeat.share(give_up_at.saturating_duration_since(Instant::now()));
                let asked = within(limit, address, async {
                    Ok(call(self.channel(address)?).await?)
                });
                let error = match asked.await {
                    Ok(answer) => {
                        self.set_answered(address);
                        return Ok(answer);
                    }
                    Err(Error::Api(error)) => error,
                    Err(error) => return Err(error),
                };
                // If the wrong server answers, try each other address once.
                let is_over = (error.is_foreign() || is_stranger(&error))
                    && failures as usize >= addresses.len();
                let may_repeat = error.is_definite() || repeat == Repeat::Safe;
                let again = error.is_retriable() && may_repeat && !is_over;
                // A topic or group that does not exist is an answer, even if it may appear later.
                let absent = error.code() == tonic::Code::NotFound;
                let wait = backoff.wait_after(&error, failures, crate::random::number());
                let is_late = Instant::now() + wait > give_up_at;
                if error.is_retriable() && !absent && (!again || is_late) {
                    // The caller's own retry goes on with the next broker.
                    self.begin_after(address);
                }
                if !again || absent {
                    return Err(Error::Api(error));
                }
                if is_late {
                    return Err(Error::Api(with_cause(error, leaderless)));
                }
                if is_leaderless(&error) {
                    leaderless = Some(error.message.clone());
                }
                tokio::time::sleep(wait).await;
            }
            Err(Error::config("addresses", "at least one is needed"))
        })
    }

    /// All brokers of this cluster, beginning with the one that answered last: it is reachable, and
    /// its state includes that response.
    pub(crate) fn addresses_to_ask(&self) -> Vec<String> {
        let mut addresses = self.addresses();
        let strangers = self
            .strangers
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        addresses.retain(|address| !strangers.contains(address));
        drop(strangers);
        let answered = self.answered.lock().unwrap_or_else(PoisonError::into_inner);
        let first = answered
            .as_ref()
            .and_then(|answered| addresses.iter().position(|address| address == answered));
        addresses.rotate_left(first.unwrap_or(0));
        addresses
    }

    /// The same, but never empty. If other clusters answer at all addresses, this asks once more,
    /// and fails if they still do.
    pub(crate) async fn own_addresses(&self) -> Result<Vec<String>, Error> {
        let addresses = self.addresses_to_ask();
        if !addresses.is_empty() || self.addresses().is_empty() {
            return Ok(addresses);
        }
        self.refresh(&[]).await?;
        Ok(self.addresses_to_ask())
    }

    /// Lets the next request begin with the broker after this one.
    pub(crate) fn begin_after(&self, address: &str) {
        let addresses = self.addresses_to_ask();
        if let Some(place) = addresses.iter().position(|one| one == address) {
            self.set_answered(&addresses[(place + 1) % addresses.len()]);
        }
    }

    fn set_answered(&self, address: &str) {
        let mut answered = self.answered.lock().unwrap_or_else(PoisonError::into_inner);
        if answered.as_deref() != Some(address) {
            *answered = Some(address.to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Settings;

    #[test]
    fn a_broker_that_answers_at_the_end_of_its_wait_is_heard_whatever_time_is_left() {
        let seconds = Duration::from_secs;
        // An idle member of a group: a session of 30 s, and 10 s between heartbeats.
        let (wait, limit) = Repeat::Safe.share_with_wait(seconds(20), seconds(10));
        assert_eq!((wait, limit), (seconds(10), seconds(15)));
        // Another coordinator is asked when one has said nothing for so long.
        for left in [1, 2, 5, 12].map(seconds) {
            let (wait, limit) = Repeat::Safe.share_with_wait(left, seconds(10));
            assert!(limit >= wait + left / 4 && limit < left, "{left:?}");
        }
    }

    #[tokio::test]
    async fn a_request_that_is_given_up_is_not_made_again_to_the_same_broker() {
        let unanswered = ApiError::new(Reason::RequestTimedOut, "it is frozen");
        let late = unanswered.clone().retry_after(Duration::from_secs(3_600));
        for (repeat, error) in [(Repeat::Unsafe, unanswered), (Repeat::Safe, late)] {
            let addresses = ["127.0.0.1:1", "127.0.0.1:2"].map(str::to_owned);
            let cluster = Cluster::new(addresses.into(), Settings::default());
            let call = |line: Line| {
                std::future::ready(match line.address() {
                    "127.0.0.1:1" => Err(error.clone().into_status()),
                    other => Ok(tonic::Response::new(other.to_owned())),
                })
            };
            cluster.ask(repeat, call).await.unwrap_err();
            assert_eq!(cluster.ask(repeat, call).await.unwrap(), "127.0.0.1:2");
        }
    }
}
