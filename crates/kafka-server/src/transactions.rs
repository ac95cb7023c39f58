//! The requests of producers: InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit
//! and EndTxn.

use highwater_kafka::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnPartitionResult,
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopicResult,
    EndTxnRequest, EndTxnResponse, InitProducerIdRequest, InitProducerIdResponse,
    TxnOffsetCommitRequest, TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
};
use highwater_kafka::{ApiKey, ErrorCode};
use highwater_operations::transaction::Protocol;
use highwater_operations::{NewProducer, OwnerName, TransactionName, Transactions};
use highwater_proto::ApiError;
use highwater_proto::transaction::{Outcome, Producer};

use super::call::Call;
use super::{group_offsets, ids, items, members};

/// The version of the transaction protocol that a request follows (KIP-890).
pub(super) fn protocol(call: &Call) -> Protocol {
    match (call.api, call.version) {
        (ApiKey::Produce, 12..) | (ApiKey::EndTxn | ApiKey::TxnOffsetCommit, 5..) => Protocol::V2,
        _ => Protocol::V1,
    }
}

fn name<'a>(call: &Call, id: &'a str, producer_id: i64, epoch: i16) -> TransactionName<'a> {
    TransactionName {
        owner: OwnerName::Id(id),
        producer: Producer::new(producer_id, epoch),
        protocol: protocol(call),
    }
}

/// The error code, producer id and epoch of a response.
fn identity(call: &Call, result: Result<Producer, ApiError>) -> (ErrorCode, i64, i16) {
    match result {
        Ok(producer) => (ErrorCode::None, producer.id.0, producer.epoch.0),
        Err(error) => (call.code(&error), -1, -1),
    }
}

pub(super) async fn init_producer_id(
    transactions: &Transactions,
    call: &Call,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    let (id, epoch) = (request.producer_id, request.producer_epoch);
    let result = match &request.transactional_id {
        // A producer that asks again gets a new id instead of a new epoch, as from Kafka.
        None => transactions.appender.init_producer(&call.caller).await,
        Some(_) if (id < 0) != (epoch < 0) => Err(items::invalid_request(
            "give both producer id and epoch, or neither",
        )),
        Some(owner) => {
            let new = NewProducer {
                previous: (id >= 0).then(|| Producer::new(id, epoch)),
                timeout_ms: Some(request.transaction_timeout_ms.try_into().unwrap_or(0)),
                is_native: false,
            };
            transactions
                .init(&call.caller, OwnerName::Id(owner), new)
                .await
        }
    };
    let (error_code, producer_id, producer_epoch) = identity(call, result);
    InitProducerIdResponse {
        error_code,
        producer_id,
        producer_epoch,
        ..Default::default()
    }
}

pub(super) async fn add_partitions(
    transactions: &Transactions,
    call: &Call,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let (id, topics) = (
        request.v3_and_below_transactional_id,
        request.v3_and_below_topics,
    );
    let name = name(
        call,
        &id,
        request.v3_and_below_producer_id,
        request.v3_and_below_producer_epoch,
    );
    let mut named = Vec::new();
    for topic in &topics {
        named.extend(
            topic
                .partitions
                .iter()
                .map(|index| ids::partition(&topic.name, *index)),
        );
    }
    let added = transactions
        .add_partitions(&call.caller, name, &named)
        .await;
    let codes = item_codes(call, added, named.len());
    let has_failed = codes.iter().any(|code| *code != ErrorCode::None);
    let mut codes = codes.into_iter().map(|code| match code {
        ErrorCode::None if has_failed => ErrorCode::OperationNotAttempted,
        code => code,
    });
    let topics = topics.into_iter().map(|topic| {
        let results = topic.partitions.into_iter().zip(&mut codes);
        let results = results.map(|(index, code)| AddPartitionsToTxnPartitionResult {
            partition_index: index,
            partition_error_code: code,
        });
        AddPartitionsToTxnTopicResult {
            name: topic.name,
            results_by_partition: results.collect(),
        }
    });
    AddPartitionsToTxnResponse {
        results_by_topic_v3_and_below: topics.collect(),
        ..Default::default()
    }
}

pub(super) async fn add_offsets(
    transactions: &Transactions,
    call: &Call,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let name = name(
        call,
        &request.transactional_id,
        request.producer_id,
        request.producer_epoch,
    );
    let added = transactions
        .add_group(&call.caller, name, &request.group_id)
        .await;
    AddOffsetsToTxnResponse {
        error_code: call.result_code(&added),
        ..Default::default()
    }
}

pub(super) async fn commit_offsets(
    transactions: &Transactions,
    call: &Call,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let name = name(
        call,
        &request.transactional_id,
        request.producer_id,
        request.producer_epoch,
    );
    let mut changes = Vec::new();
    for topic in &request.topics {
        changes.extend(topic.partitions.iter().map(|one| {
            group_offsets::change(
                ids::partition(&topic.name, one.partition_index),
                one.committed_offset,
                one.committed_leader_epoch,
                one.committed_metadata.as_deref(),
            )
        }));
    }
    let identity = members::identity(&request.member_id, request.group_instance_id.as_deref());
    let member = (identity, request.generation_id_or_member_epoch);
    let staging =
        transactions.stage_offsets(&call.caller, name, &request.group_id, member, &changes);
    let mut codes = item_codes(call, staging.await, changes.len()).into_iter();
    let topics = request.topics.iter().map(|topic| {
        let results = topic.partitions.iter().zip(&mut codes);
        let results = results.map(|(asked, error_code)| TxnOffsetCommitResponsePartition {
            partition_index: asked.partition_index,
            error_code,
        });
        TxnOffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: results.collect(),
        }
    });
    TxnOffsetCommitResponse {
        topics: topics.collect(),
        ..Default::default()
    }
}

pub(super) async fn end(
    transactions: &Transactions,
    call: &Call,
    request: EndTxnRequest,
) -> EndTxnResponse {
    let name = name(
        call,
        &request.transactional_id,
        request.producer_id,
        request.producer_epoch,
    );
    let ending = transactions.end(&call.caller, name, Outcome::commit_if(request.committed));
    let (error_code, producer_id, producer_epoch) = identity(call, ending.await);
    EndTxnResponse {
        error_code,
        producer_id,
        producer_epoch,
        ..Default::default()
    }
}

/// The codes of `count` items. An error of the whole request is repeated for each.
fn item_codes(
    call: &Call,
    results: Result<Vec<Result<(), ApiError>>, ApiError>,
    count: usize,
) -> Vec<ErrorCode> {
    match results {
        Ok(results) => results.iter().map(|one| call.result_code(one)).collect(),
        Err(error) => vec![call.code(&error); count],
    }
}
