//! Explains client errors to the user: the cause in plain words, and what to do.

use highwater_client::question::without_error_number;
use highwater_client::{ApiError, Error, GROUPS_TOPIC, Reason, TlsProblem};
use highwater_controller::is_topic_name;
use highwater_terminal::near_names;

use crate::failure::Failure;

/// The failure to do `what` because of `error`.
pub fn explain(what: impl Into<String>, error: &Error) -> Failure {
    explain_for_topic(what, "TOPIC", error)
}

/// The same where the `topic` is known, so that the advice can name it.
pub fn explain_for_topic(what: impl Into<String>, topic: &str, error: &Error) -> Failure {
    let failure = match error {
        Error::Connect { addresses, .. } => explain_connect(what, addresses, error),
        Error::Tls { addresses, problem } => explain_tls(what, addresses, problem),
        Error::Api(api)
        | Error::Partition { source: api, .. }
        | Error::Delivery { source: api, .. } => explain_api(what.into(), topic, error, api),
        Error::DeliveryTimeout { last, .. } => {
            let why = match last {
                Some(last) => format!("{error}; the last attempt: {}", last.message),
                None => error.to_string(),
            };
            let reason = match last.as_ref().map(|last| last.reason) {
                // No leader was known, or the last one is gone.
                None
                | Some(
                    Reason::BrokerNotAvailable | Reason::NetworkException | Reason::RequestTimedOut,
                ) => Reason::LeaderNotAvailable,
                Some(reason) => reason,
            };
            with_remedy(Failure::new(what, why), reason, topic)
        }
        _ => Failure::new(what, error),
    };
    failure.because(error)
}

/// The remedy for an address that takes a connection and says nothing.
pub(crate) const MAY_BE_STARTING: &str = "a broker responds only when it has started: its log and \
                                          `highwater-broker probe` say what it waits for";

/// Whether nothing answered in time.
pub(crate) fn is_silence(error: &Error) -> bool {
    match error {
        // It has only the words of the layer that gave up.
        Error::Connect { problem, .. } => problem.contains("time"),
        _ => error.reason() == Reason::RequestTimedOut,
    }
}

/// The failure to do `what` because no broker could be talked to at `addresses`.
pub(crate) fn explain_connect(what: impl Into<String>, addresses: &str, error: &Error) -> Failure {
    const NAME_ONE: &str =
        "name a running one: --brokers HOST:PORT, or HIGHWATER_BROKERS in the environment";
    let problem = match error {
        Error::Connect { problem, .. } => without_error_number(problem),
        Error::Api(api) => &api.message,
        _ => return explain(what, error),
    };
    if is_not_a_broker(problem) {
        return Failure::new(
            what,
            format!("{addresses} responds, but is not a Highwater broker"),
        )
        .remedy("brokers listen for clients on port 7410 by default")
        .remedy(NAME_ONE);
    }
    match error {
        _ if is_silence(error) => Failure::new(
            what,
            format!("no broker responds at {addresses} ({problem})"),
        )
        .remedy(MAY_BE_STARTING)
        .remedy(format!("or {NAME_ONE}")),
        Error::Connect { .. } => Failure::new(
            what,
            format!("no broker responds at {addresses} ({problem})"),
        )
        .remedy("start one: highwater dev")
        .remedy(format!("or {NAME_ONE}")),
        _ => explain(what, error),
    }
}

/// The failure to do `what` because of TLS with the broker at `addresses`.
fn explain_tls(what: impl Into<String>, addresses: &str, problem: &TlsProblem) -> Failure {
    let failure = Failure::new(
        what,
        format!("cannot talk to the broker at {addresses}: {problem}"),
    );
    match problem {
        TlsProblem::Needed => failure
            .remedy(
                "name its CA certificate: --tls-ca FILE, or HIGHWATER_TLS_CA in the environment",
            )
            .remedy("or, if this machine already trusts that CA: --tls"),
        TlsProblem::NotSpoken => failure.remedy(
            "leave out --tls and --tls-ca, and HIGHWATER_TLS and HIGHWATER_TLS_CA in the \
             environment",
        ),
        TlsProblem::Untrusted => failure.remedy("name its CA certificate: --tls-ca FILE"),
        TlsProblem::OtherHost(_) => {
            failure.remedy("use a host name from the broker's certificate: --brokers HOST:PORT")
        }
        TlsProblem::CertificateWanted | TlsProblem::CertificateRefused => failure
            .remedy("present a certificate that it accepts: --tls-certificate FILE --tls-key FILE"),
        TlsProblem::CertificateNotForClients => failure.remedy(
            "present one with extendedKeyUsage=clientAuth: --tls-certificate FILE --tls-key FILE",
        ),
        _ => failure,
    }
}

