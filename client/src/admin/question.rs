//! Requests to single brokers. One timeout covers name resolution, connection, handshake and
//! response, so a hung broker does not block the others, whose view of it is shown instead.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::try_join_all;
use highwater_proto::description::{BrokerDescription, BrokerStatus};
use highwater_proto::election::Election;
use highwater_proto::task::join_all;
use highwater_proto::{boxed, v1};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{Admin, BrokerReport};
use crate::age::span_of;
use crate::{Error, Reason, TopicPartition, recovery};

/// The total timeout for one broker.
pub const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// If a broker has not answered after this time, a probe checks whether it accepts connections.
const LOOK_AFTER: Duration = Duration::from_secs(1);

/// Why a broker did not answer.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Silence {
    /// It is reachable but does not respond: it hangs, or is still starting.
    Mute,
    /// It answered that it has no memory left for requests.
    Refusing(String),
    /// It answered that the user may not ask this.
    Forbidden(String),
    /// It cannot be reached or talked to, or it refused.
    Failed(String),
}

impl Silence {
    fn of(error: Option<&Error>, takes_connections: bool) -> Self {
        // The client's limit may be over a moment before the one here.
        let error = error.filter(|error| error.reason() != Reason::RequestTimedOut);
        match error {
            Some(error) if error.reason() == Reason::Throttled => Self::Refusing(error.to_string()),
            Some(error) if error.reason() == Reason::ClusterAuthorizationFailed => {
                Self::Forbidden(error.to_string())
            }
            Some(error) if error.reason() == Reason::Unsupported => {
                Self::Failed("its version is too old for this question: upgrade it".to_owned())
            }
            _ if takes_connections => Self::Mute,
            Some(Error::Api(error)) => {
                Self::Failed(without_error_number(&error.message).to_owned())
            }
            Some(error) => Self::Failed(error.to_string()),
            None => Self::Failed("it takes no connections".to_owned()),
        }
    }

    /// The cause, for brackets.
    pub fn why(&self) -> &str {
        match self {
            Self::Mute => "it accepts connections and does not respond",
            Self::Refusing(problem) | Self::Forbidden(problem) | Self::Failed(problem) => problem,
        }
    }
}

/// What follows the name of the broker in a sentence.
impl fmt::Display for Silence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mute => f.write_str("accepts connections and does not respond"),
            Self::Forbidden(problem) => write!(f, "refuses: {problem}"),
            Self::Refusing(problem) | Self::Failed(problem) => {
                write!(f, "does not respond ({problem})")
            }
        }
    }
}

/// Waits for what a broker answers to `question`, no longer than the limit.
pub async fn ask<T>(
    broker: &BrokerDescription,
    question: impl Future<Output = Result<T, Error>>,
) -> Result<T, Silence> {
    ask_within(ANSWER_LIMIT, broker, question).await
}

/// The same with a custom timeout, for slower requests.
pub async fn ask_within<T>(
    limit: Duration,
    broker: &BrokerDescription,
    question: impl Future<Output = Result<T, Error>>,
) -> Result<T, Silence> {
    let takes_connections = AtomicBool::new(false);
    let look = async {
        tokio::time::sleep(LOOK_AFTER).await;
        let is_taken = TcpStream::connect(&broker.address).await.is_ok();
        takes_connections.store(is_taken, Ordering::Relaxed);
        std::future::pending::<Infallible>().await
    };
    let answer = tokio::select! {
        answer = timeout(limit, question) => answer,
        never = look => match never {},
    };
    let takes_connections = takes_connections.load(Ordering::Relaxed);
    match answer {
        Ok(Ok(said)) => Ok(said),
        Ok(Err(error)) => Err(Silence::of(Some(&error), takes_connections)),
        Err(_) => Err(Silence::of(None, takes_connections)),
    }
}

/// Each broker's description of the cluster and itself, or why it did not answer.
///
/// # Errors
/// The user may not describe the cluster, which says nothing about a broker's health.
#[boxed]
pub async fn describe_brokers(
    admin: &Admin,
    brokers: &[BrokerDescription],
) -> Result<Vec<BrokerReport>, Error> {
    let asked = brokers.iter().map(|broker| async move {
        let described = async {
            match admin.broker_status(broker).await {
                Err(error) if error.reason() == Reason::ClusterAuthorizationFailed => {
                    Ok(Err(error))
                }
                described => described.map(Ok),
            }
        };
        let status = match ask(broker, described).await {
            Ok(allowed) => Ok(allowed?),
            Err(silence) => Err(silence),
        };
        let broker = broker.clone();
        Ok(BrokerReport { broker, status })
    });
    try_join_all(asked).await
}

/// The partitions without a leader, from the same answers as a recovery. Those with a replica on a
/// broker that is up and does not answer are left out.
#[boxed]
pub async fn elections(
    admin: &Admin,
    brokers: &[BrokerDescription],
) -> BTreeMap<TopicPartition, Election> {
    let asked = brokers.iter().map(|broker| async move {
        let request = v1::DescribeLeaderlessRequest::default();
        let said = ask(broker, admin.leaderless_on(&broker.address, request)).await;
        (said.is_ok() || broker.is_up).then(|| (broker.id, said.unwrap_or_default()))
    });
    let answers: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
    recovery::elections(&answers)
}

