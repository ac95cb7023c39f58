//! Tells a broker from a process that runs on a copy of its data directory.
//!
//! Both have the same ids, and differ in their run id only. So does a broker that restarted. The
//! process that answers at the broker's registered address is the broker. If none answers there, it
//! is the one whose streams are open here. Any other is refused before it is listened to.
//!
//! A process that was killed answers nowhere and has no streams, so its successor does not wait.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use highwater_proto::internal::v1::peer_service_client::PeerServiceClient;
use highwater_proto::internal::v1::{DescribeRequest, DescribeResponse};
use highwater_proto::{ApiError, BrokerId, Reason, boxed};
use highwater_storage::mutex::lock;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::warn;
use uuid::Uuid;

pub use super::local_broker::Sender;
use super::local_broker::uuid_bytes;
use super::{Address, Peers};

/// The error metadata key that gives a refused duplicate the address of the running broker.
pub const RUNNING_AT: &str = "running_at";

/// How long the process at a broker's address may take to identify itself: longer than connecting
/// to a dead machine takes to fail, and shorter than a caller waits for its stream to open.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How long an address that neither answers nor fails keeps other processes out.
const SILENCE: Duration = Duration::from_secs(5);

/// The processes that this broker listens to, and whether others listen to this one.
#[derive(Debug, Default)]
pub(super) struct Runs {
    table: Mutex<Table>,
    /// Where this broker runs as another process, by the last peer that refused this one.
    refusals: watch::Sender<Option<String>>,
}

/// The processes that one broker has admitted, and those that wait.
#[derive(Debug, Default)]
pub struct Table {
    /// By data directory. An entry lives as long as a stream of its process.
    admitted: HashMap<Uuid, Weak<Run>>,
    /// The process that waits because its broker's address is silent, and since when.
    waiting: HashMap<BrokerId, (u64, Instant)>,
    /// The last duplicate of each broker that was logged.
    logged: HashMap<BrokerId, u64>,
}

/// A process that was admitted.
#[derive(Debug)]
pub struct Run {
    id: u64,
    /// Cancelled when another process turns out to be the broker.
    pub(super) displaced: CancellationToken,
}

/// Who has a broker's data directory at the broker's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resident {
    /// The process with this run id.
    Run(u64),
    /// The address fails, or what answers there is not this broker.
    Nobody,
    /// There is no answer in time.
    Unknown,
}

/// Why a process is not admitted.
#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Another one answers at the broker's address.
    Duplicate,
    /// Another one may be alive.
    Undecided,
}

impl Runs {
    /// Notes that a peer refused a stream of this process, if it did so to a duplicate.
    pub(super) fn note_refusal(&self, error: &ApiError) {
        if let Some(address) = error.metadata.get(RUNNING_AT) {
            self.refusals.send_replace(Some(address.clone()));
        }
    }
}

impl Table {
    fn connected(&self, directory: Uuid) -> Option<Arc<Run>> {
        self.admitted.get(&directory)?.upgrade()
    }

    /// Decides whether to listen to `sender`, which counts as connected while the result lives.
    ///
    /// # Errors
    /// [`Refusal`] if another process is the broker, or may be.
    pub fn admit(
        &mut self,
        sender: &Sender,
        resident: Resident,
        now: Instant,
    ) -> Result<Arc<Run>, Refusal> {
        let id = sender.run_id;
        if resident == Resident::Unknown {
            let waiting = self.waiting.entry(sender.broker).or_insert((id, now));
            if waiting.0 != id {
                *waiting = (id, now);
            }
            if now.duration_since(waiting.1) < SILENCE {
                return Err(Refusal::Undecided);
            }
        } else {
            self.waiting.remove(&sender.broker);
        }
        match (resident, self.connected(sender.incarnation_id)) {
            (Resident::Run(resident), _) if resident != id => return Err(Refusal::Duplicate),
            (_, Some(run)) if run.id == id => return Ok(run),
            (Resident::Run(_), Some(other)) => other.displaced.cancel(),
            (_, Some(_)) => return Err(Refusal::Undecided),
            (_, None) => {}
        }
        let displaced = CancellationToken::new();
        let run = Arc::new(Run { id, displaced });
        self.admitted.retain(|_, run| run.strong_count() > 0);
        self.admitted
            .insert(sender.incarnation_id, Arc::downgrade(&run));
        Ok(run)
    }
}

impl Peers {
    /// Refuses the process `run_id` if its broker runs as another process.
    ///
    /// # Errors
    /// `INVALID_REQUEST` with [`RUNNING_AT`] for a duplicate; `BROKER_NOT_AVAILABLE` while it is
    /// not known whether the other process lives.
    pub async fn check_run(
        &self,
        broker: BrokerId,
        incarnation_id: Uuid,
        run_id: u64,
    ) -> Result<(), ApiError> {
        let sender = Sender {
            broker,
            incarnation_id,
            run_id,
        };
        self.admit(&sender).await.map(drop)
    }