/// Whether the problem with a connection is one that only other kinds of servers give: they do not
/// speak HTTP/2, or they do and know nothing of gRPC.
fn is_not_a_broker(problem: &str) -> bool {
    [
        "frame with invalid size",
        "grpc-status header missing",
        "invalid HTTP version",
    ]
    .iter()
    .any(|sign| problem.contains(sign))
}

fn explain_api(what: String, topic: &str, error: &Error, api: &ApiError) -> Failure {
    let (topic, place) = match error {
        Error::Partition {
            topic, partition, ..
        } => (&**topic, format!("{topic}/{partition}: ")),
        _ => (topic, String::new()),
    };
    let failure = Failure::new(
        what,
        format!("{place}{} ({})", api.message, api.reason_name()),
    );
    with_remedy(failure, api.reason, topic)
}

/// Adds advice specific to the command line, which the broker's message cannot give.
fn with_remedy(failure: Failure, reason: Reason, topic: &str) -> Failure {
    let remedy = match reason {
        Reason::InvalidReplicationFactor => {
            "see how many brokers there are: highwater cluster brokers".into()
        }
        Reason::AuthenticationFailed => {
            "see --user, --password-file and --token-file; on a broker's machine, --local DATA_DIR"
                .into()
        }
        Reason::DiskFull => {
            "free some space: highwater topic trim or highwater topic delete; see highwater \
             cluster info"
                .into()
        }
        Reason::DataLoss | Reason::StorageError | Reason::CoordinatorNotAvailable => {
            "see what is wrong: highwater cluster health".into()
        }
        Reason::OffsetOutOfRange => {
            format!("to see the valid offsets: highwater topic describe {topic}")
        }
        Reason::NotLeaderOrFollower | Reason::LeaderNotAvailable => {
            format!("if no leader is elected, see why: highwater topic explain {topic}")
        }
        _ => return failure,
    };
    failure.remedy(remedy)
}

/// The failure to do `what` because there is no topic `name` among those that are `known`.
pub(crate) fn unknown_topic<'a>(
    what: impl Into<String>,
    name: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> Failure {
    if name == GROUPS_TOPIC {
        return Failure::new(what, "the brokers manage this topic themselves")
            .remedy("to move its replicas off a broker: highwater cluster decommission N");
    }
    let remedy = format!("create it: highwater topic create {name}");
    missing_topic(what, name, known, &remedy)
}

