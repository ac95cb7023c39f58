//! Settings of a producer.

use std::sync::Arc;
use std::time::Duration;

use highwater_proto::batch::Compression;
use highwater_proto::task::spawn_on;
use highwater_proto::wire::Wire;
use highwater_proto::{REMEMBERED_BATCHES, boxed, v1};
use tokio_util::task::AbortOnDropHandle;

use super::core::{Core, Rules};
use super::gathering::Gathering;
use super::pipeline::Numbering;
use super::task::Task;
use super::{Producer, Running, Shared};
use crate::cluster::{Cluster, current_runtime};
use crate::{
    Client, Error, MemberHandle, NamedProducer, TransactionOwner, TransactionalProducer,
    transaction,
};

/// When a record counts as acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Acks {
    /// When it is on disk on a majority of the replicas.
    #[default]
    Quorum,
    /// When the leader has it on disk. The record is lost if a broker without it becomes the
    /// leader. Requires idempotence to be off.
    Leader,
    /// As soon as the leader has received it, before it is stored. Losses are not reported.
    /// Requires idempotence to be off.
    None,
}

impl From<Acks> for v1::Acks {
    fn from(acks: Acks) -> Self {
        match acks {
            Acks::Quorum => Self::Quorum,
            Acks::Leader => Self::Leader,
            Acks::None => Self::None,
        }
    }
}

/// Without sequence numbers, this only bounds the batches kept for retries.
const MAX_IN_FLIGHT_UNNUMBERED: usize = 64;
/// No topic accepts a larger batch. It is sent in its own request, which fits the brokers' limit.
const LARGEST_BATCH_BYTES: usize = 16 << 20;

/// Sets up a [`Producer`]. Made by [`Client::producer`](crate::Client::producer).
#[derive(Clone)]
#[must_use]
pub struct ProducerBuilder {
    cluster: Arc<Cluster>,
    rules: Rules,
    compression: Compression,
    acks: Acks,
    transaction_timeout: Duration,
    override_owner: bool,
}

impl std::fmt::Debug for ProducerBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ProducerBuilder")
            .field("rules", &self.rules)
            .field("compression", &self.compression)
            .field("acks", &self.acks)
            .finish_non_exhaustive()
    }
}

impl ProducerBuilder {
    pub(crate) fn new(cluster: Arc<Cluster>) -> Self {
        let rules = Rules {
            gathering: Gathering {
                batch_bytes: 128 << 10,
                max_batch_bytes: 8 << 20,
                linger: Duration::from_millis(5),
                buffer_bytes: 64 << 20,
                is_compressed: false,
            },
            max_in_flight: REMEMBERED_BATCHES,
            numbering: Numbering::On,
            delivery_timeout: Duration::from_secs(120),
            request_timeout: cluster.settings.request_timeout,
            backoff: cluster.settings.backoff,
        };
        Self {
            cluster,
            rules,
            compression: Compression::None,
            acks: Acks::Quorum,
            transaction_timeout: Duration::ZERO,
            override_owner: false,
        }
    }

    /// How long a batch waits for more records; 5 ms unless set. Zero sends at once, unless many
    /// batches are in flight: see [`batch_bytes`](Self::batch_bytes).
    pub fn linger(mut self, linger: Duration) -> Self {
        self.rules.gathering.linger = linger;
        self
    }

    /// Bytes at which a batch is sent without lingering; 128 KiB unless set. Before compression, a
    /// batch stays within its topic's `max.message.bytes`.
    ///
    /// While many batches of a partition are in flight (8 of the default 16), the next one waits
    /// until it is full or one is acknowledged. If its records cannot go to another partition, it
    /// is full at four times this size, but at 512 KiB or
    /// [`max_batch_bytes`](Self::max_batch_bytes) at the latest.
    pub fn batch_bytes(mut self, bytes: usize) -> Self {
        self.rules.gathering.batch_bytes = bytes;
        self
    }

    /// The maximum size of a record and its batch header before compression; 8 MiB unless set.
    /// Topics have their own limit, `max.message.bytes`.
    pub fn max_batch_bytes(mut self, bytes: usize) -> Self {
        self.rules.gathering.max_batch_bytes = bytes;
        self
    }

