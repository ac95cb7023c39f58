//! Appending records: producer ids, and batches by request. Streams are in
//! [`produce_stream`](super::produce_stream).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_config::ProduceConfig;
use highwater_net::MessageCharges;
use highwater_net::access::Caller;
use highwater_operations::transaction::Protocol;
use highwater_operations::{
    Acks, Appended, Appender, BatchRules, Lanes, NewProducer, Outcome, OwnerName, Ownership,
    Transactions, Writable, within,
};
use highwater_proto::batch::{self, BatchBuilder, Compression, NewRecord};
use highwater_proto::{ApiError, Reason, v1};
use highwater_storage::Offset;
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};
use v1::produce_item::Payload;
use v1::produce_outcome::Outcome as Known;

use super::decode::{caller, invalid, partition};
use super::produce_stream::ProduceStream;
use super::transactions;

/// The produce service.
#[derive(Clone)]
pub(crate) struct Produce {
    pub(crate) appender: Arc<Appender>,
    pub(crate) transactions: Transactions,
}

impl Produce {
    pub(crate) async fn init_producer_id(
        &self,
        request: Request<v1::InitProducerIdRequest>,
    ) -> Result<Response<v1::InitProducerIdResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        let owner = match (request.transactional_id.as_str(), &request.member) {
            ("", member) => member.as_ref().map(transactions::lane),
            (id, None) => Some(OwnerName::Id(id)),
            _ => return Err(invalid("give `transactional_id` or `member`, not both").into()),
        };
        let new = NewProducer {
            previous: request.previous.map(transactions::producer).transpose()?,
            timeout_ms: Some(request.transaction_timeout_ms).filter(|ms| *ms > 0),
            is_native: true,
        };
        let producer = match owner {
            Some(owner) => self.transactions.init(&caller, owner, new).await?,
            None => self.appender.init_producer(&caller).await?,
        };
        Ok(Response::new(v1::InitProducerIdResponse {
            producer_id: producer.id.0,
            producer_epoch: producer.epoch.0.into(),
        }))
    }

    pub(crate) async fn produce(
        &self,
        request: Request<v1::ProduceRequest>,
    ) -> Result<Response<v1::ProduceResponse>, Status> {
        let caller = caller(&request)?;
        let charges = request.extensions().get::<MessageCharges>();
        let charge = charges.and_then(MessageCharges::take).map(Arc::new);
        let request = request.into_inner();
        let config = &self.appender.config.produce;
        let acks = acks(request.acks)?;
        check_item_count(config, request.items.len())?;
        if request.expected_offset.is_some() && request.items.len() != 1 {
            return Err(invalid("`expected_offset` is for a request with one item").into());
        }
        let arrived = Instant::now();
        let deadline = arrived + timeout(config, request.timeout_ms)?;

        let rules = rules(request.transaction.as_ref(), request.override_owner);
        let lanes = Lanes::default();
        let mut waiting = Vec::with_capacity(request.items.len());
        for item in request.items {
            let admission = self
                .appender
                .admission(&caller, rules, payload_bytes(&item));
            let admitting = async {
                let to = open(&self.appender, &caller, Some(&item))?;
                let batch = batch_of(item.payload, self.appender.now_ms())?;
                let admitted = match request.allow_gaps {
                    true => admission.admit_with_gaps(to, batch).await?,
                    false => admission.admit(to, batch)?,
                };
                match request.expected_offset {
                    Some(offset) => admitted.only_at(Offset(offset)),
                    None => Ok(admitted),
                }
            };
            let append = |batch| self.appender.append(&lanes, batch, acks, charge.clone());
            waiting.push(admitting.await.map(append));
        }
        let mut outcomes = Vec::with_capacity(waiting.len());
        for sent in waiting {
            let outcome = match sent {
                Ok(pending) => pending.outcome(&self.appender, deadline).await,
                Err(error) => Err(error.into()),
            };
            self.appender.count("Produce", &outcome, arrived.elapsed());
            outcomes.push(encode(outcome));
        }
        Ok(Response::new(v1::ProduceResponse { outcomes }))
    }

    pub(crate) async fn produce_stream(
        &self,
        request: Request<Streaming<v1::ProduceStreamRequest>>,
    ) -> Result<Response<ProduceStream>, Status> {
        let caller = caller(&request)?;
        let charges = request
            .extensions()
            .get::<MessageCharges>()
            .cloned()
            .unwrap_or_default();
        let requests = request.into_inner();
        let stream = ProduceStream::new(Arc::clone(&self.appender), caller, requests, charges);
        Ok(Response::new(stream))
    }
}

/// The rules for the batches of a message.
pub(super) fn rules(owner: Option<&v1::TransactionOwner>, override_owner: bool) -> BatchRules<'_> {
    BatchRules {
        owner: transactions::owner(owner),
        protocol: Protocol::V2,
        ownership: Ownership::overridden_if(override_owner),
        normalizes: false,
    }
}

/// The partition that an item names, if the caller may write to it.
pub(super) fn open(
    appender: &Appender,
    caller: &Caller,
    item: Option<&v1::ProduceItem>,
) -> Result<Writable, ApiError> {
    let item = item.ok_or_else(|| invalid("the item is missing: name partition and payload"))?;
    appender.open(caller, partition(item.partition.as_ref())?)
}

