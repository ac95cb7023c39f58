//! Fetch. The batches of a response are slices of their segments.

use std::collections::HashSet;
use std::pin::{Pin, pin};
use std::time::Duration;

use highwater_kafka::RecordBatches;
use highwater_kafka::messages::{
    AbortedTransaction, FetchPartition, FetchRequest, FetchResponse, FetchResponsePartition,
    FetchableTopicResponse,
};
use highwater_net::budget::Charge;
use highwater_operations::Operations;
use highwater_operations::{
    FilteredBy, Form, Found, Isolation, Leaderless, PartitionName, PartitionReader, PollLimits,
    Polled, ReadFrom, Reader,
};
use highwater_proto::ApiError;
use tokio::sync::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

use super::call::Call;
use super::dispatch::Request;
use super::fetch_session::{Session, Told};
use super::frames::{Disconnect, Response};
use super::gap::GapAnswer;
use super::metadata::LeaderHints;
use super::{ids, items, offsets_topic};

/// Responses leave this part of the memory to producers, and each takes at most this part of the
/// rest: clients ask for 50 MiB by default. One batch is always served.
const MEMORY_PART: u64 = 4;

/// A partition that a fetch asks for.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub(super) topic: &'a str,
    pub(super) topic_id: Uuid,
    pub(super) partition: &'a FetchPartition,
}

impl Wanted<'_> {
    pub(super) fn all(request: &FetchRequest) -> impl Iterator<Item = Wanted<'_>> {
        request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| Wanted {
                topic: &topic.topic,
                topic_id: topic.topic_id,
                partition,
            })
        })
    }
}

/// One request, and its response so far.
struct Fetch<'a> {
    operations: &'a Operations,
    call: &'a Call,
    request: &'a FetchRequest,
    sends_files: bool,
    deadline: Instant,
    hints: LeaderHints<'a>,
    topics: Vec<FetchableTopicResponse>,
    memory: Option<Charge>,
}

/// `session` is that of the request's connection.
pub(super) async fn answer(
    operations: &Operations,
    session: &Mutex<Option<Session>>,
    request: Request,
) -> Result<Response, Disconnect> {
    let (call, body): (_, FetchRequest) = (&request.call, request.decode()?);
    let refuse = |error_code| {
        let response = FetchResponse {
            error_code,
            ..Default::default()
        };
        Response::of(&request.header, &response, &operations.budget)
    };
    let is_offsets = offsets_topic::recognizer(&operations.cluster);
    let reads_offsets = body
        .topics
        .iter()
        .any(|it| is_offsets(&it.topic, it.topic_id));
    let budget = (!reads_offsets).then_some(&call.port.sessions);
    let mut kept = session.lock().await;
    let session = match Session::follow(&mut kept, &body, call.version, budget) {
        Ok(is_in_session) => kept.as_mut().filter(|_| is_in_session),
        Err(code) => return refuse(code),
    };
    let count = session
        .as_ref()
        .map_or_else(|| Wanted::all(&body).count(), |it| it.len());
    if let Err(error) = operations.reader.check_count(count) {
        *kept = None;
        return refuse(call.code(&error));
    }
    let wait_ms = at_most(body.max_wait_ms, operations.config.fetch.max_wait_ms);
    let mut fetch = Fetch {
        operations,
        call,
        request: &body,
        sends_files: request.sends_files,
        deadline: Instant::now() + Duration::from_millis(wait_ms),
        hints: LeaderHints::new(&operations.cluster, call),
        topics: Vec::new(),
        memory: None,
    };
    let session_id = session.as_ref().map_or(0, |session| session.id);
    if let Some(session) = session {
        let mut topics = Vec::new();
        let tell = |_, wanted: Wanted<'_>, response| push(&mut topics, wanted, response);
        fetch.in_session(session, tell).await;
        fetch.topics = topics;
    } else if let Some((session, tags)) =
        budget.and_then(|budget| Session::imply(&mut kept, &body, (call.version, count), budget))
    {
        fetch.in_implicit_session(session, &tags).await;
    } else {
        let is_offsets = |it: Wanted<'_>| reads_offsets && is_offsets(it.topic, it.topic_id);
        fetch.in_full(is_offsets).await;
    }
    let response = FetchResponse {
        session_id,
        responses: fetch.topics,
        node_endpoints: fetch.hints.endpoints,
        throttle_time_ms: call.throttle(),
        ..Default::default()
    };
    Ok(Response::paid(
        request.header.response(&response)?,
        fetch.memory,
    ))
}

