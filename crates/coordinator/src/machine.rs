//! The coordinator's state machine.

mod kafka;
mod point;
mod proposals;
mod retention;
mod share;
mod transaction_cleanup;
mod transactions;
mod upkeep;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use highwater_consensus::machine::{Decision, EntryKind, NewEntry, Timestamp};
use highwater_storage::{LazySnapshot, RaftIndex};

use super::command::{Command, CommitItem, FetchOffsets, Heartbeat, HeartbeatKind, Response};
use super::consumer::heartbeat;
use super::consumer::hold::Hold;
use super::error::Error;
use super::event::{Change, Event};
use super::group::{Group, Kind};
use super::group_update::GroupUpdate;
use super::offsets::Offsets;
use super::snapshot::{self, BadSnapshot};
use super::state::State;
use super::transaction::table::Table;
use super::transaction::{Owner, Transaction};
use super::{commit, mixed, view, wire};

/// Maximum groups changed by one entry during a scan of all groups, so that entries stay small
/// enough to replicate fast.
const GROUPS_PER_ENTRY: usize = 256;

/// Size of a snapshot's version field, including its tag.
const VERSION_BYTES: usize = 8;

/// A coordinator's size limits and delays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// `groups.max_groups`: groups of one coordinator.
    pub max_groups: usize,
    /// `groups.max_members`: members of one group.
    pub max_members: usize,
    /// Snapshot size above which joins and new offsets are rejected. It is below the Raft layer's
    /// limit, to leave space for assignments and topic changes, which cannot be rejected.
    pub max_bytes: usize,
    /// `groups.initial_rebalance_delay_ms`: how long Kafka clients in a new group wait for more
    /// members.
    pub initial_rebalance_delay_ms: u32,
    /// `groups.revocation_delay_ms`: how long a KIP-848 Kafka client keeps a new partition.
    pub revocation_delay_ms: u32,
    /// `transactions.max_ids`: transaction [owners](Owner) of one coordinator.
    pub max_owners: usize,
    /// `transactions.max_partitions`: partitions and groups in one transaction.
    pub max_participants: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_groups: 100_000,
            max_members: 5_000,
            // Older brokers take no snapshot above 32 MiB.
            max_bytes: 24 << 20,
            initial_rebalance_delay_ms: 3_000,
            revocation_delay_ms: 3_000,
            max_owners: 50_000,
            max_participants: 5_000,
        }
    }
}

/// A group's membership as it will be once this term's pending proposals are applied.
#[derive(Debug)]
struct Projected {
    /// `None`: the group is deleted.
    group: Option<Arc<Group>>,
    /// The last proposal that changes it.
    last: RaftIndex,
}

/// A proposal that is not applied yet.
#[derive(Debug)]
struct Proposal {
    index: RaftIndex,
    events: Vec<Event>,
    /// Upper bound on the bytes it adds to a snapshot.
    growth_bytes: usize,
}

/// The groups of one coordinator: applied state, this term's proposals, and the rules.
///
/// Invariant: `projected` has exactly the groups whose membership a pending proposal changes, in
/// their state after all proposals. Decisions use this projected state.
#[derive(Debug)]
pub struct CoordinatorMachine {
    applied: State,
    proposals: VecDeque<Proposal>,
    projected: HashMap<Arc<str>, Projected>,
    /// The transactions that proposals change or remove, each with the last such proposal.
    projected_transactions: BTreeMap<Owner, (Option<Arc<Transaction>>, RaftIndex)>,
    /// The latest time of an offset commit or member removal seen here. Not replicated.
    latest_ms: i64,
    pub(super) limits: Limits,
}

type Decided = Result<Decision<Response>, Error>;

impl CoordinatorMachine {
    /// Restores a machine from `snapshot`. An empty snapshot gives one without groups.
    ///
    /// # Errors
    /// [`BadSnapshot`] if the snapshot is malformed or of an unknown version.
    pub fn new(snapshot: &[u8], limits: Limits) -> Result<Self, BadSnapshot> {
        let applied = snapshot::decode(snapshot)?;
        Ok(Self {
            latest_ms: applied.latest_ms(),
            applied,
            proposals: VecDeque::new(),
            projected: HashMap::new(),
            projected_transactions: BTreeMap::new(),
            limits,
        })
    }

