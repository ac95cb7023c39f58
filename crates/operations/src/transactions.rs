//! Transactions, for their producers and for operators.
//!
//! The leader of the owner's coordinator answers; other brokers redirect to it. A background task
//! delivers the markers, so no request has to wait for them.

mod administration;
mod commit;
mod owner;
mod parallel_writes;
mod replay_audit;

use std::sync::Arc;

pub use commit::{LastBatches, OffsetsToCommit};
use highwater_cluster::{COMPLETION_WAIT, TransactionSteps, ask_about_transaction};
use highwater_coordinator::KafkaCommit;
use highwater_coordinator::classic::Identity;
use highwater_coordinator::transaction::{
    Action, Answer, Command, End, Init, OffsetsToStage, Owner, Participants, Protocol,
};
use highwater_machines::PartitionName;
use highwater_net::access::{Caller, Permission};
use highwater_net::audit::audited;
use highwater_proto::transaction::{Outcome, Producer};
use highwater_proto::{ApiError, Reason, boxed};
pub(crate) use owner::Enlistment;
pub use owner::{OwnerName, TransactionName};

use super::coordinators::{LocalCoordinator, unexpected};
use super::groups::{self, Groups, OffsetChange};
use super::metadata::BrokerMetadata;
use super::produce::Appender;
use super::{named, within};

/// The timeout of a producer that names none.
const DEFAULT_TIMEOUT_MS: u32 = 60_000;

/// See the module's documentation.
#[derive(Clone)]
pub struct Transactions {
    pub groups: Groups,
    pub appender: Arc<Appender>,
    pub steps: TransactionSteps,
}

/// A transactional producer that starts, or continues after an error.
#[derive(Clone, Copy, Debug)]
pub struct NewProducer {
    pub previous: Option<Producer>,
    pub timeout_ms: Option<u32>,
    /// Whether it uses the gRPC API.
    pub is_native: bool,
}

impl Transactions {
    /// The broker that coordinates a transactional id.
    ///
    /// # Errors
    /// As [`Groups::coordinator`].
    #[boxed]
    pub async fn coordinator(&self, caller: &Caller, id: &str) -> Result<BrokerMetadata, ApiError> {
        let owner = OwnerName::Id(id).allowed(caller, Permission::Describe)?;
        self.groups.coordinating_broker(caller, owner.name()).await
    }