impl Fetch<'_> {
    /// Answers each partition of the request, in their order.
    async fn in_full(&mut self, is_offsets: impl Fn(Wanted<'_>) -> bool) {
        let (operations, call, request) = (self.operations, self.call, self.request);
        let (mut readers, mut of_offsets, mut seen) = (Vec::new(), Vec::new(), HashSet::new());
        let mut room = self.limits().max_bytes;
        for wanted in Wanted::all(request) {
            if is_offsets(wanted) {
                let reading = offsets_topic::read(&operations.groups, call, wanted, &mut room);
                let (response, wait) = Box::pin(reading).await;
                self.deadline = self.deadline.min(Instant::now() + wait);
                of_offsets.push(response);
                continue;
            }
            let opened = open(&operations.reader, call, request, wanted);
            readers.push(
                opened.and_then(|opened| match seen.insert(opened.partition()) {
                    true => Ok(opened),
                    false => Err(items::repeated()),
                }),
            );
        }
        let polled = self.poll(&readers, pin!(std::future::pending())).await;
        let (mut polled, mut of_offsets) = (polled.into_iter().flatten(), of_offsets.into_iter());
        let isolation = ids::isolation(request.isolation_level);
        for wanted in Wanted::all(request) {
            let answer =
                |polled| partition(call, &mut self.hints, isolation, wanted.partition, polled);
            let response = match is_offsets(wanted) {
                true => of_offsets.next(),
                false => polled.next().map(answer),
            };
            push(
                &mut self.topics,
                wanted,
                response.expect("each partition has a response"),
            );
        }
    }

    /// The same, but looks only at the partitions that may have news. `tags` are theirs.
    async fn in_implicit_session(&mut self, session: &mut Session, tags: &[usize]) {
        let mut news = Vec::new();
        let tell = |tag, _: Wanted<'_>, response| news.push((tag, response));
        self.in_session(session, tell).await;
        // News come in the order of the request.
        let mut news = news.into_iter().peekable();
        let isolation = ids::isolation(self.request.isolation_level);
        let mut tags = tags.iter();
        let topics = self.request.topics.iter();
        for topic in topics.filter(|topic| !topic.partitions.is_empty()) {
            let answer = |(wanted, tag): (_, &usize)| match news.next_if(|it| it.0 == *tag) {
                Some((_, response)) => response,
                None => without_records(wanted, isolation, session.told(*tag)),
            };
            self.topics.push(FetchableTopicResponse {
                topic: topic.topic.clone(),
                topic_id: topic.topic_id,
                partitions: topic.partitions.iter().zip(&mut tags).map(answer).collect(),
            });
        }
    }

    /// Gives the partitions of a session that have news to `tell`.
    async fn in_session(
        &mut self,
        session: &mut Session,
        tell: impl FnMut(usize, Wanted<'_>, FetchResponsePartition),
    ) {
        let (reader, call, request) = (&self.operations.reader, self.call, self.request);
        let polled = loop {
            let readers = session.open_due(|wanted| open(reader, call, request, wanted));
            if let Some(polled) = self.poll(&readers, pin!(session.another_changes())).await {
                break polled;
            }
        };
        let (mut polled, isolation) = (polled.into_iter(), ids::isolation(request.isolation_level));
        let answer = |wanted: Wanted<'_>| {
            let polled = polled.next().expect("each partition has a response");
            let is_pending = polled.outcome.as_ref().is_ok_and(|read| {
                matches!(read.found, Found::Awaits(_))
                    || read.next_offset < isolation.end(read.marks)
            });
            let response = partition(call, &mut self.hints, isolation, wanted.partition, polled);
            (response, is_pending)
        };
        session.conclude(answer, tell);
    }

    fn limits(&self) -> PollLimits {
        let Reader { config, budget, .. } = &*self.operations.reader;
        let kept = budget.total_bytes() / MEMORY_PART;
        let affordable = budget.free_bytes().saturating_sub(kept) / MEMORY_PART;
        let max_bytes = at_most(self.request.max_bytes, config.fetch.max_bytes);
        let max_bytes = max_bytes.min(affordable).max(1);
        PollLimits {
            min_bytes: at_most(self.request.min_bytes, config.fetch.max_bytes).min(max_bytes),
            max_bytes,
            deadline: self.deadline,
            leaderless: Leaderless::Fails,
        }
    }

    /// What each partition has, in their order. `None` if the wait was interrupted.
    async fn poll(
        &mut self,
        readers: &[Result<PartitionReader, ApiError>],
        interruption: Pin<&mut (dyn Future<Output = ()> + Send)>,
    ) -> Option<Vec<Polled>> {
        let reader = &self.operations.reader;
        let polling = reader.poll_until(readers, self.limits(), Form::Batches, interruption);
        Some(match polling.await? {
            Ok(answer) => {
                if self.sends_files {
                    #[cfg(target_os = "linux")]
                    reader.prepare_sendfile(readers, &answer.partitions).await;
                }
                self.memory = Some(answer.charge);
                answer.partitions
            }
            Err(error) => {
                // Clients fetch again at once.
                tokio::time::sleep(error.retry_after.unwrap_or_default()).await;
                let failed = |_| Polled {
                    marks: None,
                    outcome: Err(error.clone()),
                };
                readers.iter().map(failed).collect()
            }
        })
    }
}