    /// See [`Machine::restore`](highwater_consensus::machine::Machine::restore).
    ///
    /// # Errors
    /// [`BadSnapshot`] if it is malformed or of an unknown version. The state is unchanged.
    pub fn restore(&mut self, snapshot: &[u8]) -> Result<(), BadSnapshot> {
        *self = Self::new(snapshot, self.limits)?;
        Ok(())
    }

    /// Each member's group id, member id and session timeout, including pending proposals.
    pub(super) fn sessions(&self) -> Vec<(Arc<str>, Arc<str>, u32)> {
        let mut sessions = Vec::new();
        for (id, group) in self.groups() {
            for (member, timeout_ms) in group.sessions() {
                sessions.push((Arc::clone(id), Arc::clone(member), timeout_ms));
            }
        }
        sessions
    }

    /// A group's kind with its members, including pending proposals.
    pub(super) fn kind(&self, group: &str) -> Option<&Kind> {
        self.view(group).map(|group| &group.kind)
    }

    /// The latest time of an offset commit or member removal that this replica has seen, in
    /// milliseconds since the Unix epoch.
    pub(super) fn latest_ms(&self) -> i64 {
        self.latest_ms
    }

    /// The numbers of groups and members in the applied state.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.applied.groups.len(), self.applied.members)
    }

    /// The transactions in the applied state.
    pub(super) fn applied_transactions(&self) -> &Table {
        &self.applied.transactions
    }

    /// The group ids in the applied state.
    pub(super) fn applied_groups(&self) -> impl Iterator<Item = &Arc<str>> {
        self.applied.groups.keys()
    }

    /// Whether the group exists in the applied state.
    pub(super) fn has_applied(&self, group: &str) -> bool {
        self.applied.groups.contains_key(group)
    }

    /// See [`Machine::decide`](highwater_consensus::machine::Machine::decide).
    ///
    /// # Errors
    /// Why the command is refused; nothing was written.
    pub fn decide(&self, command: Command, now: Timestamp) -> Decided {
        match command {
            Command::Heartbeat(heartbeat) => self.heartbeat(*heartbeat, None, now),
            Command::Classic(request) => self.classic_request(*request, now),
            Command::Share(request) => self.share_request(&request, now),
            Command::KafkaCommit(command) => self.kafka_commit(command, now),
            Command::Transaction(command) => self.transaction_command(*command, now),
            Command::Commit(command) => {
                let group = Arc::clone(&command.group);
                let grows = self.grows_with(&group, &command.items);
                let (change, refusals) = commit::decide(self.view(&group), command, now.0)?;
                let decision = self.change(&group, change, Response::Items(refusals));
                if grows {
                    self.check_growth(&group, &decision)?;
                }
                Ok(decision)
            }
            Command::DeleteOffsets(command) => {
                let group = Arc::clone(&command.group);
                let (change, refusals) = commit::delete(self.view(&group), command)?;
                Ok(self.change(&group, change, Response::Items(refusals)))
            }
            Command::RestoreOffsets(restored) => self.restore_offsets(restored, now),
            Command::FetchOffsets(fetch) => self.fetch_offsets(fetch),
            Command::Describe { group, catalog, .. } => {
                let entry = self.applied.get(&group).ok_or(Error::UnknownGroup)?;
                let described = view::describe(&group, &entry.group, &catalog);
                Ok(answer_now(Response::Group(Box::new(described))))
            }
            Command::List => {
                let groups = self.applied.groups.iter();
                let groups = groups
                    .map(|(id, entry)| view::summarize(id, entry))
                    .collect();
                Ok(answer_now(Response::Groups(groups)))
            }
            Command::ListOffsets => {
                let groups = self.applied.groups.iter();
                let offsets = groups.flat_map(|(id, entry)| {
                    let offsets = entry.offsets.iter();
                    offsets.map(|(partition, at)| (Arc::clone(id), *partition, at.clone()))
                });
                Ok(answer_now(Response::AllOffsets(offsets.collect())))
            }
            Command::DeleteGroup { group } => self.delete_group(&group, now),
            Command::Expire {
                members,
                rebalances,
            } => Ok(self.expire(members, &rebalances, now)),
            Command::Refresh { catalog } => Ok(self.refresh(&catalog, now)),
            // The clock jumped after it was checked, so ages are unreliable.
            Command::ExpireOffsets { trusted, .. } if !now.is_soon_after(trusted) => {
                Ok(answer_now(Response::More))
            }
            Command::ExpireOffsets {
                retention_ms,
                catalog,
                ..
            } => Ok(self.expire_offsets(retention_ms, &catalog, now)),
            // These need the leader's timers; without them nothing expires or waits.
            Command::Tick { .. } | Command::Point(_) => Ok(answer_now(Response::Done)),
        }
    }

    fn fetch_offsets(&self, fetch: FetchOffsets) -> Decided {
        commit::check_fetcher(self.view(&fetch.group), &fetch)?;
        let entry = self.applied.get(&fetch.group);
        let committed = entry.map(|entry| &entry.offsets);
        let offsets = match fetch.partitions {
            Some(partitions) => {
                let get = |partition| committed.and_then(|all| all.get(partition)).cloned();
                partitions
                    .into_iter()
                    .map(|partition| (partition, get(partition)))
                    .collect()
            }
            None => {
                let all = committed.into_iter().flat_map(Offsets::iter);
                all.map(|(partition, offset)| (*partition, Some(offset.clone())))
                    .collect()
            }
        };
        Ok(answer_now(Response::Offsets(offsets)))
    }

    /// A group's state, including pending proposals.
    pub(super) fn view(&self, group: &str) -> Option<&Group> {
        self.shared(group).map(AsRef::as_ref)
    }

    fn shared(&self, group: &str) -> Option<&Arc<Group>> {
        match self.projected.get(group) {
            Some(projected) => projected.group.as_ref(),
            None => self.applied.get(group).map(|entry| &entry.group),
        }
    }

    /// All groups, including pending proposals: applied groups in id order, then new ones.
    fn groups(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<Group>)> {
        let applied = self.applied.groups.keys();
        let new = self
            .projected
            .keys()
            .filter(|id| !self.applied.groups.contains_key(*id));
        applied
            .chain(new)
            .filter_map(|id| Some((id, self.shared(id)?)))
    }

    /// Checks that the limit allows one more group.
    fn check_room(&self) -> Result<(), Error> {
        // Proposed groups count too. This may include a few deleted ones, which is harmless.
        if self.applied.groups.len() + self.projected.len() < self.limits.max_groups {
            return Ok(());
        }
        if self.groups().count() < self.limits.max_groups {
            return Ok(());
        }
        Err(Error::TooManyGroups {
            limit: self.limits.max_groups,
        })
    }

    pub(super) fn heartbeat(
        &self,
        mut heartbeat: Heartbeat,
        hold: Option<Hold>,
        now: Timestamp,
    ) -> Decided {
        let group = self.shared(&heartbeat.group);
        if group.is_none() && heartbeat.presence == HeartbeatKind::Join {
            self.check_room()?;
        }
        let mut update = GroupUpdate::new(&heartbeat.group, group);
        let response = heartbeat::decide(&mut update, &mut heartbeat, hold, &self.limits, now.0)?;
        mixed::conversion::to_classic(&mut update, now.0);
        let decision = self.propose(self.with_aborts(update.into_events(), now.0), response);
        let has_scope = heartbeat
            .subscription
            .as_ref()
            .is_some_and(|new| new.readable.is_some());
        if heartbeat.presence == HeartbeatKind::Join
            || has_scope
            || !heartbeat.tasks.stages.is_empty()
        {
            self.check_bytes(&decision)?;
        }
        Ok(decision)
    }

    /// Whether a commit is larger than the offsets it replaces.
    fn grows_with(&self, group: &str, items: &[CommitItem]) -> bool {
        let Some(entry) = self.applied.get(group) else {
            return true;
        };
        let mut items = items.iter();
        items.any(|item| entry.offsets.grow_with(item.partition, &item.metadata))
    }

    /// Checks the limits for a decision that enlarges or creates a group.
    fn check_growth(&self, group: &str, decision: &Decision<Response>) -> Result<(), Error> {
        if self.view(group).is_none() {
            self.check_room()?;
        }
        self.check_bytes(decision)
    }

    /// Checks that the decision fits within the snapshot size limit.
    fn check_bytes(&self, decision: &Decision<Response>) -> Result<(), Error> {
        let Decision::Propose { entries, .. } = decision else {
            return Ok(());
        };
        let growth: usize = entries.iter().map(growth_bytes).sum();
        let (bytes, limit) = (self.bytes(), self.limits.max_bytes);
        if bytes + growth <= limit {
            return Ok(());
        }
        Err(Error::NoRoom { bytes, limit })
    }

    /// Upper bound on the size of a snapshot, including pending proposals.
    fn bytes(&self) -> usize {
        let pending = self.proposals.iter().map(|proposal| proposal.growth_bytes);
        self.applied.bytes + self.applied.transactions.bytes + pending.sum::<usize>()
    }

    fn delete_group(&self, group: &Arc<str>, now: Timestamp) -> Decided {
        let found = self.view(group).ok_or(Error::UnknownGroup)?;
        let members = match found.kind {
            Kind::Consumer(_) | Kind::Classic(_) => found.member_count(),
            Kind::Share(_) => return self.delete_share_group(group, now),
        };
        if members > 0 {
            return Err(Error::NotEmpty { members });
        }
        Ok(self.change(group, Some(Change::Removed), Response::Done))
    }

    fn change(
        &self,
        group: &Arc<str>,
        change: Option<Change>,
        response: Response,
    ) -> Decision<Response> {
        let event = |change| Event {
            group: Arc::clone(group),
            change,
        };
        self.propose(change.map(event).into_iter().collect(), response)
    }

    /// Proposes the events. If there are none, the response waits until the proposals that it
    /// depends on are applied.
    fn propose(&self, events: Vec<Event>, response: Response) -> Decision<Response> {
        if events.is_empty() {
            let after = self.proposals.back().map(|proposal| proposal.index);
            return Decision::Answer { response, after };
        }
        let entry = NewEntry {
            kind: EntryKind::Events,
            data: wire::encode(&events),
        };
        Decision::Propose {
            entries: vec![entry],
            response,
        }
    }

    /// See [`Machine::snapshot`](highwater_consensus::machine::Machine::snapshot).
    pub fn snapshot(&self) -> Bytes {
        encode(&self.applied)
    }

    pub(super) fn repair_id(&self) -> u32 {
        self.applied.repair_id
    }

    pub(super) fn check(&self) -> Result<(), String> {
        self.applied.check()
    }

    /// Copies the state, which shares its groups and offsets until they change.
    pub(super) fn lazy_snapshot(&self) -> LazySnapshot {
        let state = self.applied.clone();
        LazySnapshot::new(move || encode(&state))
    }
}

fn encode(state: &State) -> Bytes {
    let bytes = snapshot::encode(state);
    debug_assert_eq!(
        snapshot::decode(&bytes).as_ref(),
        Ok(state),
        "the state that a snapshot gives is the live one"
    );
    debug_assert!(
        bytes.len() <= state.bytes + state.transactions.bytes + VERSION_BYTES,
        "a snapshot is not larger than was counted"
    );
    bytes
}

/// Upper bound on the bytes that an entry adds to a snapshot: a member's target is stored twice, as
/// target and as assignment, and an offset is stored with its commit time.
fn growth_bytes(entry: &NewEntry) -> usize {
    entry.data.len() * 4
}

fn answer_now(response: Response) -> Decision<Response> {
    Decision::Answer {
        response,
        after: None,
    }
}
