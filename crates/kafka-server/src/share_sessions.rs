//! Share sessions (KIP-932): the partitions from which a member takes records at this broker.
//!
//! A session holds the locks of those records, and releases them when it ends: at its last request,
//! or with its connection. It belongs to that connection and to its principal, so no other user can
//! continue it, replace it or settle its records. Whether the member is in the group is not
//! checked, as in Kafka.
//!
//! The places for sessions and their memory are each a [`Pool`], of which no user gets all.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use highwater_access::Principal;
use highwater_kafka::{ApiKey, ErrorCode};
use highwater_operations::{Holder, Operations, Queues};
use highwater_proto::{ApiError, TopicIdPartition};
use highwater_storage::mutex::lock;
use uuid::Uuid;

use super::call::Call;
use super::pool::{Pool, Portion, Shortage};

/// The epochs of the requests that open and close a session.
pub(super) const INITIAL_EPOCH: i32 = 0;
pub(super) const FINAL_EPOCH: i32 = -1;
/// Memory of a partition, in a session and in the fetch that waits for it.
const PARTITION_BYTES: usize = 512;

/// Whose session it is.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct SessionId {
    /// `None` without a login.
    pub(super) user: Option<Principal>,
    pub(super) group: Arc<str>,
    pub(super) member: Arc<str>,
}

/// Why a whole request of a session is refused.
#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error("the member has no share session on this connection: open one with the epoch 0")]
    NoSession,
    #[error("the share session expects another epoch: open it again, by a fetch with the epoch 0")]
    WrongEpoch,
    #[error("the broker has no capacity for the share session: try again later, or raise {0}")]
    NoRoom(&'static str),
    #[error(
        "the user's share sessions would take more than three quarters of what other users leave \
         of {0}: try again when some have ended, or raise it"
    )]
    NoRoomForUser(&'static str),
    #[error("{}", .0.message)]
    Request(ApiError),
}

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Self {
        Self::Request(error)
    }
}

impl Refusal {
    fn of_shortage(shortage: Shortage, setting: &'static str) -> Self {
        match shortage {
            Shortage::OfAll => Self::NoRoom(setting),
            Shortage::OfUser => Self::NoRoomForUser(setting),
        }
    }

    pub(super) fn code(&self, call: &Call) -> ErrorCode {
        match self {
            Self::NoSession => ErrorCode::ShareSessionNotFound,
            Self::WrongEpoch => ErrorCode::InvalidShareSessionEpoch,
            Self::NoRoom(_) | Self::NoRoomForUser(_) => ErrorCode::ShareSessionLimitReached,
            Self::Request(error) => call.code_of(ApiKey::ShareAcknowledge, error),
        }
    }
}

/// The share sessions of a broker.
pub(super) struct ShareSessions {
    queues: Arc<Queues>,
    max_partitions: usize,
    places: Pool,
    memory: Pool,
    next_connection: AtomicU64,
    by_id: Mutex<HashMap<SessionId, Session>>,
}

/// The sessions of one connection. They end when this is dropped.
pub(super) struct OwnSessions {
    all: Arc<ShareSessions>,
    connection: u64,
    has_opened: AtomicBool,
}

/// A request that its session has admitted.
pub(super) struct Turn {
    pub(super) holder: Holder,
    /// The partitions to take records from, in order.
    pub(super) fetched: Vec<TopicIdPartition>,
    /// A session that the request closes lasts until its acknowledgements are settled.
    _closing: Option<Session>,
}

/// Dropping it releases its locks.
struct Session {
    queues: Arc<Queues>,
    group: Arc<str>,
    /// Its own, so that it releases nothing of a later session of the member.
    holder: Holder,
    connection: u64,
    next_epoch: i32,
    /// Whether each is fetched from. In one that is forgotten, it may still hold records.
    partitions: BTreeMap<TopicIdPartition, bool>,
    _place: Portion,
    memory: Portion,
}

impl ShareSessions {
    pub(super) fn new(operations: &Operations) -> Self {
        let fetch = &operations.config.fetch;
        Self {
            queues: Arc::clone(&operations.queues),
            max_partitions: fetch.max_partitions,
            places: Pool::new(fetch.max_share_sessions as u64),
            memory: Pool::new(fetch.share_session_memory_bytes),
            next_connection: AtomicU64::default(),
            by_id: Mutex::default(),
        }
    }