    /// As [`check_run`](Self::check_run). The process counts as connected while the result lives.
    pub(super) async fn admit(&self, sender: &Sender) -> Result<Arc<Run>, ApiError> {
        let (broker, id) = (sender.broker, sender.run_id);
        let table = &self.shared.runs.table;
        let connected = lock(table).connected(sender.incarnation_id);
        if let Some(run) = connected.filter(|run| run.id == id) {
            return Ok(run);
        }
        let address = self.routes().addresses(broker).into_iter().next();
        let resident = match &address {
            Some(address) => self.resident(sender, address).await,
            None => Resident::Nobody,
        };
        let admitted = lock(table).admit(sender, resident, Instant::now());
        match (admitted, address) {
            (Ok(run), _) => Ok(run),
            (Err(Refusal::Duplicate), Some(address)) => {
                if lock(table).logged.insert(broker, id) != Some(id) {
                    warn!(%broker, %address, "a second process for a running broker is refused");
                }
                let message = format!(
                    "broker {broker} is already running at {address}: this process has a copy of \
                     its data directory, and must be stopped"
                );
                Err(ApiError::new(Reason::InvalidRequest, message).with(RUNNING_AT, address))
            }
            (Err(_), _) => Err(ApiError::new(
                Reason::BrokerNotAvailable,
                format!(
                    "another process of broker {broker} may still be running; this one is accepted \
                     once that has ended, or stays silent"
                ),
            )),
        }
    }

    /// Who has the sender's cluster and data directory at `address`.
    async fn resident(&self, sender: &Sender, address: &Address) -> Resident {
        if sender.incarnation_id == self.me().incarnation_id {
            return Resident::Run(self.me().run_id);
        }
        let is_same = |described: &DescribeResponse| {
            described.incarnation_id == uuid_bytes(sender.incarnation_id)
                && Uuid::from_slice(&described.cluster_id).ok() == self.cluster_id()
        };
        let asking = self.describe_at(sender.broker, address);
        match tokio::time::timeout(ANSWER_TIMEOUT, asking).await {
            Ok(Some(described)) if is_same(&described) => Resident::Run(described.run_id),
            Ok(_) => Resident::Nobody,
            Err(_) => Resident::Unknown,
        }
    }

    /// Asks the process at an address of `broker` who it is, which changes nothing there. `None` if
    /// the call fails.
    #[boxed]
    pub async fn describe_at(
        &self,
        broker: BrokerId,
        address: &Address,
    ) -> Option<DescribeResponse> {
        let mut client = PeerServiceClient::new(self.channel_at(broker, address).ok()?);
        let asking = client.describe(DescribeRequest {
            asking_broker_id: self.me().broker.0,
            asking_incarnation_id: uuid_bytes(self.me().incarnation_id),
        });
        Some(asking.await.ok()?.into_inner())
    }

    /// Waits until a peer next refuses this process as a duplicate. Returns where the broker runs.
    pub async fn refused_as_duplicate(&self) -> String {
        let mut refusals = self.shared.runs.refusals.subscribe();
        refusals.changed().await.expect("`self` holds the sender");
        let address = refusals.borrow().clone();
        address.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(run_id: u64) -> Sender {
        Sender {
            broker: BrokerId(1),
            incarnation_id: Uuid::from_u128(1),
            run_id,
        }
    }

    #[test]
    fn the_process_at_the_brokers_address_is_the_broker() {
        let (mut table, now) = (Table::default(), Instant::now());
        let refused = table.admit(&process(2), Resident::Run(1), now).unwrap_err();
        assert_eq!(refused, Refusal::Duplicate, "even if the copy calls first");
        let copy = table.admit(&process(2), Resident::Nobody, now).unwrap();
        let broker = table.admit(&process(1), Resident::Run(1), now).unwrap();
        assert!(copy.displaced.is_cancelled() && !broker.displaced.is_cancelled());
    }

    #[test]
    fn a_broker_moves_once_its_streams_have_ended() {
        let (mut table, now) = (Table::default(), Instant::now());
        let mut admit = |run_id| table.admit(&process(run_id), Resident::Nobody, now);
        let lanes = [admit(1).unwrap(), admit(1).unwrap()];
        assert_eq!(admit(2).unwrap_err(), Refusal::Undecided);
        assert!(lanes.iter().all(|lane| !lane.displaced.is_cancelled()));
        drop(lanes);
        assert_eq!(admit(2).unwrap().id, 2);
    }

    #[test]
    fn a_slow_broker_keeps_its_place_and_one_that_stays_silent_does_not() {
        let (mut table, began) = (Table::default(), Instant::now());
        let mut admit = |resident, silences: u32| {
            let now = began + SILENCE * silences;
            table.admit(&process(2), resident, now).map(drop)
        };
        assert_eq!(admit(Resident::Unknown, 0), Err(Refusal::Undecided));
        assert_eq!(admit(Resident::Run(1), 1), Err(Refusal::Duplicate));
        assert_eq!(admit(Resident::Unknown, 2), Err(Refusal::Undecided));
        assert_eq!(admit(Resident::Unknown, 3), Ok(()));
    }

    #[test]
    fn directories_without_streams_are_forgotten() {
        let (mut table, now) = (Table::default(), Instant::now());
        for directory in 0..100 {
            let sender = Sender {
                incarnation_id: Uuid::from_u128(directory),
                ..process(1)
            };
            table.admit(&sender, Resident::Nobody, now).unwrap();
        }
        assert_eq!(table.admitted.len(), 1);
    }
}
