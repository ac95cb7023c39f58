//! Listing, describing and aborting transactions.

use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::api_error;
use highwater_coordinator::transaction::{Action, Answer, Command, Error, Owner, Transaction};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_proto::description::{PartitionSet, TransactionDescription};
use highwater_proto::transaction::Producer;
use highwater_proto::{ApiError, PartitionIndex, SortIndirect as _, TopicId, boxed};

use super::{OwnerName, Transactions, await_markers};
use crate::coordinators::{LocalCoordinator, hint_of, unexpected};

/// An owner, and its current or last transaction.
type Described = (Owner, Arc<Transaction>);

/// The transactions that this broker coordinates, and the coordinators of the others.
#[derive(Debug, Default)]
pub struct TransactionList {
    /// By owner.
    pub transactions: Vec<Described>,
    /// Coordinators that are led elsewhere, each with its broker if known.
    pub elsewhere: Vec<(PartitionIndex, Option<u32>)>,
}

/// The partitions of one topic in a transaction.
pub struct WrittenTopic {
    pub id: TopicId,
    pub name: String,
    pub partitions: Vec<u32>,
}

impl Transactions {
    /// The transactions that this broker coordinates and that the caller may describe.
    ///
    /// # Errors
    /// The controller's error, if this broker cannot tell whether there are coordinators.
    #[boxed]
    pub async fn list(&self, caller: &Caller) -> Result<TransactionList, ApiError> {
        let mut list = TransactionList::default();
        for (index, place) in self.groups.coordinators.places().await? {
            match async { self.read(&place?, Command::List).await }.await {
                Ok(found) => list.transactions.extend(found),
                Err(error) => list.elsewhere.push((index, hint_of(&error))),
            }
        }
        list.transactions.retain(|(owner, _)| {
            let resource = match owner {
                Owner::Id(id) => Resource::TransactionalId(id),
                Owner::Member { group, .. } => Resource::Group(group),
            };
            caller.can(Permission::Describe, resource)
        });
        list.transactions.sort_indirect_by(|a, b| a.0.cmp(&b.0));
        Ok(list)
    }

    /// An owner's current or last transaction.
    ///
    /// # Errors
    /// `TRANSACTIONAL_ID_NOT_FOUND`; what the coordinator refuses.
    #[boxed]
    pub async fn describe<'a>(
        &'a self,
        caller: &Caller,
        owner: OwnerName<'a>,
    ) -> Result<Described, ApiError> {
        let owner = owner.allowed(caller, Permission::Describe)?;
        if !self.groups.coordinators.exist().await? {
            return Err(api_error::of_coordinator(&Error::UnknownOwner.into()));
        }
        self.read_one(&self.place_of(&owner).await?, owner).await
    }

    /// Aborts an owner's open transaction, if it is that of `producer` or none is given. Returns
    /// whether there was one. Aborting that of another user's member needs Delete on the group.
    ///
    /// # Errors
    /// As [`describe`](Self::describe).
    #[boxed]
    pub async fn abort<'a>(
        &'a self,
        caller: &Caller,
        owner: OwnerName<'a>,
        producer: Option<Producer>,
    ) -> Result<bool, ApiError> {
        let owner = owner.allowed(caller, Permission::Write)?;
        let place = self.place_of(&owner).await?;
        if let Owner::Member { group, member, .. } = &owner
            && self.groups.owners.check(caller, group, member).is_err()
        {
            caller.may(Permission::Delete, Resource::Group(group))?;
        }
        let (owner, open) = self.read_one(&place, owner).await?;
        if producer.is_some_and(|producer| producer != open.producer) {
            return Ok(false);
        }
        let audit = caller.change("transaction_aborted", |event| match &owner {
            Owner::Id(id) => event.with("transactional_id", id),
            Owner::Member { group, member, .. } => {
                event.with("group", group).with("member", member)
            }
        });
        let answer = self.act(&place, &owner, Action::Abort(open.number)).await;
        match &answer {
            Ok(answer) if *answer != Answer::Done => audit.cancel(),
            _ => audit.end(answer.as_ref().err()),
        }
        let answer = answer?;
        await_markers(&place, &owner).await;
        Ok(answer == Answer::Done)
    }

    /// A transaction as clients get it, with the topics that the caller may describe.
    pub fn description(
        &self,
        caller: &Caller,
        owner: &Owner,
        transaction: &Transaction,
    ) -> TransactionDescription {
        let mut partitions = PartitionSet::default();
        for topic in self.topics(caller, transaction) {
            partitions.insert(&topic.name, topic.id, &topic.partitions);
        }
        TransactionDescription {
            owner: owner.into(),
            producer_id: transaction.producer.id.0,
            producer_epoch: transaction.producer.epoch.0.into(),
            writer_id: transaction.last_writer().id.0,
            state: transaction.phase.into(),
            timeout: Duration::from_millis(transaction.timeout_ms.into()),
            age: self.age_ms(transaction).map(Duration::from_millis),
            partitions,
            coordinator: self.appender.config.broker_id,
        }
    }

    /// The topics of a transaction that exist and that the caller may describe.
    pub fn topics(&self, caller: &Caller, transaction: &Transaction) -> Vec<WrittenTopic> {
        let partitions = Vec::from_iter(&transaction.participants.partitions);
        let topics = partitions
            .chunk_by(|a, b| a.topic == b.topic)
            .map(|of_topic| WrittenTopic {
                id: of_topic[0].topic,
                name: self.groups.topic_name(of_topic[0].topic),
                partitions: of_topic.iter().map(|partition| partition.index.0).collect(),
            });
        let is_shown = |name: &str| {
            !name.is_empty() && caller.can(Permission::Describe, Resource::Topic(name))
        };
        topics.filter(|topic| is_shown(&topic.name)).collect()
    }

    /// Milliseconds since a transaction began, if it is unfinished.
    pub fn age_ms(&self, transaction: &Transaction) -> Option<u64> {
        let age_ms = self.appender.now_ms().saturating_sub(transaction.since_ms);
        transaction
            .phase
            .is_unfinished()
            .then(|| age_ms.try_into().unwrap_or(0))
    }

    async fn read_one(
        &self,
        place: &LocalCoordinator,
        owner: Owner,
    ) -> Result<Described, ApiError> {
        self.read(place, Command::Describe(owner))
            .await?
            .pop()
            .ok_or_else(unexpected)
    }

    async fn read(
        &self,
        place: &LocalCoordinator,
        command: Command,
    ) -> Result<Vec<Described>, ApiError> {
        match self.ask(place, command, 0).await? {
            Answer::Transactions(found) => Ok(found),
            _ => Err(unexpected()),
        }
    }
}