    /// A session without partitions, if there is a place for it.
    fn admit(&self, id: &SessionId, connection: u64) -> Result<Session, Refusal> {
        let mut place = self.places.portion(id.user.clone());
        let placed = place.resize(1);
        placed.map_err(|it| Refusal::of_shortage(it, "fetch.max_share_sessions"))?;
        Ok(Session {
            queues: Arc::clone(&self.queues),
            group: Arc::clone(&id.group),
            holder: Holder::session(&Uuid::new_v4().to_string()),
            connection,
            next_epoch: INITIAL_EPOCH,
            partitions: BTreeMap::new(),
            _place: place,
            memory: self.memory.portion(id.user.clone()),
        })
    }

    /// Charges a session for its partitions. If they do not fit, the forgotten ones go, and the
    /// locks in those end by their time.
    fn make_room(&self, session: &mut Session) -> Result<(), Refusal> {
        self.charge(session).or_else(|_| {
            session.partitions.retain(|_, is_fetched| *is_fetched);
            self.charge(session)
        })
    }

    fn charge(&self, session: &mut Session) -> Result<(), Refusal> {
        let count = session.partitions.len();
        if count > self.max_partitions {
            return Err(Refusal::NoRoom("fetch.max_partitions"));
        }
        let bytes = (session.group.len() + (count + 1) * PARTITION_BYTES) as u64;
        let charged = session.memory.resize(bytes);
        charged.map_err(|it| Refusal::of_shortage(it, "fetch.share_session_memory_bytes"))
    }
}

impl OwnSessions {
    pub(super) fn new(all: &Arc<ShareSessions>) -> Self {
        Self {
            all: Arc::clone(all),
            connection: all.next_connection.fetch_add(1, Ordering::Relaxed),
            has_opened: AtomicBool::default(),
        }
    }

    /// Opens, continues or closes a session, as the epoch says. A partition that is both added and
    /// forgotten is forgotten. A session that has no room for its partitions ends.
    pub(super) fn follow(
        &self,
        id: &SessionId,
        epoch: i32,
        added: &[TopicIdPartition],
        forgotten: &[TopicIdPartition],
    ) -> Result<Turn, Refusal> {
        let mut by_id = lock(&self.all.by_id);
        if epoch == INITIAL_EPOCH {
            self.open(&mut by_id, id)?;
        }
        let session = by_id.get_mut(id);
        let session = session.filter(|session| session.connection == self.connection);
        let session = session.ok_or(Refusal::NoSession)?;
        let holder = session.holder;
        if epoch == FINAL_EPOCH {
            return Ok(Turn {
                holder,
                fetched: Vec::new(),
                _closing: by_id.remove(id),
            });
        }
        if epoch != session.next_epoch {
            return Err(Refusal::WrongEpoch);
        }
        session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        session.change(added, forgotten);
        if let Err(refusal) = self.all.make_room(session) {
            by_id.remove(id);
            return Err(refusal);
        }
        let fetched = session.partitions.iter().filter(|(_, it)| **it);
        Ok(Turn {
            holder,
            fetched: fetched.map(|(partition, _)| *partition).collect(),
            _closing: None,
        })
    }

    /// Makes a session that expects its first request. It keeps the locks of one that it replaces.
    fn open(&self, by_id: &mut HashMap<SessionId, Session>, id: &SessionId) -> Result<(), Refusal> {
        let session = match by_id.entry(id.clone()) {
            Entry::Occupied(older) => older.into_mut(),
            Entry::Vacant(vacant) => vacant.insert(self.all.admit(id, self.connection)?),
        };
        (session.connection, session.next_epoch) = (self.connection, INITIAL_EPOCH);
        for is_fetched in session.partitions.values_mut() {
            *is_fetched = false;
        }
        self.has_opened.store(true, Ordering::Relaxed);
        Ok(())
    }
}

impl Drop for OwnSessions {
    fn drop(&mut self) {
        if self.has_opened.load(Ordering::Relaxed) {
            lock(&self.all.by_id).retain(|_, session| session.connection != self.connection);
        }
    }
}

impl Session {
    fn change(&mut self, added: &[TopicIdPartition], forgotten: &[TopicIdPartition]) {
        for partition in added {
            self.partitions.insert(*partition, true);
        }
        for partition in forgotten {
            if let Some(is_fetched) = self.partitions.get_mut(partition) {
                *is_fetched = false;
            }
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let partitions = self.partitions.keys().copied();
        self.queues.release(&self.group, self.holder, partitions);
    }
}