/// The batch that an item holds, or one of its plain records.
///
/// # Errors
/// What is wrong with the records.
pub(super) fn batch_of(payload: Option<Payload>, now_ms: i64) -> Result<Bytes, ApiError> {
    match payload {
        Some(Payload::RecordBatch(batch)) => Ok(batch),
        Some(Payload::Records(records)) => build(&records.records, now_ms),
        None => Err(invalid(
            "the item holds neither `records` nor `record_batch`",
        )),
    }
}

fn build(records: &[v1::Record], now_ms: i64) -> Result<Bytes, ApiError> {
    if records.is_empty() {
        return Err(ApiError::new(
            Reason::InvalidRecord,
            "`records` is empty: a batch has at least one record",
        ));
    }
    let mut builder = BatchBuilder::new();
    for record in records {
        let headers = record.headers.iter().map(|header| batch::Header {
            key: header.key.clone(),
            value: header.value.clone(),
        });
        builder
            .append(&NewRecord {
                timestamp_ms: record.timestamp_ms.unwrap_or(now_ms),
                key: record.key.as_deref(),
                value: record.value.as_deref(),
                headers: &headers.collect::<Vec<_>>(),
            })
            .map_err(|error| ApiError::from(&error))?;
    }
    let batch = builder.finish(Compression::None, None);
    batch.map_err(|error| ApiError::from(&error))
}

/// Bytes of an item's payload, about as it was sent.
pub(super) fn payload_bytes(item: &v1::ProduceItem) -> u64 {
    use prost::Message as _;
    match &item.payload {
        None => 0,
        Some(Payload::RecordBatch(batch)) => batch.len() as u64,
        Some(Payload::Records(records)) => records.encoded_len() as u64,
    }
}

/// When batches are acknowledged.
///
/// # Errors
/// `INVALID_REQUEST` for an unknown value.
pub(super) fn acks(acks: i32) -> Result<Acks, ApiError> {
    match v1::Acks::try_from(acks) {
        Ok(v1::Acks::None) => Ok(Acks::None),
        Ok(v1::Acks::Leader) => Ok(Acks::Leader),
        Ok(v1::Acks::Quorum | v1::Acks::Unspecified) => Ok(Acks::All),
        Err(_) => Err(invalid(format!(
            "`acks` is {acks}, which is not a known value"
        ))),
    }
}

/// How long to wait for acknowledgements.
pub(super) fn timeout(config: &ProduceConfig, asked_ms: u32) -> Result<Duration, ApiError> {
    let most = config.max_timeout_ms;
    if asked_ms > most {
        let problem = format!("`timeout_ms` is {asked_ms}, produce.max_timeout_ms allows {most}");
        return Err(invalid(problem)
            .with("limit", "produce.max_timeout_ms")
            .with("most", most));
    }
    let timeout_ms = if asked_ms == 0 {
        config.default_timeout_ms
    } else {
        asked_ms
    };
    Ok(Duration::from_millis(u64::from(timeout_ms)))
}

/// Refuses too many batches in one message.
pub(super) fn check_item_count(config: &ProduceConfig, count: usize) -> Result<(), ApiError> {
    within(count, "batches", "produce.max_items", config.max_items)
}

/// Where a batch was appended.
pub(super) fn ack(appended: Appended) -> v1::ProduceAck {
    v1::ProduceAck {
        base_offset: appended.base_offset.0,
        log_append_time_ms: appended.log_append_time_ms.unwrap_or(-1),
        log_start_offset: appended.log_start.0,
    }
}

/// The outcome of a batch.
pub(super) fn encode(outcome: Outcome) -> v1::ProduceOutcome {
    let outcome = match outcome {
        Ok(appended) => Known::Ack(ack(appended)),
        Err(error) => Known::Error(ApiError::from(error).into()),
    };
    v1::ProduceOutcome {
        outcome: Some(outcome),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(value: &'static str) -> v1::Record {
        v1::Record {
            value: Some(value.into()),
            ..Default::default()
        }
    }

    #[test]
    fn plain_records_become_one_batch_dated_now() {
        let records = v1::Records {
            records: vec![
                v1::Record {
                    key: Some("k".into()),
                    headers: vec![v1::Header {
                        key: "h".to_owned(),
                        value: None,
                    }],
                    timestamp_ms: Some(5),
                    ..record("a")
                },
                record("b"),
            ],
        };
        let batch = batch_of(Some(Payload::Records(records)), 1_000).unwrap();
        let read: Vec<_> = batch::Records::open(batch, 1 << 20)
            .unwrap()
            .map(Result::unwrap)
            .collect();
        assert_eq!(read.len(), 2);
        assert_eq!(read[0].timestamp_ms, 5);
        assert_eq!(read[0].headers.len(), 1);
        assert_eq!(read[1].timestamp_ms, 1_000);
        assert_eq!(read[1].value.as_deref(), Some(&b"b"[..]));
        assert_eq!(read[1].key, None);
    }

    #[test]
    fn nothing_and_empty_records_are_refused() {
        let refused = |payload| batch_of(payload, 1).unwrap_err().reason;
        assert_eq!(refused(None), Reason::InvalidRequest);
        let empty = Payload::Records(v1::Records::default());
        assert_eq!(refused(Some(empty)), Reason::InvalidRecord);
    }
}
