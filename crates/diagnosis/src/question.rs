//! Requests to single brokers. One timeout covers name resolution, connection, handshake and
//! response, so a hung broker does not block the others, whose view of it is shown instead.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::future::Future;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use highwater_client::election::Election;
use highwater_client::protocol::{Broker, DescribeClusterResponse, DescribeLeaderlessRequest};
use highwater_client::{Admin, Error, Reason, TopicPartition};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::age::span;

/// The total timeout for one broker.
pub(crate) const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// If a broker has not answered after this time, a probe checks whether it accepts connections.
const LOOK_AFTER: Duration = Duration::from_secs(1);

/// Why a broker did not answer.
#[derive(Debug, Clone, PartialEq, Eq)]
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
            Self::Mute => "it takes connections and does not answer",
            Self::Refusing(problem) | Self::Forbidden(problem) | Self::Failed(problem) => problem,
        }
    }
}

/// What follows the name of the broker in a sentence.
impl fmt::Display for Silence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mute => f.write_str("takes connections and does not answer"),
            Self::Forbidden(problem) => write!(f, "refuses: {problem}"),
            Self::Refusing(problem) | Self::Failed(problem) => {
                write!(f, "does not answer ({problem})")
            }
        }
    }
}

/// Waits for what a broker answers to `question`, no longer than the limit.
pub async fn ask<T>(
    broker: &Broker,
    question: impl Future<Output = Result<T, Error>>,
) -> Result<T, Silence> {
    ask_within(ANSWER_LIMIT, broker, question).await
}

/// The same with a custom timeout, for slower requests.
pub async fn ask_within<T>(
    limit: Duration,
    broker: &Broker,
    question: impl Future<Output = Result<T, Error>>,
) -> Result<T, Silence> {
    let takes_connections = Cell::new(false);
    let look = async {
        tokio::time::sleep(LOOK_AFTER).await;
        let address = join_address(&broker.host, broker.port);
        takes_connections.set(TcpStream::connect(address).await.is_ok());
        std::future::pending::<Infallible>().await
    };
    let answer = tokio::select! {
        answer = timeout(limit, question) => answer,
        never = look => match never {},
    };
    match answer {
        Ok(Ok(said)) => Ok(said),
        Ok(Err(error)) => Err(Silence::of(Some(&error), takes_connections.get())),
        Err(_) => Err(Silence::of(None, takes_connections.get())),
    }
}

/// Each broker's description of the cluster and itself, or why it did not answer.
///
/// # Errors
/// The user may not describe the cluster, which says nothing about a broker's health.
pub async fn describe_brokers(
    admin: &Admin,
    brokers: &[Broker],
) -> Result<Vec<(Broker, Result<DescribeClusterResponse, Silence>)>, Error> {
    let asked = brokers.iter().map(|broker| async move {
        let mut refusal = None;
        let described = async {
            let mut answers = admin.raw().describe_brokers(vec![broker.clone()]).await;
            let (_, described) = answers.pop().expect("one broker was asked");
            described.inspect_err(|error| {
                refusal =
                    (error.reason() == Reason::ClusterAuthorizationFailed).then(|| error.clone());
            })
        };
        let said = ask(broker, described).await;
        refusal.map_or(Ok((broker.clone(), said)), Err)
    });
    try_join_all(asked).await
}

/// The partitions without a leader, from the same answers as a recovery. Those with a replica on a
/// broker that is up and does not answer are left out.
pub async fn elections(admin: &Admin, brokers: &[Broker]) -> BTreeMap<TopicPartition, Election> {
    let asked = brokers.iter().map(|broker| async move {
        let request = DescribeLeaderlessRequest::default();
        let said = ask(broker, admin.raw().leaderless_on(broker, request)).await;
        (said.is_ok() || broker.alive).then(|| (broker.broker_id, said.unwrap_or_default()))
    });
    let answers: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
    highwater_client::elections(&answers)
}

/// The other brokers' view of an unreachable one, to append to its error; empty if no broker
/// answers.
pub fn as_others_see_it<'a>(
    broker: u32,
    silence: &Silence,
    others: impl Iterator<Item = &'a DescribeClusterResponse>,
) -> String {
    let others: Vec<_> = others.filter(|other| other.broker_id != broker).collect();
    let missing = others.iter().flat_map(|other| &other.missing);
    let missing = missing.filter(|missing| missing.broker_id == broker);
    if let Some(missing) = missing.max_by_key(|missing| missing.unheard_ms) {
        // Heartbeats arrive several times a second. A broker that sends them but is down has
        // another problem.
        let is_heard = missing.unheard_ms < 1_000;
        return match is_heard {
            true => format!("; the others count it as down: {}", missing.cause),
            false => format!(
                "; the others have not heard from it for {}",
                span(missing.unheard_ms)
            ),
        };
    }
    let known = others.iter().flat_map(|other| &other.brokers);
    let known = known.filter(|known| known.broker_id == broker);
    match known
        .map(|known| known.alive)
        .reduce(|one, other| one && other)
    {
        None => String::new(),
        // The others take some seconds to miss a broker that has stopped.
        Some(true) if matches!(silence, Silence::Failed(_)) => "; the others do not miss it yet: \
            unless it has just stopped, look at the network between here and it"
            .to_owned(),
        Some(true) => "; the others hear it: look at the network between here and it, and whether \
            it is out of file handles"
            .to_owned(),
        Some(false) => "; the others do not hear from it".to_owned(),
    }
}

/// The address of a broker whose host stands alone.
pub fn join_address(host: &str, port: u32) -> String {
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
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
    use highwater_client::ApiError;
    use highwater_client::protocol::MissingBroker;

    use super::*;

    fn other(broker_id: u32, alive: bool, missing: Option<(u64, &str)>) -> DescribeClusterResponse {
        let missing = missing.map(|(unheard_ms, cause)| MissingBroker {
            broker_id: 2,
            unheard_ms,
            cause: cause.to_owned(),
        });
        DescribeClusterResponse {
            broker_id,
            brokers: vec![Broker {
                broker_id: 2,
                alive,
                ..Broker::default()
            }],
            missing: missing.into_iter().collect(),
            ..DescribeClusterResponse::default()
        }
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
                 out of file handles",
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

    #[test]
    fn an_ipv6_address_gets_its_brackets_once() {
        for (host, address) in [("h", "h:1"), ("::1", "[::1]:1"), ("[::1]", "[::1]:1")] {
            assert_eq!(join_address(host, 1), address);
        }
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
        let never = std::future::pending::<Result<(), Error>>();
        assert_eq!(ask(&broker, never).await, Err(Silence::Mute));
    }
}
