//! Fetch requests: a long poll over several partitions. Subscriptions are in
//! [`subscribe`](super::subscribe).

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_config::FetchConfig;
use highwater_net::AnswerCharges;
use highwater_net::access::Caller;
use highwater_operations::{
    FilteredBy, Form, Found, Isolation, Leaderless, Marks, PartitionReader, PollLimits, Polled,
    ReadFrom, Reader,
};
use highwater_proto::{ApiError, v1};
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};
use v1::fetched_partition::Data;

use super::decode::{caller, invalid, isolation, partition};
use super::encode::{record, topic_id};
use super::subscribe::{Subscription, SubscriptionStream};

/// The fetch service.
#[derive(Clone)]
pub(crate) struct Fetch(pub(crate) Arc<Reader>);

impl Fetch {
    pub(crate) async fn fetch(
        &self,
        request: Request<v1::FetchRequest>,
    ) -> Result<Response<v1::FetchResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        check(&self.0.config.fetch, &request)?;
        let limits = PollLimits {
            min_bytes: u64::from(request.min_bytes),
            max_bytes: u64::from(request.max_bytes),
            deadline: Instant::now() + Duration::from_millis(u64::from(request.max_wait_ms)),
            leaderless: Leaderless::Waits,
        };
        let form = form(request.format, request.accepts_gaps)?;
        let wanted = &request.partitions;
        let isolation = isolation(request.isolation)?;
        let readers = open(&self.0, &caller, request.allow_follower, isolation, wanted)?;
        let answer = self.0.poll(&readers, limits, form).await?;
        let partitions: Vec<_> = request
            .partitions
            .iter()
            .zip(&readers)
            .zip(answer.partitions)
            .map(|((wanted, reader), polled)| encode(wanted, reader.as_ref().ok(), polled))
            .collect();
        count_errors(&self.0, "Fetch", &partitions);
        let mut response = Response::new(v1::FetchResponse { partitions });
        let charges = AnswerCharges::default();
        charges.add(answer.charge);
        response.extensions_mut().insert(charges);
        Ok(response)
    }

    pub(crate) async fn subscribe(
        &self,
        request: Request<Streaming<v1::SubscribeRequest>>,
    ) -> Result<Response<SubscriptionStream>, Status> {
        let caller = caller(&request)?;
        let subscription = Subscription::new(Arc::clone(&self.0), caller, request.into_inner());
        let charges = subscription.charges();
        let mut response = Response::new(subscription.into_stream());
        response.extensions_mut().insert(charges);
        Ok(response)
    }
}

/// Opens the partitions of a request.
///
/// # Errors
/// For the request as a whole: too many partitions, or one of them twice.
pub(super) fn open(
    reader: &Reader,
    caller: &Caller,
    allow_follower: bool,
    isolation: Isolation,
    wanted: &[v1::FetchPartition],
) -> Result<Vec<Result<PartitionReader, ApiError>>, ApiError> {
    reader.check_count(wanted.len())?;
    let mut seen = HashSet::with_capacity(wanted.len());
    let mut readers = Vec::with_capacity(wanted.len());
    for wanted in wanted {
        let opened = partition(wanted.partition.as_ref()).and_then(|partition| {
            let from = ReadFrom {
                partition,
                offset: wanted.offset,
                max_bytes: wanted.max_bytes,
                known_epoch: wanted.leader_epoch,
                allow_follower,
                isolation,
                filtered_by: FilteredBy::Broker,
            };
            reader.open(caller, from)
        });
        if let Ok(opened) = &opened
            && !seen.insert(opened.partition())
        {
            let (index, topic) = (opened.index(), opened.topic());
            let problem = format!("partition {index} of topic {topic} is asked for twice");
            return Err(invalid(problem));
        }
        readers.push(opened);
    }
    Ok(readers)
}

