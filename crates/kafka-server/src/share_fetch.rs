//! ShareFetch and ShareAcknowledge: a member of a share group takes records and settles them.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_access::Method;
use highwater_kafka::messages::{
    AcquiredRecords, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
    ShareAcknowledgeResponsePartition, ShareAcknowledgeTopicResponse, ShareFetchRequest,
    ShareFetchResponse, ShareFetchResponsePartition, ShareFetchableTopicResponse, ShareTopic,
};
use highwater_kafka::{ApiKey, RecordBatches};
use highwater_net::budget::Charge;
use highwater_operations::{
    Acknowledgement, Exchange, Granted, Groups, Operations, PartOutcome, PartitionName, QueuePart,
    TakeForm, TakeLimits, Taken,
};
use highwater_proto::{ApiError, Reason, TopicIdPartition};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::call::Call;
use super::dispatch::Request;
use super::fetch::at_most;
use super::frames::{Disconnect, Response};
use super::items::{self, invalid_request};
use super::metadata::LeaderHints;
use super::share_sessions::{FINAL_EPOCH, INITIAL_EPOCH, OwnSessions, Refusal, SessionId};
use super::{acknowledgements, ids};

/// A fetch that gets no records takes so long, if its wait allows that. Clients fetch again at
/// once, whatever has ended the wait.
const LEAST_WAIT: Duration = Duration::from_millis(50);

/// The partitions that a request names, each with its acknowledgements or what is wrong with them.
type Named = BTreeMap<TopicIdPartition, Result<Vec<Acknowledgement>, ApiError>>;

/// Either request.
struct Asked {
    id: SessionId,
    epoch: i32,
    named: Named,
    added: Vec<TopicIdPartition>,
    forgotten: Vec<TopicIdPartition>,
    /// `None`: it takes no records.
    take: Option<TakeLimits>,
}

struct Answer {
    /// Those that the request names, and those with records or an error; in order.
    partitions: Vec<(TopicIdPartition, Outcome)>,
    lock_ms: i32,
    memory: Charge,
}

struct Outcome {
    settled: Result<(), ApiError>,
    taken: Result<Taken, ApiError>,
}

/// ShareFetch. Its wait for records ends with `interruption`.
pub(super) async fn fetch(
    operations: &Operations,
    sessions: &OwnSessions,
    request: Request,
    interruption: CancellationToken,
) -> Result<Response, Disconnect> {
    let (call, body): (_, ShareFetchRequest) = (&request.call, request.decode()?);
    let wait_ms = at_most(body.max_wait_ms, operations.config.fetch.max_wait_ms);
    let began = Instant::now();
    let deadline = began + Duration::from_millis(wait_ms);
    let asked = Asked::of_fetch(operations, call, body, deadline);
    let takes = asked.as_ref().is_ok_and(|asked| asked.take.is_some());
    let answer = exchange(operations, sessions, call, asked, &interruption).await;
    let is_in_vain = match &answer {
        Ok(answer) => takes && !answer.has_records(),
        Err(Refusal::NoRoom(_) | Refusal::NoRoomForUser(_)) => {
            (interruption.run_until_cancelled(sleep_until(deadline))).await;
            true
        }
        Err(_) => false,
    };
    let earliest = deadline.min(began + LEAST_WAIT);
    if is_in_vain && Instant::now() < earliest {
        sleep_until(earliest).await;
    }
    let (mut response, mut memory) = (ShareFetchResponse::default(), None);
    match answer {
        Ok(answer) => {
            let mut hints = LeaderHints::new(&operations.cluster, call);
            response.responses = by_topic(
                answer.partitions,
                |index, outcome| fetched(call, &mut hints, index, outcome),
                |topic_id, partitions| ShareFetchableTopicResponse {
                    topic_id,
                    partitions,
                },
            );
            response.node_endpoints = hints.endpoints;
            response.acquisition_lock_timeout_ms = answer.lock_ms;
            memory = Some(answer.memory);
        }
        Err(refusal) => {
            response.error_code = refusal.code(call);
            response.error_message = Some(refusal.to_string());
        }
    }
    response.throttle_time_ms = call.throttle();
    Ok(Response::paid(request.header.response(&response)?, memory))
}

/// ShareAcknowledge.
pub(super) async fn acknowledge(
    operations: &Operations,
    sessions: &OwnSessions,
    request: Request,
) -> Result<Response, Disconnect> {
    let (call, body): (_, ShareAcknowledgeRequest) = (&request.call, request.decode()?);
    let asked = Asked::of_acknowledge(operations, call, &body);
    let never = CancellationToken::new();
    let answer = exchange(operations, sessions, call, asked, &never).await;
    let mut response = ShareAcknowledgeResponse::default();
    match answer {
        Ok(answer) => {
            let mut hints = LeaderHints::new(&operations.cluster, call);
            response.responses = by_topic(
                answer.partitions,
                |index, outcome| acknowledged(call, &mut hints, index, outcome.settled),
                |topic_id, partitions| ShareAcknowledgeTopicResponse {
                    topic_id,
                    partitions,
                },
            );
            response.node_endpoints = hints.endpoints;
            response.acquisition_lock_timeout_ms = answer.lock_ms;
        }
        Err(refusal) => {
            response.error_code = refusal.code(call);
            response.error_message = Some(refusal.to_string());
        }
    }
    response.throttle_time_ms = call.throttle();
    Response::of(&request.header, &response, &operations.budget)
}

