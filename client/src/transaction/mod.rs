//! Transactions: records and offsets that are committed together or not at all.

mod session;
mod state;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use highwater_proto::batch::BatchBuilder;
use highwater_proto::description::TransactionOwner;
use highwater_proto::task::spawn_on;
use highwater_proto::{ApiError, Offset, Reason, TopicPartition, v1};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, OwnedMutexGuard};

use self::session::Session;
use crate::cluster::Cluster;
use crate::{Delivery, Error, MemberHandle, Producer, Record};

/// Which records of transactions a consumer receives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Only committed ones. Reading waits at the first record of an open transaction.
    #[default]
    Committed,
    /// Also those of open and aborted transactions.
    Uncommitted,
}

impl From<Isolation> for v1::Isolation {
    fn from(isolation: Isolation) -> Self {
        match isolation {
            Isolation::Committed => Self::Committed,
            Isolation::Uncommitted => Self::Uncommitted,
        }
    }
}

/// A group's offset in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetCommit {
    /// The partition.
    pub partition: TopicPartition,
    /// The offset of the next record to read.
    pub offset: Offset,
    /// Any text to store with it.
    pub metadata: String,
}

impl From<(TopicPartition, Offset)> for OffsetCommit {
    fn from((partition, offset): (TopicPartition, Offset)) -> Self {
        Self {
            partition,
            offset,
            metadata: String::new(),
        }
    }
}

impl OffsetCommit {
    pub(crate) fn into_message(self) -> v1::OffsetToCommit {
        v1::OffsetToCommit {
            partition: Some(crate::groups::named(
                &self.partition.topic,
                self.partition.partition,
            )),
            offset: self.offset.0,
            leader_epoch: None,
            metadata: self.metadata,
        }
    }
}

/// Sends records in transactions, one transaction at a time. Clones share the producer.
///
/// ```no_run
/// # async fn example(client: highwater_client::Client) -> Result<(), highwater_client::Error> {
/// use highwater_client::Record;
///
/// let producer = client.producer().transactional("teller-1").await?;
/// let transaction = producer.transaction().await?;
/// drop(transaction.send(Record::to("accounts").key("alice").value("-100")).await?);
/// drop(transaction.send(Record::to("accounts").key("bob").value("+100")).await?);
/// transaction.commit().await
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct TransactionalProducer {
    session: Arc<Mutex<Session>>,
    /// The member whose lane this is.
    member: Option<MemberHandle>,
}

impl TransactionalProducer {
    pub(crate) async fn start(
        cluster: Arc<Cluster>,
        producer: Producer,
        settings: Settings,
        member: Option<MemberHandle>,
    ) -> Result<Self, Error> {
        let session = Session::start(cluster, producer, settings).await?;
        Ok(Self {
            session: Arc::new(Mutex::new(session)),
            member,
        })
    }

    /// Begins a transaction, after waiting for the previous one to end. Brokers learn of it with
    /// its first batch, and its timeout counts from then.
    ///
    /// # Errors
    /// [`Error::Fenced`].
    pub async fn transaction(&self) -> Result<Transaction, Error> {
        let mut session = Arc::clone(&self.session).lock_owned().await;
        session.begin().await?;
        Ok(Transaction {
            session: Some(session),
            member: self.member.clone(),
            offsets: BTreeMap::new(),
            failed_send: OnceLock::new(),
            unfinished_sends: AtomicUsize::new(0),
            runtime: Handle::current(),
        })
    }
}

/// What a transactional producer tells its coordinator.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) owner: TransactionOwner,
    /// Zero means the broker's default.
    pub(crate) timeout: Duration,
    pub(crate) override_owner: bool,
}

/// An open transaction of a [`TransactionalProducer`]. Dropping it aborts it.
#[derive(Debug)]
#[must_use = "a transaction is aborted unless it is committed"]
pub struct Transaction {
    /// Taken only by `drop`.
    session: Option<OwnedMutexGuard<Session>>,
    member: Option<MemberHandle>,
    /// By group and partition.
    offsets: BTreeMap<String, BTreeMap<TopicPartition, OffsetCommit>>,
    /// Why the first record that could not be added was refused.
    failed_send: OnceLock<Error>,
    /// Sends that have begun and not returned. At the commit, these are the cancelled ones.
    unfinished_sends: AtomicUsize,
    runtime: Handle,
}

impl Transaction {
    /// Adds a record, as [`Producer::send`] does. There is no need to wait for the [`Delivery`]:
    /// if the record fails, so does [`Transaction::commit`].
    ///
    /// # Errors
    /// As [`Producer::send`]. The transaction then lacks the record, so
    /// [`Transaction::commit`] aborts it, unless [`Transaction::skip_failed_sends`] is called.
    /// The same holds if the future is dropped, as by a timeout or `select!`, even before its first
    /// poll.
    pub fn send(&self, record: Record<'_>) -> impl Future<Output = Result<Delivery, Error>> {
        self.begin_send();
        async move { self.end_send(self.session().producer().send(record).await) }
    }

    /// Adds a whole batch, as [`Producer::send_batch`] does.
    ///
    /// # Errors
    /// As [`Transaction::send`].
    pub fn send_batch(
        &self,
        topic: &str,
        partition: u32,
        batch: BatchBuilder,
    ) -> impl Future<Output = Result<Delivery, Error>> {
        let producer = self.session().producer();
        self.begin_send();
        async move { self.end_send(producer.send_batch(topic, partition, batch).await) }
    }

    /// Lets the transaction commit without the records for which `send` or `send_batch` has
    /// returned an error or was cancelled so far. A record whose [`Delivery`] fails still aborts
    /// it.
    pub fn skip_failed_sends(&mut self) {
        self.failed_send.take();
        *self.unfinished_sends.get_mut() = 0;
    }

