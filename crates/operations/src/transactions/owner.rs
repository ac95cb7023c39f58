//! How requests name a transaction, and who may use it.

use highwater_access::Principal;
use highwater_coordinator::transaction::{Owner, Protocol};
use highwater_net::access::{Caller, Permission, Resource};
use highwater_proto::transaction::Producer;
use highwater_proto::{ApiError, Reason};

use crate::batch_intake::CheckedBatch;
use crate::groups;

/// Bytes of a transactional id: the longest text of Kafka's protocol.
const MAX_ID_BYTES: usize = 32_767;

/// The owner of a transaction, as a request names it.
#[derive(Clone, Copy, Debug)]
pub enum OwnerName<'a> {
    Id(&'a str),
    Member {
        group: &'a str,
        member: &'a str,
        lane: u32,
    },
}

/// A transaction, as its producer names it.
#[derive(Clone, Copy, Debug)]
pub struct TransactionName<'a> {
    pub owner: OwnerName<'a>,
    pub producer: Producer,
    pub protocol: Protocol,
}

/// How a batch gets into its transaction.
#[derive(Debug)]
pub(crate) struct Enlistment {
    pub owner: Owner,
    pub producer: Producer,
    pub protocol: Protocol,
    /// The sender of the batch, if access rules are enforced.
    pub client: Option<Principal>,
    /// The number of the transaction, once the coordinator has been asked.
    pub number: Option<u64>,
}

impl OwnerName<'_> {
    /// The owner, if the caller may do this with its transactions. A caller that may join a group
    /// may also run transactions as its member.
    pub(super) fn allowed(
        self,
        caller: &Caller,
        permission: Permission,
    ) -> Result<Owner, ApiError> {
        match self {
            Self::Id(id) if id.is_empty() || id.len() > MAX_ID_BYTES => {
                let message = format!("a transactional id has 1 to {MAX_ID_BYTES} bytes");
                Err(ApiError::new(Reason::InvalidRequest, message))
            }
            Self::Id(id) => {
                caller.may(permission, Resource::TransactionalId(id))?;
                Ok(Owner::Id(id.into()))
            }
            Self::Member {
                group,
                member,
                lane,
            } => {
                let permission = if permission == Permission::Write {
                    Permission::Read
                } else {
                    permission
                };
                let group = groups::allowed(caller, group, permission)?;
                Ok(Owner::Member {
                    group,
                    member: groups::member_id(member)?,
                    lane,
                })
            }
        }
    }
}

impl CheckedBatch {
    /// Ties the batch to the owner that its request names.
    ///
    /// # Errors
    /// The batch is transactional and there is no owner, or the other way round; missing
    /// permission.
    pub(crate) fn set_owner(
        &mut self,
        caller: &Caller,
        owner: Option<OwnerName<'_>>,
        protocol: Protocol,
    ) -> Result<(), ApiError> {
        match (
            self.header.producer.filter(|_| self.header.transactional),
            owner,
        ) {
            (None, None) => Ok(()),
            (Some(stamp), Some(owner)) => {
                let (owner, producer) = (owner.allowed(caller, Permission::Write)?, stamp.into());
                let is_enforcing = caller.authorizer().is_enforcing();
                self.transaction = Some(Enlistment {
                    owner,
                    producer,
                    protocol,
                    client: is_enforcing.then(|| caller.login().principal.clone()),
                    number: None,
                });
                Ok(())
            }
            (Some(_), None) => Err(ApiError::new(
                Reason::TransactionalIdAuthorizationFailed,
                "the batch is transactional, so the request must name the transaction's owner",
            )),
            (None, Some(_)) => Err(ApiError::new(
                Reason::InvalidRecord,
                "the request names a transaction, so its batches need the transactional attribute",
            )),
        }
    }
}