    /// Gives a producer its identity. Fences the owner's earlier producer and aborts what that has
    /// left open.
    ///
    /// # Errors
    /// `INVALID_TRANSACTION_TIMEOUT`; `UNSUPPORTED` while a broker is too old; what the coordinator
    /// refuses.
    #[boxed]
    pub async fn init<'a>(
        &'a self,
        caller: &Caller,
        owner: OwnerName<'a>,
        new: NewProducer,
    ) -> Result<Producer, ApiError> {
        let owner = self.own(caller, owner)?;
        let most = self.appender.config.transactions.max_timeout_ms;
        let timeout_ms = new.timeout_ms.unwrap_or(DEFAULT_TIMEOUT_MS.min(most));
        if !(1..=most).contains(&timeout_ms) {
            let message = format!(
                "the transaction timeout is {timeout_ms} ms: choose 1 to {most} \
                 (transactions.max_timeout_ms)"
            );
            return Err(
                ApiError::new(Reason::InvalidTransactionTimeout, message).with("most", most)
            );
        }
        let place = self.place_of(&owner).await?;
        let spare_id = self.appender.producer_ids.next().await?;
        let init = Init {
            previous: new.previous,
            timeout_ms,
            is_native: new.is_native,
            spare_id,
        };
        producer_in(&self.act(&place, &owner, Action::Init(init)).await?)
    }

    /// Adds partitions to a transaction, all or none. Returns one result per partition.
    ///
    /// # Errors
    /// Too many partitions; what the coordinator refuses.
    #[boxed]
    pub async fn add_partitions<'a>(
        &'a self,
        caller: &Caller,
        name: TransactionName<'a>,
        named: &[PartitionName<'_>],
    ) -> Result<Vec<Result<(), ApiError>>, ApiError> {
        let owner = self.own(caller, name.owner)?;
        let most = self.appender.config.transactions.max_partitions;
        within(
            named.len(),
            "partitions",
            "transactions.max_partitions",
            most,
        )?;
        let (mut added, mut results) = (Participants::default(), Vec::new());
        for named in named {
            let found = named::identity(&self.steps.partitions, caller, Permission::Write, *named);
            added.partitions.extend(found.as_ref().ok());
            results.push(found.map(drop));
        }
        if results.iter().all(Result::is_ok) {
            let place = self.place_of(&owner).await?;
            self.enlist(&place, &owner, name.producer, added).await?;
        }
        Ok(results)
    }

    /// Lets a transaction commit offsets of a group.
    ///
    /// # Errors
    /// What the coordinator refuses.
    #[boxed]
    pub async fn add_group<'a>(
        &'a self,
        caller: &Caller,
        name: TransactionName<'a>,
        group: &str,
    ) -> Result<(), ApiError> {
        let owner = self.own(caller, name.owner)?;
        let added = Participants::group(groups::allowed(caller, group, Permission::Read)?);
        let place = self.place_of(&owner).await?;
        self.enlist(&place, &owner, name.producer, added).await
    }

    /// As [`Groups::commit_unchecked`], but the offsets count only if the transaction commits. The
    /// group's coordinator answers.
    ///
    /// # Errors
    /// For the request as a whole: missing permission, a negative offset, too many offsets.
    #[boxed]
    pub async fn stage_offsets<'a>(
        &'a self,
        caller: &Caller,
        name: TransactionName<'a>,
        group: &str,
        (identity, generation): (Identity, i32),
        changes: &[OffsetChange<'_>],
    ) -> Result<Vec<Result<(), ApiError>>, ApiError> {
        let owner = self.own(caller, name.owner)?;
        let (commit, results) = self
            .groups
            .kafka_commit(caller, group, identity, generation, changes)?;
        if !commit.cleared.is_empty() {
            let message = "a transaction cannot commit a negative offset";
            return Err(ApiError::new(Reason::InvalidRequest, message));
        }
        if commit.items.is_empty() {
            return Ok(results);
        }
        // An offset that is refused by itself keeps its own error.
        let staged = self.stage(caller, &owner, name, commit).await;
        let results = results.into_iter();
        Ok(results
            .map(|one| one.and_then(|()| staged.clone()))
            .collect())
    }

    async fn stage(
        &self,
        caller: &Caller,
        owner: &Owner,
        name: TransactionName<'_>,
        commit: KafkaCommit,
    ) -> Result<(), ApiError> {
        let place = self.groups.coordinators.place_of(&commit.group).await?;
        let added = Participants::group(Arc::clone(&commit.group));
        let number = self
            .steps
            .enlist(owner, name.producer, &added, name.protocol, None)
            .await?;
        let audit = (commit.generation < 0).then(|| groups::audit_commit(caller, &commit.group));
        let (bytes, offsets) = (
            groups::memory_of(&commit.items),
            OffsetsToStage::Kafka(commit),
        );
        let command = Command::StageOffsets {
            producer_id: name.producer.id,
            number,
            offsets,
        };
        audited(audit, self.ask(&place, command, bytes))
            .await
            .map(drop)
    }

    /// Commits or aborts a transaction, and returns the identity for the next one.
    ///
    /// # Errors
    /// What the coordinator refuses.
    #[boxed]
    pub async fn end<'a>(
        &'a self,
        caller: &Caller,
        name: TransactionName<'a>,
        outcome: Outcome,
    ) -> Result<Producer, ApiError> {
        let owner = self.own(caller, name.owner)?;
        let place = self.place_of(&owner).await?;
        let end = self.new_end(&place, &owner, name, outcome).await?;
        self.decide(&place, &owner, end).await
    }

    /// The owner, if the caller may act as its producer.
    fn own(&self, caller: &Caller, named: OwnerName<'_>) -> Result<Owner, ApiError> {
        let owner = named.allowed(caller, Permission::Write)?;
        if let OwnerName::Member { group, member, .. } = named {
            self.groups.owners.check(caller, group, member)?;
        }
        Ok(owner)
    }

    async fn enlist(
        &self,
        place: &LocalCoordinator,
        owner: &Owner,
        producer: Producer,
        added: Participants,
    ) -> Result<(), ApiError> {
        let enlist = Action::Enlist(producer, added, self.steps.losses());
        self.act(place, owner, enlist).await.map(drop)
    }

    /// Prepares the end of a transaction. One that must not commit any more is aborted now.
    async fn new_end(
        &self,
        place: &LocalCoordinator,
        owner: &Owner,
        name: TransactionName<'_>,
        outcome: Outcome,
    ) -> Result<End, ApiError> {
        if outcome == Outcome::Commit {
            let reviewed = self
                .steps
                .review_for_commit(&place.coordinator, owner)
                .await;
            reviewed.map_err(|error| self.groups.coordinators.with_coordinator(place, error))?;
        }
        let mut end = End::new(name.producer, outcome, name.protocol);
        if name.protocol == Protocol::V2 && name.producer.bumped().is_exhausted() {
            end.spare_id = Some(self.appender.producer_ids.next().await?);
        }
        Ok(end)
    }

    async fn decide(
        &self,
        place: &LocalCoordinator,
        owner: &Owner,
        end: End,
    ) -> Result<Producer, ApiError> {
        let next = producer_in(&self.act(place, owner, Action::End(end)).await?)?;
        await_markers(place, owner).await;
        Ok(next)
    }

    async fn place_of(&self, owner: &Owner) -> Result<LocalCoordinator, ApiError> {
        self.groups.coordinators.place_of(owner.name()).await
    }

    async fn act(
        &self,
        place: &LocalCoordinator,
        owner: &Owner,
        action: Action,
    ) -> Result<Answer, ApiError> {
        let bytes = memory_of(&action);
        self.ask(place, Command::Act(owner.clone(), action), bytes)
            .await
    }

    async fn ask(
        &self,
        place: &LocalCoordinator,
        command: Command,
        bytes: usize,
    ) -> Result<Answer, ApiError> {
        let answer = ask_about_transaction(&place.coordinator, command, bytes, None).await;
        answer.map_err(|error| self.groups.coordinators.with_coordinator(place, error))
    }
}

