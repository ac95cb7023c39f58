//! What the leader adds to a group's description: timers, paused partitions and removed members.

use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::machine::{Decision, Timestamp};

use super::CoordinatorReplica;
use crate::catalog::Catalog;
use crate::classic::Profile;
use crate::command::{Command, ExpiredMember, Expiry, Response};
use crate::consumer::member::MemberRecord;
use crate::error::Error;
use crate::group::Kind;
use crate::heard::{Heard, SoftUpdate};
use crate::leader_notes::RemovedMember;
use crate::view::MemberState;

/// Maximum removed members listed in a group description.
const MAX_REMOVED_SHOWN: usize = 20;

impl CoordinatorReplica {
    /// Records that a member timed out. Returns whether it is still in its group.
    pub(super) fn note_expiry(
        &self,
        expired: &ExpiredMember,
        now: Timestamp,
        heard: &mut Heard,
    ) -> bool {
        let (group, id) = (Arc::clone(&expired.group), &expired.member);
        let member = match self.machine.kind(&group) {
            Some(Kind::Consumer(consumer)) => {
                let record = consumer.record(id);
                record.map(|record| removed(expired, record, now))
            }
            Some(Kind::Classic(classic)) if classic.pending.contains_key(id) => return true,
            Some(Kind::Classic(classic)) => {
                let member = classic.members.get(id);
                member.map(|member| removed_classic(&member.profile, expired.expiry, now))
            }
            Some(Kind::Share(share)) => share.members.get(id).map(|member| RemovedMember {
                id: Arc::clone(id),
                instance: None,
                client_id: member.client_id.clone(),
                expiry: expired.expiry,
                at_ms: now.0,
                had: Vec::new(),
            }),
            None => None,
        };
        let is_known = member.is_some();
        heard.note(match member {
            Some(member) => SoftUpdate::Removed { group, member },
            None => SoftUpdate::MemberLeft {
                group,
                member: Arc::clone(id),
            },
        });
        is_known
    }

    /// Describes a group, including the leader's soft state.
    pub(super) fn describe(
        &self,
        group: Arc<str>,
        at: Duration,
        catalog: Arc<Catalog>,
        now: Timestamp,
        heard: &mut Heard,
    ) -> Result<Decision<Response>, Error> {
        self.note_time(at, heard);
        let mut decision = self
            .machine
            .decide(Command::Describe { group, at, catalog }, now)?;
        let (Decision::Answer { response, .. } | Decision::Propose { response, .. }) =
            &mut decision;
        if let Response::Group(group) = response {
            let begun = self.must_restart.then(|| self.fresh_sessions(at));
            let sessions = begun.as_ref().unwrap_or(&self.sessions);
            for member in &mut group.members {
                member.clock = sessions.clock(&group.id, &member.id, at);
                if let Some(clock) = &mut member.clock
                    && member.state == MemberState::Revoking
                {
                    let left = self.deadlines.left(&group.id, at);
                    clock.revoke_ends_in = clock.revoke_ends_in.or(left);
                }
                if !self.must_restart {
                    let assigned = &member.assigned;
                    member.paused = self.notes.paused(&group.id, &member.id, at, assigned);
                }
            }
            let is_member = |id: &Arc<str>| group.members.iter().any(|member| member.id == *id);
            let removed = self.notes.removed(&group.id);
            let gone = removed.filter(|removed| !is_member(&removed.id));
            group.removed = gone.take(MAX_REMOVED_SHOWN).cloned().collect();
        }
        Ok(decision)
    }
}

/// Builds the entry that group descriptions show for a member that timed out.
fn removed(expired: &ExpiredMember, record: &MemberRecord, now: Timestamp) -> RemovedMember {
    RemovedMember {
        id: Arc::clone(&record.member.id),
        instance: record.member.instance.clone(),
        client_id: record.member.client_id.clone(),
        expiry: expired.expiry,
        at_ms: now.0,
        had: record.held.partitions().collect(),
    }
}

pub(super) fn removed_classic(profile: &Profile, expiry: Expiry, now: Timestamp) -> RemovedMember {
    RemovedMember {
        id: Arc::clone(&profile.id),
        instance: profile.instance.clone(),
        client_id: profile.client_id.clone(),
        expiry,
        at_ms: now.0,
        had: Vec::new(),
    }
}