/// The same with another `remedy` than to create it.
pub(crate) fn missing_topic<'a>(
    what: impl Into<String>,
    name: &str,
    known: impl IntoIterator<Item = &'a str>,
    remedy: &str,
) -> Failure {
    if name == "__consumer_offsets" {
        return Failure::new(what, "only Kafka clients can read this topic")
            .remedy("to see what groups have committed: highwater group describe GROUP");
    }
    let failure =
        Failure::new(what, "there is no such topic").because(Reason::UnknownTopicOrPartition);
    let near = near_names(name, known);
    let failure = if near.is_empty() {
        failure
    } else {
        failure.remedy(format!("did you mean {}?", near.join(" or ")))
    };
    if is_topic_name(name) {
        failure.remedy(remedy)
    } else if name.contains(['*', '?']) {
        let expression = match name.contains(".*") {
            true => name.to_owned(),
            false => name
                .replace('.', r"\.")
                .replace('*', ".*")
                .replace('?', "."),
        };
        failure.remedy(format!(
            "the topic commands take patterns as --regex '{expression}'"
        ))
    } else {
        failure.remedy("names consist of a-z, A-Z, 0-9, `.`, `_` and `-`")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_broker_the_user_is_told_how_to_start_one() {
        let error = Error::Connect {
            addresses: "127.0.0.1:7410".into(),
            problem: "connection refused".into(),
        };
        assert_eq!(
            explain("cannot list topics", &error).to_string(),
            "error: cannot list topics: no broker responds at 127.0.0.1:7410 (connection \
             refused)\n  \
             start one: highwater dev\n  \
             or name a running one: --brokers HOST:PORT, or HIGHWATER_BROKERS in the environment"
        );
    }

    #[test]
    fn other_servers_are_told_from_silence() {
        let explained = |problem: &str| {
            let error = Error::Connect {
                addresses: "h:80".into(),
                problem: problem.into(),
            };
            explain_connect("cannot list topics", "h:80", &error).to_string()
        };
        let other = explained("connection error detected: frame with invalid size");
        assert!(
            other.contains("h:80 responds, but is not a Highwater broker"),
            "{other}"
        );
        let silent = explained("Connection refused (os error 111)");
        assert!(
            silent.contains("no broker responds at h:80 (Connection refused)"),
            "{silent}"
        );
    }

    #[test]
    fn tls_where_it_is_missing_and_where_it_is_not_wanted_is_told_with_its_options() {
        let explained = |problem| {
            let addresses = "h:1".to_owned();
            explain("cannot list topics", &Error::Tls { addresses, problem }).to_string()
        };
        let needed = explained(TlsProblem::Needed);
        assert!(
            needed.contains("h:1") && needed.contains("--tls-ca FILE"),
            "{needed}"
        );
        let not_spoken = explained(TlsProblem::NotSpoken);
        assert!(not_spoken.contains("leave out --tls"), "{not_spoken}");
        let usage = explained(TlsProblem::CertificateNotForClients);
        assert!(usage.contains("extendedKeyUsage=clientAuth"), "{usage}");
    }

    #[test]
    fn what_cannot_be_a_name_is_not_suggested_to_be_created() {
        for name in ["", ".", "..", "a b", "a/b", "é"] {
            let text = unknown_topic("cannot consume", name, []).to_string();
            assert!(!text.contains("topic create"), "{text}");
        }
    }

    #[test]
    fn refusals_give_the_brokers_words_and_the_reason() {
        let error = Error::Api(ApiError::new(
            Reason::TopicAlreadyExists,
            "the topic exists",
        ));
        assert_eq!(
            explain("cannot create topic \"t\"", &error).to_string(),
            "error: cannot create topic \"t\": the topic exists (TOPIC_ALREADY_EXISTS)"
        );
    }

    #[test]
    fn a_full_disk_says_how_to_make_room() {
        let error = Error::Partition {
            topic: "t".into(),
            partition: 3,
            source: ApiError::new(Reason::DiskFull, "500 MiB are left"),
        };
        let text = explain("cannot produce", &error).to_string();
        assert!(text.contains("t/3: 500 MiB are left (DISK_FULL)"), "{text}");
        assert!(text.contains("highwater topic trim"), "{text}");
    }

    #[test]
    fn a_record_that_found_no_leader_says_where_to_see_why() {
        for reason in [
            None,
            Some(Reason::NetworkException),
            Some(Reason::NotLeaderOrFollower),
        ] {
            let error = Error::DeliveryTimeout {
                waited: std::time::Duration::from_secs(120),
                maybe_stored: false,
                last: reason.map(|reason| ApiError::new(reason, "not here")),
            };
            let text = explain_for_topic("cannot produce", "orders", &error).to_string();
            assert!(text.ends_with("highwater topic explain orders"), "{text}");
        }
    }

    #[test]
    fn a_coordinator_without_a_leader_points_to_the_health_of_the_cluster() {
        let error = Error::Api(ApiError::new(Reason::CoordinatorNotAvailable, "no leader"));
        let text = explain("cannot list transactions", &error).to_string();
        assert!(text.ends_with("highwater cluster health"), "{text}");
    }

    #[test]
    fn an_unknown_topic_suggests_near_names_and_how_to_create_it() {
        assert_eq!(
            unknown_topic("cannot consume", "fligths", ["flights", "orders"]).to_string(),
            "error: cannot consume: there is no such topic\n  did you mean flights?\n  \
             create it: highwater topic create fligths"
        );
        let reserved = unknown_topic("cannot consume", "__consumer_offsets", []).to_string();
        assert!(reserved.ends_with("group describe GROUP"), "{reserved}");
    }
}
