//! Which principal each member belongs to. Member ids are visible to all who may describe a group,
//! so an id alone must not let one user act as another's member.
//!
//! The table is in no log. After an election, the first request that the coordinator accepts sets
//! the owner.

use std::collections::HashMap;
use std::sync::Mutex;

use highwater_access::Principal;
use highwater_coordinator as coordinator;
use highwater_net::access::Caller;
use highwater_proto::ApiError;
use highwater_storage::mutex::lock;

use crate::api_error;

/// Members in one generation of the table.
const MAX_MEMBERS: usize = 50_000;

/// Owners by group and member id.
type Generation = HashMap<(String, String), Principal>;

/// The owners of the members that were heard lately. Members are written to the first generation,
/// which replaces the second when it is full, so those that are gone drop out.
#[derive(Debug, Default)]
pub struct MemberOwners(Mutex<[Generation; 2]>);

impl MemberOwners {
    /// Refuses a caller that names another principal's member.
    pub fn check(&self, caller: &Caller, group: &str, member: &str) -> Result<(), ApiError> {
        if !caller.authorizer().is_enforcing() {
            return Ok(());
        }
        self.check_principal(caller.login().principal.as_str(), group, member)
    }

    /// As [`check`](Self::check), for a client that may be connected to another broker.
    pub(super) fn check_principal(
        &self,
        principal: &str,
        group: &str,
        member: &str,
    ) -> Result<(), ApiError> {
        let key = (group.to_owned(), member.to_owned());
        match lock(&self.0).iter().find_map(|owners| owners.get(&key)) {
            Some(owner) if owner.as_str() != principal => Err(api_error::of_coordinator(
                &coordinator::Error::UnknownMember,
            )),
            _ => Ok(()),
        }
    }

    /// Notes that the coordinator has accepted the caller as this member.
    pub fn heard(&self, caller: &Caller, group: &str, member: &str) {
        if !caller.authorizer().is_enforcing() {
            return;
        }
        let [young, old] = &mut *lock(&self.0);
        if young.len() >= MAX_MEMBERS {
            *old = std::mem::take(young);
        }
        young.insert(
            (group.to_owned(), member.to_owned()),
            caller.login().principal.clone(),
        );
    }
}