/// A limit of a request, within the broker's.
pub(super) fn at_most(asked: i32, most: u32) -> u64 {
    asked.max(0).unsigned_abs().min(most).into()
}

/// Adds a partition to the last topic, or to a new one if that is another.
fn push(
    topics: &mut Vec<FetchableTopicResponse>,
    wanted: Wanted<'_>,
    partition: FetchResponsePartition,
) {
    match topics.last_mut() {
        Some(last) if last.topic == wanted.topic && last.topic_id == wanted.topic_id => {
            last.partitions.push(partition);
        }
        _ => topics.push(FetchableTopicResponse {
            topic: wanted.topic.to_owned(),
            topic_id: wanted.topic_id,
            partitions: vec![partition],
        }),
    }
}

fn open(
    reader: &Reader,
    call: &Call,
    request: &FetchRequest,
    Wanted {
        topic,
        topic_id,
        partition: wanted,
    }: Wanted<'_>,
) -> Result<PartitionReader, ApiError> {
    let from = ReadFrom {
        partition: PartitionName {
            topic_id: ids::topic_id(topic_id),
            ..ids::partition(topic, wanted.partition)
        },
        // A negative offset becomes one that is out of range.
        offset: wanted.fetch_offset.cast_unsigned(),
        max_bytes: wanted.partition_max_bytes.max(1).unsigned_abs(),
        known_epoch: ids::known_term(wanted.current_leader_epoch),
        allow_follower: false,
        isolation: ids::isolation(request.isolation_level),
        filtered_by: FilteredBy::Client,
    };
    let mut opened = reader.open(&call.caller, from)?;
    opened.waits_in_gaps = GapAnswer::to(call.version, from.offset) == GapAnswer::Nothing;
    if !request.rack_id.is_empty() {
        reader.prefer_rack(&call.caller, &mut opened, &request.rack_id);
    }
    Ok(opened)
}

fn without_records(
    wanted: &FetchPartition,
    isolation: Isolation,
    offsets: Option<Told>,
) -> FetchResponsePartition {
    let [high_watermark, last_stable_offset, log_start_offset] = offsets.unwrap_or([-1; 3]);
    FetchResponsePartition {
        partition_index: wanted.partition,
        high_watermark,
        last_stable_offset,
        log_start_offset,
        // Clients that read uncommitted records expect null.
        aborted_transactions: (isolation == Isolation::Committed).then(Vec::new),
        ..Default::default()
    }
}

fn partition(
    call: &Call,
    hints: &mut LeaderHints<'_>,
    isolation: Isolation,
    wanted: &FetchPartition,
    polled: Polled,
) -> FetchResponsePartition {
    let read = match polled.outcome {
        Ok(read) => read,
        Err(error) => {
            return FetchResponsePartition {
                error_code: call.code(&error),
                current_leader: hints.leader_in(&error),
                ..without_records(wanted, isolation, None)
            };
        }
    };
    let marks = read.marks;
    let offsets = [
        marks.high_watermark,
        marks.last_stable_offset,
        marks.log_start,
    ];
    let mut response = without_records(wanted, isolation, Some(offsets.map(ids::offset)));
    if let Some(list) = &mut response.aborted_transactions {
        list.extend(read.aborted.iter().map(|aborted| AbortedTransaction {
            producer_id: aborted.producer_id.0,
            first_offset: ids::offset(aborted.first_offset),
        }));
    }
    let from = wanted.fetch_offset.cast_unsigned();
    match read.found {
        Found::Batches(batches) => response.records = RecordBatches(batches),
        Found::Nearer(broker) => response.preferred_read_replica = ids::node_id(broker),
        Found::Nothing if read.next_offset.0 > from => {
            let batch = GapAnswer::to(call.version, from).batch(from..read.next_offset.0);
            response.records = RecordBatches(batch.into_iter().collect());
        }
        Found::Nothing | Found::Awaits(_) | Found::Loading | Found::Records(_) => {}
    }
    response
}
