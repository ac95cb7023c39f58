//! Ending and administering transactions.

use std::sync::Arc;

use highwater_net::MessageCharges;
use highwater_operations::transaction::Protocol;
use highwater_operations::{
    self as ops, Asker, LastBatches, OffsetsToCommit, OwnerName, Ownership, TransactionName,
};
use highwater_proto::transaction::{Outcome, Producer};
use highwater_proto::wire::Wire;
use highwater_proto::{ApiError, v1};
use prost::Message as _;
use tonic::{Request, Response, Status};
use v1::transaction_owner::Owner as WireOwner;

use super::decode::{caller, invalid, partition};
use super::groups::offset_to_commit;
use super::{encode, produce};

/// The transactions service.
pub(crate) struct Transactions(pub(crate) ops::Transactions);

impl Transactions {
    pub(crate) async fn end_transaction(
        &self,
        request: Request<v1::EndTransactionRequest>,
    ) -> Result<Response<v1::EndTransactionResponse>, Status> {
        let (caller, request) = (caller(&request)?, request.into_inner());
        let name = transaction(request.owner.as_ref(), request.producer)?;
        let next = match request
            .offsets
            .as_ref()
            .filter(|_| request.commit)
            .map(offsets)
        {
            None => Some(
                self.0
                    .end(&caller, name, Outcome::commit_if(request.commit))
                    .await?,
            ),
            offsets => self
                .0
                .commit(&caller, name, offsets, LastBatches::default())
                .await?
                .map(|done| done.next),
        };
        Ok(Response::new(v1::EndTransactionResponse {
            next: next.map(identity),
        }))
    }

    pub(crate) async fn commit_and_produce(
        &self,
        request: Request<v1::CommitAndProduceRequest>,
    ) -> Result<Response<v1::CommitAndProduceResponse>, Status> {
        let charge = request
            .extensions()
            .get::<MessageCharges>()
            .and_then(MessageCharges::take);
        let (caller, request) = (caller(&request)?, request.into_inner());
        let name = transaction(request.owner.as_ref(), request.producer)?;
        produce::check_item_count(&self.0.appender.config.produce, request.items.len())?;
        let last = LastBatches {
            batches: request
                .items
                .iter()
                .map(last_batch)
                .collect::<Result<_, _>>()?,
            charge: charge.map(Arc::new),
            ownership: Ownership::overridden_if(request.override_owner),
        };
        let committed = self
            .0
            .commit(&caller, name, request.offsets.as_ref().map(offsets), last)
            .await?;
        let response = committed.map(|committed| v1::CommitAndProduceResponse {
            next: Some(identity(committed.next)),
            acks: committed.appended.into_iter().map(produce::ack).collect(),
        });
        Ok(Response::new(response.unwrap_or_default()))
    }

    pub(crate) async fn list_transactions(
        &self,
        request: Request<v1::ListTransactionsRequest>,
    ) -> Result<Response<v1::ListTransactionsResponse>, Status> {
        let (caller, request) = (caller(&request)?, request.into_inner());
        let list = self.0.list(&caller).await?;
        let wanted = list
            .transactions
            .iter()
            .filter(|(_, one)| !request.open_only || one.phase.is_unfinished());
        Ok(Response::new(v1::ListTransactionsResponse {
            transactions: wanted
                .map(|(owner, one)| self.0.description(&caller, owner, one).encode())
                .collect(),
            broker_id: self.0.appender.config.broker_id,
            elsewhere: encode::elsewhere(&list.elsewhere),
        }))
    }

    pub(crate) async fn describe_transaction(
        &self,
        request: Request<v1::DescribeTransactionRequest>,
    ) -> Result<Response<v1::DescribeTransactionResponse>, Status> {
        let (caller, request) = (caller(&request)?, request.into_inner());
        let (owner, found) = self
            .0
            .describe(&caller, required_owner(request.owner.as_ref())?)
            .await?;
        let transaction = Some(self.0.description(&caller, &owner, &found).encode());
        Ok(Response::new(v1::DescribeTransactionResponse {
            transaction,
        }))
    }

    pub(crate) async fn abort_transaction(
        &self,
        request: Request<v1::AbortTransactionRequest>,
    ) -> Result<Response<v1::AbortTransactionResponse>, Status> {
        let (caller, request) = (caller(&request)?, request.into_inner());
        let owner = required_owner(request.owner.as_ref())?;
        let aborted = self
            .0
            .abort(&caller, owner, request.producer.map(producer).transpose()?)
            .await?;
        Ok(Response::new(v1::AbortTransactionResponse { aborted }))
    }
}

/// The owner that a request names, if it names one.
pub(super) fn owner(named: Option<&v1::TransactionOwner>) -> Option<OwnerName<'_>> {
    Some(match named?.owner.as_ref()? {
        WireOwner::TransactionalId(id) => OwnerName::Id(id),
        WireOwner::Member(member) => lane(member),
    })
}

pub(super) fn lane(named: &v1::MemberLane) -> OwnerName<'_> {
    OwnerName::Member {
        group: &named.group_id,
        member: &named.member_id,
        lane: named.lane,
    }
}

pub(super) fn producer(named: v1::ProducerIdentity) -> Result<Producer, ApiError> {
    match i16::try_from(named.producer_epoch) {
        Ok(epoch @ 0..) if named.producer_id >= 0 => Ok(Producer::new(named.producer_id, epoch)),
        _ => Err(invalid(
            "the producer id or epoch is out of range: use those that the broker gave",
        )),
    }
}

fn required_owner(named: Option<&v1::TransactionOwner>) -> Result<OwnerName<'_>, ApiError> {
    owner(named).ok_or_else(|| invalid("`owner` is missing: name a transactional id or a member"))
}

fn transaction(
    owner: Option<&v1::TransactionOwner>,
    named: Option<v1::ProducerIdentity>,
) -> Result<TransactionName<'_>, ApiError> {
    Ok(TransactionName {
        owner: required_owner(owner)?,
        producer: producer(named.ok_or_else(|| invalid("`producer` is missing"))?)?,
        protocol: Protocol::V2,
    })
}

fn offsets(request: &v1::CommitOffsetsRequest) -> OffsetsToCommit<'_> {
    let asker = Asker {
        group: &request.group_id,
        member: &request.member_id,
        epoch: request.member_epoch,
        bytes: request.encoded_len(),
    };
    (
        asker,
        request.offsets.iter().map(offset_to_commit).collect(),
    )
}

fn last_batch(item: &v1::ProduceItem) -> Result<(ops::PartitionName<'_>, bytes::Bytes), ApiError> {
    let Some(v1::produce_item::Payload::RecordBatch(batch)) = &item.payload else {
        return Err(invalid("each item needs a transactional `record_batch`"));
    };
    Ok((partition(item.partition.as_ref())?, batch.clone()))
}

pub(super) fn identity(producer: Producer) -> v1::ProducerIdentity {
    v1::ProducerIdentity {
        producer_id: producer.id.0,
        producer_epoch: producer.epoch.0.into(),
    }
}