/// The partitions that get no leader by themselves, each with why and what helps.
pub fn stuck(elections: &BTreeMap<TopicPartition, Election>) -> Vec<(&TopicPartition, String)> {
    let all = elections.iter();
    all.filter_map(|(place, election)| Some((place, election.why_stuck(&place.topic)?)))
        .collect()
}

/// The other brokers' view of an unreachable one, to append to its error; empty if no broker
/// answers.
pub(super) fn as_others_see_it<'a>(
    broker: u32,
    silence: &Silence,
    others: impl Iterator<Item = &'a BrokerStatus>,
) -> String {
    let others: Vec<_> = others.filter(|other| other.id != broker).collect();
    let missing = others.iter().flat_map(|other| &other.missing);
    let missing = missing.filter(|missing| missing.id == broker);
    if let Some(missing) = missing.max_by_key(|missing| missing.unheard_for) {
        // Heartbeats arrive several times a second. A broker that sends them but is down has
        // another problem.
        let is_heard = missing.unheard_for < Duration::from_secs(1);
        return match is_heard {
            true => format!("; the others count it as down: {}", missing.cause),
            false => format!(
                "; the others have not heard from it for {}",
                span_of(missing.unheard_for)
            ),
        };
    }
    let known = others.iter().flat_map(|other| &other.cluster.brokers);
    let known = known.filter(|known| known.id == broker);
    match known
        .map(|known| known.is_up)
        .reduce(|one, other| one && other)
    {
        None => String::new(),
        // The others take some seconds to miss a broker that has stopped.
        Some(true) if matches!(silence, Silence::Failed(_)) => "; the others do not miss it yet: \
            unless it has just stopped, look at the network between here and it"
            .to_owned(),
        Some(true) => "; the others hear it: look at the network between here and it, and whether \
            it is out of file handles. Its log says if it is still starting"
            .to_owned(),
        Some(false) => "; the others do not hear from it".to_owned(),
    }
}

/// An operating system's error message without the redundant error number.
pub fn without_error_number(problem: &str) -> &str {
    problem
        .rsplit_once(" (os error ")
        .map_or(problem, |(words, _)| words)
}

#[cfg(test)]
mod tests {
    use highwater_proto::ApiError;
    use v1::{Broker, DescribeClusterResponse, MissingBroker};

    use super::*;

    fn other(broker_id: u32, alive: bool, missing: Option<(u64, &str)>) -> BrokerStatus {
        let missing = missing.map(|(unheard_ms, cause)| MissingBroker {
            broker_id: 2,
            unheard_ms,
            cause: cause.to_owned(),
        });
        let status = DescribeClusterResponse {
            broker_id,
            brokers: vec![Broker {
                broker_id: 2,
                alive,
                ..Broker::default()
            }],
            missing: missing.into_iter().collect(),
            ..DescribeClusterResponse::default()
        };
        crate::admin::decode(status).unwrap()
    }

    #[test]
    fn what_others_know_of_a_silent_broker_is_said() {
        let silent = Some((31_000, "its heartbeats are missing"));
        let stalled = Some((90, "its disk finishes no sync"));
        for (others, said) in [
            (vec![], ""),
            (
                vec![other(1, false, silent), other(3, false, Some((2_500, "")))],
                "; the others have not heard from it for 31 s",
            ),
            (
                vec![other(1, false, stalled)],
                "; the others count it as down: its disk finishes no sync",
            ),
            // What a broker of an older version says.
            (
                vec![other(1, false, None)],
                "; the others do not hear from it",
            ),
            (
                vec![other(1, true, None)],
                "; the others hear it: look at the network between here and it, and whether it is \
                 out of file handles. Its log says if it is still starting",
            ),
            // What it says of itself.
            (vec![other(2, true, None)], ""),
        ] {
            assert_eq!(as_others_see_it(2, &Silence::Mute, others.iter()), said);
        }
        let refused = Silence::Failed("connection refused".to_owned());
        assert_eq!(
            as_others_see_it(2, &refused, [other(1, true, None)].iter()),
            "; the others do not miss it yet: unless it has just stopped, look at the network \
             between here and it"
        );
    }

    #[test]
    fn a_broker_that_hangs_is_told_from_one_that_is_gone_or_refuses() {
        let error = |reason| Error::Api(ApiError::new(reason, "words (os error 7)"));
        let gone = error(Reason::NetworkException);
        assert_eq!(Silence::of(None, true), Silence::Mute);
        assert_eq!(Silence::of(Some(&gone), true), Silence::Mute);
        let late = error(Reason::RequestTimedOut);
        assert_eq!(
            Silence::of(Some(&late), false),
            Silence::of(None, false),
            "whoever notices it first"
        );
        let failed = Silence::of(Some(&gone), false);
        assert_eq!(failed, Silence::Failed("words".to_owned()));
        let throttled = error(Reason::Throttled);
        let refusing = Silence::of(Some(&throttled), true);
        assert!(matches!(refusing, Silence::Refusing(_)), "{refusing:?}");
    }

    #[tokio::test]
    async fn a_listener_that_never_answers_costs_the_limit_and_no_more() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let broker = Broker {
            host: "127.0.0.1".to_owned(),
            port: port.into(),
            ..Broker::default()
        };
        let broker: BrokerDescription = crate::admin::decode(broker).unwrap();
        let never = std::future::pending::<Result<(), Error>>();
        assert_eq!(ask(&broker, never).await, Err(Silence::Mute));
    }
}
