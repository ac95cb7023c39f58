//! Quotas. Times are asserted only as lower bounds, which hold on a busy machine too.

use std::time::{Duration, Instant};

use futures::StreamExt as _;

use super::*;
use crate::kafka::metadata::about;
use crate::kafka::share_groups::{Worker, acquired, open_queue};

const ADA: &[(&str, Option<&str>)] = &[("user", Some("ada"))];
/// A rate at which one of anything is a debt of hours.
const CRAWL: f64 = 0.0001;
const LONGEST_MS: i32 = 10_000;

/// Sets one limit; the value 0 removes it.
pub(super) fn request(
    entity: &[(&str, Option<&str>)],
    key: &str,
    value: f64,
) -> AlterClientQuotasRequest {
    let parts = entity.iter().map(|&(kind, name)| {
        message!(AlterQuotaEntity {
            entity_type: kind,
            entity_name: name.map(str::to_owned)
        })
    });
    let operation = message!(AlterQuotaOperation {
        key: key,
        value: value,
        remove: value == 0.0
    });
    let entry = message!(AlterQuotaEntry {
        entity: Vec::from_iter(parts),
        ops: [operation]
    });
    message!(AlterClientQuotasRequest { entries: [entry] })
}

/// A broker on which `ada` may do everything with topics, within one limit.
async fn limited(entity: &[(&str, Option<&str>)], key: &str, value: f64) -> (Broker, Connection) {
    let creating = builder().configure(|config| config.server.kafka.auto_create_topics = true);
    let broker = start_closed(creating).await;
    set_rules(
        &broker,
        &[allow("ada", Operation::All, Resource::Topic("*"))],
    )
    .await;
    let mut root = log_in(&broker, "root").await;
    let answer = root.ask(1, request(entity, key, value)).await;
    assert_eq!(answer.entries[0].error_message, None);
    (broker, root)
}

fn exceeded_quota<T>(answer: Result<T, tonic::Status>) -> Option<String> {
    let mut error = ApiError::from(answer.err()?);
    assert!(
        error.reason == Reason::Throttled && error.retry_after.is_some(),
        "{error}"
    );
    error.metadata.remove("quota")
}

async fn exceeded_by_metadata(broker: &Broker) -> Option<String> {
    let mut cluster = v1::cluster_service_client::ClusterServiceClient::new(grpc(broker));
    exceeded_quota(cluster.get_metadata(of_ada(Default::default())).await)
}

#[tokio::test]
async fn both_protocols_share_a_users_bucket_and_other_users_have_their_own() {
    let (broker, mut root) = limited(&[("user", None)], "producer_byte_rate", CRAWL).await;
    let mut producing = v1::produce_service_client::ProduceServiceClient::new(grpc(&broker));
    let mut by_grpc = async || {
        let request = of_ada(message!(v1::ProduceRequest {
            items: [item(batch(&[1]))]
        }));
        exceeded_quota(producing.produce(request).await)
    };
    log_in(&broker, "root")
        .await
        .append(batch(&[1]))
        .await
        .unwrap();
    assert_eq!(by_grpc().await, None);
    assert_eq!(by_grpc().await.unwrap(), "producer_byte_rate");
    root.ask(1, request(ADA, "producer_byte_rate", 2.0 * CRAWL))
        .await;
    let answer = log_in(&broker, "ada")
        .await
        .ask(12, produce(batch(&[1])))
        .await;
    assert_eq!(
        (produced(&answer), answer.throttle_time_ms),
        (Ok(2), LONGEST_MS)
    );
    assert!(by_grpc().await.is_some());
    // A new connection does not escape the debt: its batch waits, and another user's overtakes it.
    let mut held = log_in(&broker, "ada").await;
    let header = held.send(12, produce(batch(&[1]))).await;
    root.ask(1, request(&[("user", None)], "producer_byte_rate", 0.0))
        .await;
    assert_eq!(root.append(batch(&[1])).await, Ok(3));
    root.ask(1, request(ADA, "producer_byte_rate", 1e9)).await;
    assert_eq!(produced(&held.receive(&header).await), Ok(4));
    assert_eq!(by_grpc().await, None);
}