    /// Adds offsets that are committed with the transaction. Of several for one partition, the last
    /// counts. For a [lane](MemberHandle::lane), `group` is the member's group. Otherwise it must
    /// have no members, as for [`Admin::set_group_offsets`](crate::Admin::set_group_offsets).
    ///
    /// A transaction holds the offsets of one group. With a second, [`Transaction::commit`] aborts.
    pub fn commit_offsets(
        &mut self,
        group: &str,
        offsets: impl IntoIterator<Item = impl Into<OffsetCommit>>,
    ) {
        let mut offsets = offsets
            .into_iter()
            .map(Into::<OffsetCommit>::into)
            .peekable();
        if offsets.peek().is_some() {
            let added = self.offsets.entry(group.to_owned()).or_default();
            added.extend(offsets.map(|offset| (offset.partition.clone(), offset)));
        }
    }

    /// Commits, and returns once all records and the decision are durable.
    ///
    /// While the coordinator is unavailable this keeps asking, so a lost response never leaves the
    /// outcome open. If the future is dropped, the transaction either commits or aborts as a whole.
    ///
    /// # Errors
    /// [`Error::Aborted`]: nothing is committed, and the producer can begin the next transaction.
    /// [`Error::Fenced`]: the producer cannot continue.
    pub async fn commit(self) -> Result<(), Error> {
        self.commit_with(Vec::new()).await
    }

    /// Commits, sending the last batches in the same request if the coordinator's broker leads
    /// their partitions. The price is an abort if one of them has just moved.
    pub(crate) async fn commit_in_one_request(self) -> Result<(), Error> {
        let items = self.session().take_local_batches()?;
        self.commit_with(items).await
    }

    async fn commit_with(mut self, items: Vec<v1::ProduceItem>) -> Result<(), Error> {
        let has_cancelled_send = *self.unfinished_sends.get_mut() > 0;
        let flushed = match self.failed_send.take() {
            Some(cause) => Err(cause),
            None if has_cancelled_send => Err(interrupted(
                "a `send` was cancelled, so a record is missing; run the transaction again",
            )),
            None => self.session().producer().flush_transaction().await,
        };
        match flushed.and_then(|()| self.offsets_request()) {
            Ok(offsets) => self.session_mut().commit(offsets, items).await,
            Err(cause) => {
                self.abort().await?;
                Err(aborted(cause))
            }
        }
    }

    /// Aborts, and returns once that is durable.
    ///
    /// # Errors
    /// [`Error::Fenced`]. The transaction is aborted in that case too.
    pub async fn abort(mut self) -> Result<(), Error> {
        self.session_mut().finish().await
    }

    /// The transaction cannot commit until [`Transaction::end_send`] follows.
    pub(crate) fn begin_send(&self) {
        self.unfinished_sends.fetch_add(1, Ordering::Relaxed);
    }

    fn end_send(&self, sent: Result<Delivery, Error>) -> Result<Delivery, Error> {
        self.unfinished_sends.fetch_sub(1, Ordering::Relaxed);
        sent.inspect_err(|error| {
            self.failed_send.get_or_init(|| error.clone());
        })
    }

    fn offsets_request(&mut self) -> Result<Option<v1::CommitOffsetsRequest>, Error> {
        let Some((group_id, offsets)) = self.offsets.pop_first() else {
            return Ok(None);
        };
        if let Some((other, _)) = self.offsets.first_key_value() {
            let problem = format!(
                "a transaction holds the offsets of one group, and this one has those of \
                 {group_id} and {other}; use a transaction for each"
            );
            return Err(Error::config("commit_offsets", problem));
        }
        let offsets = Vec::from_iter(offsets.into_values());
        let request = match (&self.member, self.session().owner()) {
            (Some(member), TransactionOwner::Member { member_id, .. }) => {
                member.commit_request(member_id, offsets)?
            }
            _ => v1::CommitOffsetsRequest {
                offsets: offsets
                    .into_iter()
                    .map(OffsetCommit::into_message)
                    .collect(),
                ..Default::default()
            },
        };
        Ok(Some(v1::CommitOffsetsRequest {
            group_id,
            ..request
        }))
    }

    fn session(&self) -> &Session {
        self.session.as_ref().expect("only `drop` takes it")
    }

    fn session_mut(&mut self) -> &mut Session {
        self.session.as_mut().expect("only `drop` takes it")
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        let Some(mut session) = self.session.take_if(|session| session.is_open()) else {
            return;
        };
        // If this gives up, the next transaction or the coordinator's timeout does the rest.
        spawn_on(&self.runtime, async move {
            let finished = tokio::time::timeout(session.request_timeout(), session.finish()).await;
            tracing::debug!(?finished, "ended a dropped transaction");
        });
    }
}

/// The error of a transaction that was aborted because of `cause`.
pub(crate) fn aborted(cause: Error) -> Error {
    match cause {
        Error::Aborted(_) | Error::Fenced(_) => cause,
        _ if cause.reason() == Reason::UnknownMemberId => Error::Fenced(Arc::new(cause)),
        // If another producer has taken over, the abort reports that.
        _ if is_epoch_over(cause.reason()) => interrupted(
            "it timed out, an operator or a recovery ended it, or its member left the group",
        ),
        _ => Error::Aborted(Arc::new(cause)),
    }
}

/// The error of a transaction that cannot commit, but can succeed when it is run again.
pub(crate) fn interrupted(problem: &str) -> Error {
    Error::Aborted(Arc::new(
        ApiError::new(Reason::TransactionAbortable, problem).into(),
    ))
}

fn is_epoch_over(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::ProducerFenced | Reason::InvalidProducerEpoch | Reason::InvalidProducerIdMapping
    )
}