    /// `send` waits while unacknowledged records take more than this many bytes; 64 MiB unless set.
    pub fn buffer_bytes(mut self, bytes: usize) -> Self {
        self.rules.gathering.buffer_bytes = bytes;
        self
    }

    /// How batches are compressed; not at all unless set.
    pub fn compression(mut self, compression: Compression) -> Self {
        self.compression = compression;
        self.rules.gathering.is_compressed = compression != Compression::None;
        self
    }

    /// When a record counts as acknowledged; [`Acks::Quorum`] unless set. A weaker setting requires
    /// [`enable_idempotence(false)`](Self::enable_idempotence).
    pub fn acks(mut self, acks: Acks) -> Self {
        self.acks = acks;
        self
    }

    /// Whether batches are numbered, so that brokers recognise one that is sent again; they are
    /// unless this is called with `false`.
    ///
    /// Without it a record is stored *at least* once. After a lost connection it is sent again,
    /// even if only the response was lost, so it may be stored twice or out of order. In return, a
    /// partition can have more than 16 batches in flight, and no producer id is requested.
    pub fn enable_idempotence(mut self, enable: bool) -> Self {
        self.rules.numbering = match enable {
            true => Numbering::On,
            false => Numbering::Off,
        };
        self
    }

    /// How long a record may take, including retries, before it fails; 120 s unless set.
    pub fn delivery_timeout(mut self, timeout: Duration) -> Self {
        self.rules.delivery_timeout = timeout;
        self
    }