impl Asked {
    fn of_fetch(
        operations: &Operations,
        call: &Call,
        request: ShareFetchRequest,
        deadline: Instant,
    ) -> Result<Self, Refusal> {
        let id = session_id(call, &request.group_id, &request.member_id)?;
        let epoch = request.share_session_epoch;
        let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
        if epoch == INITIAL_EPOCH && partitions.any(|it| !it.acknowledgement_batches.is_empty()) {
            let problem = "a request that opens a share session cannot acknowledge records";
            return Err(invalid_request(problem).into());
        }
        let take = take_limits(&request, deadline)?;
        let named = named(operations, &request.topics, request.is_renew_ack)?;
        let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
            let indexes = topic.partitions.iter();
            indexes.map(move |index| ids::identity(topic.topic_id, *index))
        });
        Ok(Self {
            id,
            epoch,
            added: named.keys().copied().collect(),
            named,
            forgotten: forgotten.collect(),
            take,
        })
    }

    fn of_acknowledge(
        operations: &Operations,
        call: &Call,
        request: &ShareAcknowledgeRequest,
    ) -> Result<Self, Refusal> {
        let id = session_id(call, &request.group_id, &request.member_id)?;
        if request.share_session_epoch == INITIAL_EPOCH {
            return Err(Refusal::WrongEpoch);
        }
        Ok(Self {
            id,
            epoch: request.share_session_epoch,
            named: named(operations, &request.topics, request.is_renew_ack)?,
            added: Vec::new(),
            forgotten: Vec::new(),
            take: None,
        })
    }
}

fn session_id(
    call: &Call,
    group: &Option<String>,
    member: &Option<String>,
) -> Result<SessionId, ApiError> {
    let group = group.as_deref().unwrap_or_default();
    let member = member.as_deref().unwrap_or_default();
    let (group, member) = Groups::share_member(&call.caller, group, member)?;
    let login = call.caller.login();
    Ok(SessionId {
        user: (login.method != Method::None).then(|| login.principal.clone()),
        group,
        member,
    })
}

/// The first record is answered at once, whatever `min_bytes` says: its lock is running.
fn take_limits(
    request: &ShareFetchRequest,
    deadline: Instant,
) -> Result<Option<TakeLimits>, ApiError> {
    let limits = [
        request.max_wait_ms,
        request.min_bytes,
        request.max_bytes,
        request.max_records,
    ];
    if request.is_renew_ack && limits != [0; 4] {
        return Err(invalid_request(
            "a fetch that renews locks takes no records: set its wait and its limits to 0",
        ));
    }
    let form = match request.share_acquire_mode {
        0 => TakeForm::WholeBatches,
        1 => TakeForm::Batches,
        other => return Err(invalid_request(format!("there is no acquire mode {other}"))),
    };
    let takes = request.max_records > 0 && request.share_session_epoch != FINAL_EPOCH;
    // As in Kafka, a fetch of no bytes waits, and gets nothing.
    let max_bytes = u32::try_from(request.max_bytes).unwrap_or(0);
    Ok(takes.then_some(TakeLimits {
        max_records: request.max_records.unsigned_abs() * u32::from(max_bytes > 0),
        max_bytes,
        form,
        deadline,
    }))
}

fn named(operations: &Operations, topics: &[ShareTopic], renews: bool) -> Result<Named, ApiError> {
    let count = topics.iter().map(|topic| topic.partitions.len()).sum();
    operations.reader.check_count(count)?;
    let mut named = Named::new();
    for topic in topics {
        for one in &topic.partitions {
            let partition = ids::identity(topic.topic_id, one.partition_index);
            let decoded = acknowledgements::decode(&one.acknowledgement_batches, renews);
            if named.insert(partition, decoded).is_some() {
                return Err(invalid_request("the request names a partition twice"));
            }
        }
    }
    Ok(named)
}

/// Makes a request in its session.
async fn exchange(
    operations: &Operations,
    sessions: &OwnSessions,
    call: &Call,
    asked: Result<Asked, Refusal>,
    interruption: &CancellationToken,
) -> Result<Answer, Refusal> {
    let mut asked = asked?;
    let turn = sessions.follow(&asked.id, asked.epoch, &asked.added, &asked.forgotten)?;
    let fetched: &[TopicIdPartition] = match asked.take {
        Some(_) => &turn.fetched,
        None => &[],
    };
    let (order, parts) = parts(&mut asked.named, fetched);
    let request = Exchange {
        group: &asked.id.group,
        holder: turn.holder,
        parts,
        take: asked.take,
    };
    let queues = &operations.queues;
    let exchanged = (queues.exchange_until(&call.caller, request, interruption)).await?;
    drop(turn);
    let outcomes = order.into_iter().zip(exchanged.parts);
    let outcomes = outcomes.filter_map(|((partition, acknowledges), part)| {
        let decoded = asked.named.remove(&partition);
        let is_named = decoded.is_some();
        let outcome = Outcome::new(part, acknowledges, decoded.and_then(Result::err));
        let is_news = outcome.taken.is_err() || outcome.has_records();
        (is_named || is_news).then_some((partition, outcome))
    });
    Ok(Answer {
        partitions: outcomes.collect(),
        lock_ms: exchanged.lock_ms.cast_signed(),
        memory: exchanged.charge,
    })
}