/// The form of records that is asked for.
///
/// # Errors
/// `INVALID_REQUEST` for an unknown one.
pub(super) fn form(format: i32, accepts_gaps: bool) -> Result<Form, ApiError> {
    match v1::RecordFormat::try_from(format) {
        Ok(v1::RecordFormat::Unspecified | v1::RecordFormat::Batches) => Ok(if accepts_gaps {
            Form::Batches
        } else {
            Form::DenseBatches
        }),
        Ok(v1::RecordFormat::Records) => Ok(Form::Records),
        Err(_) => Err(invalid(format!(
            "`format` is {format}, which is not a known value"
        ))),
    }
}

/// Counts the errors of partitions in an answer.
pub(super) fn count_errors(reader: &Reader, method: &str, partitions: &[v1::FetchedPartition]) {
    for error in partitions.iter().filter_map(|one| one.error.as_ref()) {
        let requests = &reader.metrics.requests;
        requests.failed_with(method, &error.reason);
    }
}

/// What one partition answers.
fn encode(
    wanted: &v1::FetchPartition,
    reader: Option<&PartitionReader>,
    polled: Polled,
) -> v1::FetchedPartition {
    let nothing = v1::FetchedPartition {
        partition: reader.map_or_else(|| wanted.partition.clone(), |reader| Some(name(reader))),
        next_offset: wanted.offset,
        ..v1::FetchedPartition::default()
    };
    let nothing = match polled.marks {
        Some(marks) => with_marks(nothing, marks),
        None => nothing,
    };
    match polled.outcome {
        Ok(read) => v1::FetchedPartition {
            data: data(read.found),
            next_offset: read.next_offset.0,
            ..nothing
        },
        Err(error) => v1::FetchedPartition {
            error: Some(error.into()),
            ..nothing
        },
    }
}

/// A partition with its topic's name and id.
pub(super) fn name(reader: &PartitionReader) -> v1::TopicPartition {
    v1::TopicPartition {
        topic: reader.topic().to_owned(),
        topic_id: topic_id(reader.partition().topic),
        partition: reader.index().0,
    }
}

pub(super) fn with_marks(answer: v1::FetchedPartition, marks: Marks) -> v1::FetchedPartition {
    v1::FetchedPartition {
        high_watermark: marks.high_watermark.0,
        last_stable_offset: Some(marks.last_stable_offset.0),
        log_start_offset: marks.log_start.0,
        leader_epoch: marks.leader_epoch,
        ..answer
    }
}

pub(super) fn data(found: Found) -> Option<Data> {
    match found {
        Found::Nothing | Found::Awaits(_) | Found::Loading | Found::Nearer(_) => None,
        Found::Batches(batches) => Some(Data::RecordBatches(v1::RecordBatches { batches })),
        Found::Records(records) => {
            let records = records.into_iter().map(record).collect();
            Some(Data::Records(v1::Records { records }))
        }
    }
}

fn check(config: &FetchConfig, request: &v1::FetchRequest) -> Result<(), ApiError> {
    if request.max_bytes == 0 {
        return Err(invalid(
            "`max_bytes` is 0: say how many bytes the response may have",
        ));
    }
    check_at_most(
        "max_bytes",
        request.max_bytes,
        "fetch.max_bytes",
        config.max_bytes,
    )?;
    if request.min_bytes > request.max_bytes {
        return Err(invalid(
            "`min_bytes` is more than `max_bytes`: it could never be reached",
        ));
    }
    check_at_most(
        "max_wait_ms",
        request.max_wait_ms,
        "fetch.max_wait_ms",
        config.max_wait_ms,
    )
}

/// Refuses a field whose value is above the setting `limit`.
pub(super) fn check_at_most(
    field: &str,
    value: u32,
    limit: &'static str,
    most: u32,
) -> Result<(), ApiError> {
    if value <= most {
        return Ok(());
    }
    let error = invalid(format!("`{field}` is {value}, {limit} allows {most}"));
    Err(error.with("limit", limit).with("most", most))
}
