//! The state of a classic group, and the changes that the log makes to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::command::Identity;
use crate::error::Error;

/// The step of a rebalance that a group is in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// It has no members.
    #[default]
    Empty,
    /// The initial rebalance delay: the first members wait for more, to avoid repeated rebalances.
    Gathering,
    /// It waits for all members to join again.
    Preparing,
    /// It waits for the group leader's assignments.
    Completing,
    /// The assignments are in force.
    Stable,
}

impl Phase {
    /// Whether joins are being collected.
    pub(crate) fn is_joining(self) -> bool {
        matches!(self, Self::Gathering | Self::Preparing)
    }
}

/// The group-wide state of one generation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Generation {
    /// Counts the rebalances; 0 before the first.
    pub id: i32,
    /// The step of the rebalance.
    pub phase: Phase,
    /// `consumer`, `connect`, or any other name; empty until a member has joined.
    pub protocol_type: String,
    /// The protocol that the members voted for; empty without members.
    pub protocol: String,
    /// The member that computes the assignments.
    pub leader: Arc<str>,
    /// Whether the members' assignments belong to this generation.
    pub(crate) is_assigned: bool,
    /// When the group last went from empty to having members.
    pub(crate) active_since_ms: i64,
}

/// A protocol that a member supports. For consumers, it is an assignor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protocol {
    /// Its name.
    pub name: String,
    /// The metadata that the group leader receives if this protocol is chosen.
    pub metadata: Bytes,
}

/// The properties that a member joins with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    /// Its id.
    pub id: Arc<str>,
    /// Its instance id, if it is a static member.
    pub instance: Option<Arc<str>>,
    /// Its client id.
    pub client_id: String,
    /// The IP address of its client.
    pub client_host: String,
    /// Its session timeout.
    pub session_timeout_ms: u32,
    /// How long it may take to join again.
    pub rebalance_timeout_ms: u32,
    /// The protocols that it supports, in order of preference.
    pub protocols: Vec<Protocol>,
}

impl Profile {
    /// Its metadata for a protocol, if it supports it.
    pub fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        let found = self.protocols.iter().find(|own| own.name == protocol);
        found.map(|protocol| &protocol.metadata)
    }

    /// The ids by which its requests identify it.
    pub fn identity(&self) -> Identity {
        Identity {
            member: Arc::clone(&self.id),
            instance: self.instance.clone(),
        }
    }
}

/// A member of a classic group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) profile: Arc<Profile>,
    /// Kept until the next one replaces it, so that a full coordinator has room to rebalance.
    pub(crate) assignment: Bytes,
    /// Whether the group waits for its join, while joins are collected, or otherwise for its sync.
    pub(crate) is_awaited: bool,
}

/// A change of a classic group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Entering `Preparing` or `Completing` makes all members awaited.
    GenerationSet(Generation),
    /// A member id was issued and has not joined yet (KIP-394), with its session timeout.
    PendingAdded(Arc<str>, u32),
    MemberSet(Member),
    /// A member sent the awaited join or sync.
    Arrived(Arc<str>),
    /// Removes a member or a pending id.
    Removed(Arc<str>),
    /// Sets the assignments. Members that are not listed get an empty one.
    Assigned(BTreeMap<Arc<str>, Bytes>),
}

/// A classic group.
///
/// Invariants between entries of the log:
/// - The phase is `Empty` exactly when there are no members.
/// - All members support at least one common protocol, and their instance ids differ.
/// - In `Completing` and `Stable`, the leader is a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClassicGroup {
    pub(crate) generation: Generation,
    pub(crate) members: BTreeMap<Arc<str>, Member>,
    /// Ids that were handed out and have not joined yet, with their session timeouts.
    pub(crate) pending: BTreeMap<Arc<str>, u32>,
}

impl ClassicGroup {
    /// Applies a change. The error says why it is invalid.
    pub(crate) fn apply(&mut self, change: &Change) -> Result<(), String> {
        let unknown = |id| format!("there is no member {id}");
        match change {
            Change::GenerationSet(next) => {
                let awaits_all = matches!(next.phase, Phase::Preparing | Phase::Completing);
                if awaits_all && next.phase != self.phase() {
                    for member in self.members.values_mut() {
                        member.is_awaited = true;
                    }
                }
                self.generation = next.clone();
            }
            Change::PendingAdded(id, session_timeout_ms) => {
                self.pending.insert(Arc::clone(id), *session_timeout_ms);
            }
            Change::MemberSet(member) => {
                let id = &member.profile.id;
                self.pending.remove(id);
                self.members.insert(Arc::clone(id), member.clone());
            }
            Change::Arrived(id) => {
                let member = self.members.get_mut(id).ok_or_else(|| unknown(id))?;
                member.is_awaited = false;
            }
            Change::Removed(id) => {
                if self.members.remove(id).is_none() && self.pending.remove(id).is_none() {
                    return Err(unknown(id));
                }
            }
            Change::Assigned(assignments) => {
                for (id, member) in &mut self.members {
                    member.assignment = assignments.get(id).cloned().unwrap_or_default();
                }
            }
        }
        Ok(())
    }

    pub(crate) fn phase(&self) -> Phase {
        self.generation.phase
    }

    pub(crate) fn profiles(&self) -> impl Iterator<Item = &Arc<Profile>> {
        self.members.values().map(|member| &member.profile)
    }

    /// The members whose join or sync is missing.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = &Arc<Profile>> {
        let awaited = self.members.values().filter(|member| member.is_awaited);
        awaited.map(|member| &member.profile)
    }

    /// The members that are removed if the rebalance timeout ends now. Static members that did not
    /// join again stay until their sessions end.
    pub(crate) fn overdue(&self) -> impl Iterator<Item = &Arc<Profile>> {
        self.awaited()
            .filter(|member| member.instance.is_none() || !self.phase().is_joining())
    }

    /// Each member's id and each pending id, with its session timeout.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = (&Arc<str>, u32)> {
        let ids = self.members.keys().chain(self.pending.keys());
        ids.filter_map(|id| Some((id, self.session_timeout_ms(id)?)))
    }

    /// The session timeout of a member or a pending id.
    pub(crate) fn session_timeout_ms(&self, id: &str) -> Option<u32> {
        match self.members.get(id) {
            Some(member) => Some(member.profile.session_timeout_ms),
            None => self.pending.get(id).copied(),
        }
    }

    pub(crate) fn static_member(&self, instance: &str) -> Option<&Member> {
        let mut members = self.members.values();
        members.find(|member| member.profile.instance.as_deref() == Some(instance))
    }

    /// The member that a request names.
    pub(crate) fn member(&self, identity: &Identity) -> Result<&Member, Error> {
        match (self.members.get(&identity.member), &identity.instance) {
            (Some(member), None) => Ok(member),
            (Some(member), instance) if member.profile.instance == *instance => Ok(member),
            (_, Some(instance)) if self.static_member(instance).is_some() => {
                Err(Error::FencedInstance)
            }
            _ => Err(Error::UnknownMember),
        }
    }

    /// The member that a request names, if it knows the current generation.
    pub(crate) fn member_in(&self, identity: &Identity, asked: i32) -> Result<&Member, Error> {
        let member = self.member(identity)?;
        let current = self.generation.id;
        // The members of a group that was mixed each have a generation of their own until they
        // have joined again. Only then a group with members has no leader.
        let was_mixed = self.generation.leader.is_empty();
        if asked != current && !(was_mixed && asked < current) {
            return Err(Error::IllegalGeneration { asked, current });
        }
        Ok(member)
    }
}