/// The named and the fetched partitions in order, each with whether it has acknowledgements; and
/// their parts, to which those are moved.
fn parts(
    named: &mut Named,
    fetched: &[TopicIdPartition],
) -> (Vec<(TopicIdPartition, bool)>, Vec<QueuePart<'static>>) {
    let mut all = Vec::from_iter(named.keys().chain(fetched).copied());
    all.sort();
    all.dedup();
    let part = |partition: TopicIdPartition| {
        let acknowledgements = match named.get_mut(&partition) {
            Some(Ok(decoded)) => std::mem::take(decoded),
            _ => Vec::new(),
        };
        let acknowledges = !acknowledgements.is_empty();
        let part = QueuePart {
            partition: Ok(PartitionName {
                topic: "",
                topic_id: Some(partition.topic),
                partition: partition.index.0,
            }),
            acknowledgements,
            takes: fetched.binary_search(&partition).is_ok(),
        };
        ((partition, acknowledges), part)
    };
    all.into_iter().map(part).unzip()
}

impl Answer {
    fn has_records(&self) -> bool {
        (self.partitions.iter()).any(|(_, outcome)| outcome.has_records())
    }
}

impl Outcome {
    /// A session's acknowledgements in a partition fail together, so the first error stands for
    /// all.
    fn new(part: PartOutcome, acknowledges: bool, malformed: Option<ApiError>) -> Self {
        let error = match part.settled {
            _ if !acknowledges => malformed,
            Ok(failed) => failed.into_iter().next().map(|(_, error)| error),
            Err(error) => Some(error),
        };
        Self {
            settled: error.map_or(Ok(()), Err),
            taken: match part.taken {
                // Clients know no code for a broker that is busy.
                Err(error) if error.reason == Reason::Throttled => Ok(Taken::default()),
                taken => taken,
            },
        }
    }

    fn has_records(&self) -> bool {
        (self.taken.as_ref()).is_ok_and(|taken| !taken.granted.is_empty())
    }
}

/// Nests sorted partitions under the ids of their topics.
fn by_topic<P, T>(
    outcomes: Vec<(TopicIdPartition, Outcome)>,
    mut partition: impl FnMut(i32, Outcome) -> P,
    topic: impl Fn(Uuid, Vec<P>) -> T,
) -> Vec<T> {
    let mut topics = BTreeMap::<Uuid, Vec<P>>::new();
    for (id, outcome) in outcomes {
        let partitions = topics.entry(id.topic.0).or_default();
        partitions.push(partition(id.index.0.cast_signed(), outcome));
    }
    let topics = topics.into_iter();
    topics.map(|(id, all)| topic(id, all)).collect()
}

fn fetched(
    call: &Call,
    hints: &mut LeaderHints<'_>,
    partition_index: i32,
    outcome: Outcome,
) -> ShareFetchResponsePartition {
    let (error_code, error_message) = items::status(call, &outcome.taken);
    let settled = acknowledged(call, hints, partition_index, outcome.settled);
    let (taken, current_leader) = match outcome.taken {
        Ok(taken) => (taken, settled.current_leader),
        Err(error) => (Taken::default(), hints.leader_in(&error)),
    };
    ShareFetchResponsePartition {
        partition_index,
        error_code,
        error_message,
        acknowledge_error_code: settled.error_code,
        acknowledge_error_message: settled.error_message,
        current_leader,
        acquired_records: taken.granted.iter().map(acquired).collect(),
        records: RecordBatches(taken.batches),
    }
}

fn acquired(granted: &Granted) -> AcquiredRecords {
    AcquiredRecords {
        first_offset: ids::offset(granted.offsets.start),
        last_offset: ids::offset(granted.offsets.end) - 1,
        delivery_count: granted.deliveries.try_into().unwrap_or(i16::MAX),
    }
}

fn acknowledged(
    call: &Call,
    hints: &mut LeaderHints<'_>,
    partition_index: i32,
    settled: Result<(), ApiError>,
) -> ShareAcknowledgeResponsePartition {
    let mut response = ShareAcknowledgeResponsePartition {
        partition_index,
        ..Default::default()
    };
    if let Err(error) = settled {
        response.error_code = call.code_of(ApiKey::ShareAcknowledge, &error);
        response.current_leader = hints.leader_in(&error);
        response.error_message = Some(error.message);
    }
    response
}
