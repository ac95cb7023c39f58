//! The requests of the classic protocol, and their answers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::group::{Generation, Profile};
use crate::catalog::Catalog;
use crate::error::Error;

/// A request about a classic group.
#[derive(Clone, Debug)]
pub struct Request {
    /// The group.
    pub group: Arc<str>,
    /// The operation.
    pub action: Action,
    /// The topics, for a group that also has members of KIP-848.
    pub catalog: Arc<Catalog>,
    /// Arrival time on the monotonic clock of the coordinator's Raft leader.
    pub at: Duration,
}

/// The operation that a member requests.
#[derive(Clone, Debug)]
pub enum Action {
    /// `JoinGroup`: become part of the next generation.
    Join(Join),
    /// Ask again for the answer to a [parked](Answer::Parked) join.
    ResumeJoin(Identity),
    /// `SyncGroup`: get the member's assignment.
    Sync(SyncGroup),
    /// Ask again for the answer to a [parked](Answer::Parked) sync of this generation.
    ResumeSync(Identity, i32),
    /// `Heartbeat`: renew the session, and check that this generation is current.
    Heartbeat(Identity, i32),
    /// `LeaveGroup`: remove these members. An instance id with an empty member id names a static
    /// member.
    Leave(Vec<Identity>),
}

/// How a request names a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The member id.
    pub member: Arc<str>,
    /// The instance id of a static member.
    pub instance: Option<Arc<str>>,
}

/// A request to join.
#[derive(Clone, Debug)]
pub struct Join {
    /// The member.
    pub profile: Arc<Profile>,
    /// Where the id in `profile` comes from.
    pub id: MemberId,
    /// `consumer`, `connect`, or any other name that all members share.
    pub protocol_type: String,
}

/// Where the id of a joining member comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberId {
    /// The client sent it.
    Known,
    /// It was generated for this request, and the member joins with it.
    New,
    /// It was generated for this request, and the client must join again with it (KIP-394).
    Offered,
}

/// A request for an assignment.
#[derive(Clone, Debug)]
pub struct SyncGroup {
    /// The member.
    pub identity: Identity,
    /// The generation that it joined.
    pub generation: i32,
    /// The protocol type that it expects, if it sent one.
    pub protocol_type: Option<String>,
    /// The protocol that it expects, if it sent one.
    pub protocol: Option<String>,
    /// From the group leader: the assignments by member id.
    pub assignments: BTreeMap<Arc<str>, Bytes>,
}

/// The answer to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The client must join again with the offered id, which is valid for one session timeout.
    IdRequired,
    /// The answer depends on other members. The caller must resume the request when the group
    /// changes.
    Parked {
        /// Resume after this time at the latest, to keep the session alive.
        resume_within: Duration,
    },
    /// The member is part of a generation.
    Joined(Box<Joined>),
    /// The member's assignment.
    Assigned(Box<Assigned>),
    /// The member's generation is current.
    Alive,
    /// The member must join again.
    Rebalancing,
    /// The error of each leaving member, if any, in request order.
    Left(Vec<Option<Error>>),
}

/// The generation that a member has joined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// The generation.
    pub generation: Generation,
    /// All members if this goes to the group leader, otherwise empty.
    pub members: Vec<Arc<Profile>>,
    /// The old id of a static leader that came back to a stable group. It must not assign again.
    pub replaced_leader: Option<Arc<str>>,
}

/// A member's assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assigned {
    /// The generation that it belongs to.
    pub generation: Generation,
    /// The assignment as the group leader encoded it.
    pub assignment: Bytes,
}

impl Action {
    /// The member whose session the request renews.
    pub(crate) fn sender(&self) -> Option<&Arc<str>> {
        match self {
            Self::Join(join) => Some(&join.profile.id),
            Self::Sync(SyncGroup { identity, .. })
            | Self::ResumeJoin(identity)
            | Self::ResumeSync(identity, _)
            | Self::Heartbeat(identity, _) => Some(&identity.member),
            Self::Leave(_) => None,
        }
    }
}

impl Answer {
    pub(super) fn parked(member: &Profile) -> Self {
        let session = Duration::from_millis(u64::from(member.session_timeout_ms));
        Self::Parked {
            resume_within: session / 4,
        }
    }
}
