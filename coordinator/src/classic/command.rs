//! The requests of the classic protocol, and their answers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::group::{Generation, Profile};
use crate::error::Error;

/// A request about a classic group.
#[derive(Clone, Debug)]
pub struct Request {
    /// The group.
    pub group: Arc<str>,
    /// What is asked.
    pub action: Action,
    /// When it came, by the monotonic clock of the coordinator's leader.
    pub at: Duration,
}

/// What a member asks.
#[derive(Clone, Debug)]
pub enum Action {
    /// To be part of the next generation.
    Join(Join),
    /// The answer to its parked join.
    ResumeJoin(Identity),
    /// Its assignment.
    Sync(SyncGroup),
    /// The answer to its parked sync of this generation.
    ResumeSync(Identity, i32),
    /// Whether this generation is still in force.
    Heartbeat(Identity, i32),
    /// To remove these members. An instance id with an empty member id names a static member.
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
    /// The protocol type that it expects, if it says.
    pub protocol_type: Option<String>,
    /// The protocol that it expects, if it says.
    pub protocol: Option<String>,
    /// From the leader: the assignments by member id.
    pub assignments: BTreeMap<Arc<str>, Bytes>,
}

/// The answer to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The offered id is valid for one session timeout.
    IdRequired,
    /// Other members must act first. Resume when the group changes.
    Parked {
        /// Resume after this time at the latest, to keep the session alive.
        resume_within: Duration,
    },
    /// The member is part of a generation.
    Joined(Box<Joined>),
    /// The member's assignment.
    Assigned(Box<Assigned>),
    /// The member's generation is in force.
    Alive,
    /// The member must join again.
    Rebalancing,
    /// For each member that was to leave, in order, why it could not.
    Left(Vec<Option<Error>>),
}

/// The generation that a member has joined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// The generation.
    pub generation: Generation,
    /// All members for the leader, none for the others.
    pub members: Vec<Arc<Profile>>,
    /// The old id of a static leader that came back to a stable group. It must not assign again.
    pub replaced_leader: Option<Arc<str>>,
}

/// A member's assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assigned {
    /// The generation that it belongs to.
    pub generation: Generation,
    /// The leader's bytes.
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