#[tokio::test]
async fn connections_and_streams_wait_until_their_debt_is_paid() {
    // Half a second more than the burst.
    let large = || batch_of(&[0; 10_500], &[1], Compression::None, None);
    let producing = async |is_kafka| {
        let (broker, _) = limited(ADA, "producer_byte_rate", 1000.0).await;
        let (mut kafka, mut stream) = (
            log_in(&broker, "ada").await,
            ProduceStream::to(&broker).await,
        );
        let began = Instant::now();
        for batch in [large(), batch(&[1])] {
            assert!(if is_kafka {
                kafka.append(batch).await.is_ok()
            } else {
                stream.append(batch).await
            });
        }
        began.elapsed()
    };
    let subscribing = async {
        let (broker, mut root) = limited(ADA, "consumer_byte_rate", 1000.0).await;
        let (mut pushes, began) = (subscribe(&broker).await, Instant::now());
        for batch in [large(), batch(&[1])] {
            root.append(batch).await.unwrap();
            assert!(pushes.message().await.unwrap().unwrap().credit_used_bytes > 0);
        }
        began.elapsed()
    };
    let took = [
        producing(true).await,
        producing(false).await,
        subscribing.await,
    ];
    assert!(
        took.iter().all(|took| *took >= Duration::from_millis(500)),
        "{took:?}"
    );
}

#[tokio::test]
async fn a_consumer_in_debt_gets_nothing_on_a_new_connection() {
    let (broker, mut root) =
        limited(&[("client-id", Some("test"))], "consumer_byte_rate", CRAWL).await;
    root.append(batch(&[1])).await.unwrap();
    for gets_records in [true, false] {
        let answer = log_in(&broker, "ada").await.ask(12, fetch(0)).await;
        assert_eq!(answer.throttle_time_ms, LONGEST_MS);
        assert_eq!(!fetched(answer).records.0.concat().is_empty(), gets_records);
    }
}

#[tokio::test]
async fn a_share_consumer_in_debt_takes_nothing_on_a_new_connection() {
    let (broker, mut root) = limited(ADA, "consumer_byte_rate", CRAWL).await;
    set_rules(&broker, &[GROUP, TOPIC].map(|on| allow("ada", Read, on))).await;
    open_queue(&mut root).await;
    for gets_records in [true, false] {
        root.append(batch(&[1])).await.unwrap();
        let mut worker = Worker::new(log_in(&broker, "ada").await, "m").await;
        let answer = worker.ask(|_| ()).await;
        assert_eq!(answer.throttle_time_ms, LONGEST_MS);
        assert_eq!(!acquired(&answer).is_empty(), gets_records);
    }
}

#[tokio::test]
async fn requests_are_throttled_except_those_that_keep_a_member() {
    let (broker, mut root) = limited(ADA, "request_rate", CRAWL).await;
    let mut ada = log_in(&broker, "ada").await;
    assert_eq!(ada.ask(8, commit("", -1)).await.throttle_time_ms, 0);
    assert_eq!(ada.all_metadata().await.throttle_time_ms, LONGEST_MS);
    assert_eq!(exceeded_by_metadata(&broker).await.unwrap(), "request_rate");
    root.ask(1, request(ADA, "request_rate", 0.0)).await;
    assert_eq!(exceeded_by_metadata(&broker).await, None);
}

#[tokio::test]
async fn deleted_partitions_count_as_mutations() {
    let (broker, _) = limited(ADA, "controller_mutation_rate", CRAWL).await;
    let delete = message!(DeleteTopicsRequest {
        topic_names: ["t".to_owned()]
    });
    assert_eq!(
        log_in(&broker, "ada")
            .await
            .ask(5, delete)
            .await
            .throttle_time_ms,
        LONGEST_MS
    );
    let mut admin = v1::admin_service_client::AdminServiceClient::new(grpc(&broker));
    let created = admin
        .create_topic(of_ada(message!(v1::CreateTopicRequest { name: "u" })))
        .await;
    assert_eq!(exceeded_quota(created).unwrap(), "controller_mutation_rate");
}