/// Waits a while for the markers of a decided transaction, so that the client reads what it has
/// committed. Its next transaction would wait for them anyway.
async fn await_markers(place: &LocalCoordinator, owner: &Owner) {
    let view = &place.coordinator.view;
    let watch = view.watch(&owner.watch_key());
    let transaction = view.transactions.of(owner);
    let Some(ending) = transaction.filter(|one| one.phase.is_ending()) else {
        return;
    };
    // The delivery signal comes first, unless it was already sent or the coordinator moves.
    let delivery = view.watch(&owner.delivery_key(ending.number));
    tokio::select! {
        () = delivery.changed() => {}
        () = watch.changed() => {}
        () = tokio::time::sleep(COMPLETION_WAIT) => {}
    }
}

/// Memory of the lists in an action, for the mailbox.
fn memory_of(action: &Action) -> usize {
    match action {
        Action::Enlist(_, added, _) => {
            added.count() * size_of::<highwater_proto::TopicIdPartition>()
        }
        Action::End(end) | Action::CheckEnd(end) => end
            .offsets
            .as_ref()
            .map_or(0, |offsets| groups::memory_of(&offsets.items)),
        _ => 0,
    }
}

fn producer_in(answer: &Answer) -> Result<Producer, ApiError> {
    match answer {
        Answer::Producer(producer) => Ok(*producer),
        _ => Err(unexpected()),
    }
}