    /// How long to wait for a response before closing the connection; the client's request timeout
    /// unless set.
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.rules.request_timeout = timeout;
        self
    }

    /// The maximum number of batches in flight per partition: 1 to 16, or 1 to 64 without
    /// idempotence; 16 unless set.
    pub fn max_in_flight(mut self, batches: usize) -> Self {
        self.rules.max_in_flight = batches;
        self
    }

    /// How long a transaction may stay open before the broker aborts it; 60 s unless set. If the
    /// program dies and is not restarted, readers wait this long.
    pub fn transaction_timeout(mut self, timeout: Duration) -> Self {
        self.transaction_timeout = timeout.max(Duration::from_millis(1));
        self
    }

    /// Allows the producer to write to topics that have the config `owner`.
    pub fn override_owner(mut self) -> Self {
        self.override_owner = true;
        self
    }

    /// Makes a producer that sends in transactions. It fences any earlier producer with the same
    /// id and aborts its open transaction, so give each instance of a program its own stable id.
    ///
    /// # Errors
    /// As [`ProducerBuilder::build`]; `INVALID_TRANSACTION_TIMEOUT`; the coordinator cannot be
    /// reached.
    pub async fn transactional(self, id: &str) -> Result<TransactionalProducer, Error> {
        if id.is_empty() {
            return Err(Error::config("transactional id", "must not be empty"));
        }
        self.build_for(TransactionOwner::Id(id.to_owned()), None)
            .await
    }

    #[boxed]
    pub(crate) async fn build_for(
        self,
        owner: TransactionOwner,
        member: Option<MemberHandle>,
    ) -> Result<TransactionalProducer, Error> {
        if self.rules.numbering == Numbering::Off {
            return Err(Error::config(
                "enable_idempotence",
                "transactions require it",
            ));
        }
        let settings = transaction::Settings {
            owner,
            timeout: self.transaction_timeout,
            override_owner: self.override_owner,
        };
        let cluster = Arc::clone(&self.cluster);
        let producer = self.start(Some(settings.owner.encode()))?;
        TransactionalProducer::start(cluster, producer, settings, member).await
    }

    /// Makes the producer. Must be called inside a Tokio runtime, on which it runs.
    ///
    /// # Errors
    /// [`Error::Config`] naming the setting that is out of range, or contradicts another:
    /// idempotence requires acks=quorum and at most 16 batches in flight.
    pub fn build(self) -> Result<Producer, Error> {
        self.start(None)
    }

    fn start(self, transaction: Option<v1::TransactionOwner>) -> Result<Producer, Error> {
        self.check()?;
        let runtime = current_runtime()?;
        let rules = Rules {
            backoff: self.rules.backoff.within(self.rules.delivery_timeout),
            ..self.rules
        };
        let core = Core::new(rules, Box::new(crate::random::number));
        let shared = Shared::new(core, &self.cluster.monitor);
        let mut task = Task::new(
            Arc::clone(&shared),
            Arc::clone(&self.cluster),
            self.compression,
            self.acks,
            &rules,
        );
        task.transaction = transaction;
        task.override_owner = self.override_owner;
        let task = AbortOnDropHandle::new(spawn_on(&runtime, task.run()));
        let running = Arc::new(Running {
            shared: Arc::clone(&shared),
            task,
        });
        Ok(Producer {
            shared,
            cluster: self.cluster,
            running,
        })
    }

    /// Makes a producer that stores its progress under `name`; see [`NamedProducer`].
    ///
    /// # Errors
    /// As [`ProducerBuilder::transactional`], or the topic for positions cannot be created.
    pub async fn named(self, name: &str) -> Result<NamedProducer, Error> {
        let cluster = Arc::clone(&self.cluster);
        NamedProducer::start(Client { cluster }, self.transactional(name).await?, name).await
    }

    /// Checks that the delivery guarantees are consistent and achievable.
    fn check_promise(&self) -> Result<(), Error> {
        let (most, problem) = match self.rules.numbering {
            Numbering::On if self.acks != Acks::Quorum => {
                let problem = "idempotence requires acks=quorum: a batch that only the leader has \
                    can be lost, and its retry would not be recognised. Call \
                    enable_idempotence(false) for records stored at least once";
                return Err(Error::config("acks", problem));
            }
            Numbering::On => (
                REMEMBERED_BATCHES,
                "must be 1 to 16: brokers recognise the last 16 batches only; \
                 up to 64 with enable_idempotence(false)",
            ),
            Numbering::Off => (MAX_IN_FLIGHT_UNNUMBERED, "must be 1 to 64"),
        };
        if !(1..=most).contains(&self.rules.max_in_flight) {
            return Err(Error::config("max_in_flight", problem));
        }
        Ok(())
    }

    fn check(&self) -> Result<(), Error> {
        self.check_promise()?;
        let gathering = &self.rules.gathering;
        if gathering.batch_bytes == 0 || gathering.batch_bytes > gathering.max_batch_bytes {
            return Err(Error::config("batch_bytes", "must be 1 to max_batch_bytes"));
        }
        if gathering.max_batch_bytes > LARGEST_BATCH_BYTES {
            return Err(Error::config("max_batch_bytes", "must be at most 16 MiB"));
        }
        if gathering.buffer_bytes < gathering.batch_bytes {
            return Err(Error::config(
                "buffer_bytes",
                "must hold at least one batch",
            ));
        }
        if self.rules.delivery_timeout <= gathering.linger {
            return Err(Error::config(
                "delivery_timeout",
                "must be longer than linger",
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Settings;

    fn builder() -> ProducerBuilder {
        ProducerBuilder::new(Arc::new(Cluster::new(vec![], Settings::default())))
    }

    #[test]
    fn idempotence_requires_a_quorum() {
        for acks in [Acks::Leader, Acks::None] {
            let error = builder().acks(acks).build().unwrap_err();
            assert!(
                matches!(error, Error::Config { name: "acks", .. }),
                "{error}"
            );
            let without = builder().acks(acks).enable_idempotence(false);
            assert!(without.check().is_ok());
        }
    }

    #[test]
    fn each_setting_out_of_range_is_named() {
        let cases = [
            (builder().max_in_flight(REMEMBERED_BATCHES), "runtime"),
            (
                builder().max_in_flight(REMEMBERED_BATCHES + 1),
                "max_in_flight",
            ),
            (builder().max_in_flight(0), "max_in_flight"),
            (
                builder().enable_idempotence(false).max_in_flight(65),
                "max_in_flight",
            ),
            (
                builder().enable_idempotence(false).max_in_flight(64),
                "runtime",
            ),
            (builder().batch_bytes(0), "batch_bytes"),
            (builder().batch_bytes(9 << 20), "batch_bytes"),
            (builder().max_batch_bytes(17 << 20), "max_batch_bytes"),
            (builder().buffer_bytes(1), "buffer_bytes"),
            (
                builder().delivery_timeout(Duration::ZERO),
                "delivery_timeout",
            ),
            (builder(), "runtime"),
        ];
        for (builder, expected) in cases {
            let error = builder.build().unwrap_err();
            assert!(
                matches!(error, Error::Config { name, .. } if name == expected),
                "{error}"
            );
        }
    }
}