#[tokio::test]
async fn the_quota_on_mutations_holds_inside_a_request() {
    let (broker, mut root) = limited(ADA, "controller_mutation_rate", CRAWL).await;
    let exceeded = ErrorCode::ThrottlingQuotaExceeded;
    let mut rate = CRAWL;
    let mut without_debt = async || {
        rate += CRAWL;
        root.ask(1, request(ADA, "controller_mutation_rate", rate))
            .await;
        log_in(&broker, "ada").await
    };
    let only_one_passes = |mut codes: Vec<ErrorCode>, refusal| {
        let count = codes.len();
        codes.retain(|code| *code != ErrorCode::None);
        assert_eq!(codes, vec![refusal; count - 1]);
    };
    for (version, refusal) in [(7, exceeded), (5, ErrorCode::RequestTimedOut)] {
        let names = (0..100).map(|n| format!("v{version}-{n}"));
        let answer = without_debt()
            .await
            .ask(version, new_topics(names, 3))
            .await;
        assert_eq!(answer.throttle_time_ms, LONGEST_MS);
        only_one_passes(
            answer.topics.iter().map(|one| one.error_code).collect(),
            refusal,
        );
    }
    let topics = log_in(&broker, "root").await.all_metadata().await.topics;
    let names = Vec::from_iter(topics.into_iter().map(|topic| topic.name.unwrap()));
    assert_eq!(names.len(), 3);
    let grown = names.iter().map(|name| {
        message!(CreatePartitionsTopic {
            name: name,
            count: 4
        })
    });
    let grow = message!(CreatePartitionsRequest {
        topics: Vec::from_iter(grown)
    });
    let answer = without_debt().await.ask(3, grow).await;
    only_one_passes(
        answer.results.iter().map(|one| one.error_code).collect(),
        exceeded,
    );
    let delete = message!(DeleteTopicsRequest { topic_names: names });
    let answer = without_debt().await.ask(5, delete).await;
    only_one_passes(
        answer.responses.iter().map(|one| one.error_code).collect(),
        exceeded,
    );
}

#[tokio::test]
async fn of_many_calls_at_once_only_one_goes_into_debt_and_invalid_ones_cost_nothing() {
    let (broker, _) = limited(ADA, "controller_mutation_rate", CRAWL).await;
    let admin = v1::admin_service_client::AdminServiceClient::new(grpc(&broker));
    let create = async |name: String| {
        let request = of_ada(message!(v1::CreateTopicRequest { name: name }));
        admin.clone().create_topic(request).await
    };
    let exists = ApiError::from(create("t".to_owned()).await.unwrap_err());
    assert_eq!(exists.reason, Reason::TopicAlreadyExists);
    let answers = futures::future::join_all((0..20).map(|n| create(format!("u{n}")))).await;
    assert_eq!(answers.into_iter().filter_map(exceeded_quota).count(), 19);
}

#[tokio::test]
async fn an_older_client_waits_for_its_topics() {
    let (broker, _) = limited(ADA, "controller_mutation_rate", 1.0).await;
    let (mut ada, began) = (log_in(&broker, "ada").await, Instant::now());
    // Each takes a second more than the burst.
    let answer = ada.ask(4, new_topics(["u", "v"], 11)).await;
    assert!(
        answer
            .topics
            .iter()
            .all(|one| one.error_code == ErrorCode::None)
    );
    assert!(began.elapsed() >= Duration::from_secs(1));
}

#[tokio::test]
async fn idle_logins_beyond_a_users_limit_take_no_place_from_others() {
    let broker = start_closed(builder().configure(|config| {
        config.server.kafka.max_connections = 3;
        config.server.client.max_connections = 3;
    }))
    .await;
    let mut root = log_in(&broker, "root").await;
    root.ask(1, request(ADA, "max_connections", 1.0)).await;
    let (mut kafka, mut channels, mut logins) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..4 {
        kafka.push(log_in(&broker, "ada").await);
        let (by_header, by_sasl) = (grpc(&broker), grpc(&broker));
        let mut auth = v1::auth_service_client::AuthServiceClient::new(by_header.clone());
        let refused = exceeded_quota(auth.who_am_i(of_ada(Default::default())).await);
        assert_eq!(refused.unwrap(), "max_connections");
        let login = message!(v1::LoginRequest {
            mechanism: "PLAIN",
            message: format!("\0ada\0{PASSWORD}")
        });
        let requests = futures::stream::iter([login]).chain(futures::stream::pending());
        let mut auth = v1::auth_service_client::AuthServiceClient::new(by_sasl.clone());
        let mut answers = auth.login(requests).await.unwrap().into_inner();
        answers.message().await.unwrap().unwrap();
        channels.extend([by_header, by_sasl]);
        logins.push(answers);
    }
    log_in(&broker, "bob").await.all_metadata().await;
    let mut auth = v1::auth_service_client::AuthServiceClient::new(grpc(&broker));
    auth.who_am_i(of_user("bob", Default::default()))
        .await
        .unwrap();
    let mut waiting = kafka.remove(1);
    waiting.send(12, MetadataRequest::default()).await;
    assert_eq!(waiting.frame().await, None);
    kafka[0].all_metadata().await;
}

#[tokio::test]
async fn a_user_in_debt_creates_no_topic_by_naming_it() {
    let (broker, mut root) = limited(ADA, "controller_mutation_rate", CRAWL).await;
    let mut ada = log_in(&broker, "ada").await;
    let mut exists = async |name| {
        ada.ask(12, about(name, true)).await;
        root.ask(12, about(name, false)).await.topics[0].error_code == ErrorCode::None
    };
    eventually(async || exists("first").await.then_some(())).await;
    assert!(!exists("second").await);
}

#[tokio::test]
async fn a_connection_beyond_the_limit_is_refused_until_another_closes() {
    let (broker, _) = limited(ADA, "max_connections", 1.0).await;
    let (mut first, mut second) = (log_in(&broker, "ada").await, log_in(&broker, "ada").await);
    first.all_metadata().await;
    second.send(12, MetadataRequest::default()).await;
    assert_eq!(second.frame().await, None);
    assert_eq!(
        exceeded_by_metadata(&broker).await.unwrap(),
        "max_connections"
    );
    first.all_metadata().await;
    drop(first);
    eventually(async || exceeded_by_metadata(&broker).await.is_none().then_some(())).await;
}

#[tokio::test]
async fn an_address_that_connects_too_often_keeps_its_open_connections() {
    let (broker, mut root) = limited(
        &[("ip", Some("127.0.0.1"))],
        "connection_creation_rate",
        CRAWL,
    )
    .await;
    for is_served in [true, false] {
        let mut kafka = Connection::to(&broker).await;
        kafka.send(0, ApiVersionsRequest::default()).await;
        assert_eq!(kafka.frame().await.is_some(), is_served);
    }
    assert_eq!(root.all_metadata().await.throttle_time_ms, 0);
}

#[tokio::test]
async fn filters_select_quotas_and_unusable_ones_are_refused() {
    let (_broker, mut root) = limited(ADA, "producer_byte_rate", 1.0).await;
    root.ask(
        1,
        request(
            &[("user", None), ("client-id", Some("a"))],
            "request_rate",
            1.0,
        ),
    )
    .await;
    for (match_type, name, strict, count) in [
        (0_i8, Some("ada"), false, 1),
        (1, None, false, 1),
        (1, None, true, 0),
        (2, None, false, 2),
    ] {
        let user = message!(QuotaFilterComponent {
            entity_type: "user",
            match_type: match_type,
            r#match: name.map(str::to_owned)
        });
        let filter = message!(DescribeClientQuotasRequest {
            components: [user],
            strict: strict
        });
        assert_eq!(root.ask(1, filter).await.entries.unwrap().len(), count);
    }
    for bad in [
        request(ADA, "request_percentage", 1.0),
        request(ADA, "request_rate", f64::NAN),
        request(&[], "request_rate", 1.0),
        request(&[("ip", Some("nowhere"))], "connection_creation_rate", 1.0),
    ] {
        assert_eq!(
            root.ask(1, bad).await.entries[0].error_code,
            ErrorCode::InvalidRequest
        );
    }
}
