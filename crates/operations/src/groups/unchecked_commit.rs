//! Commits as Kafka's clients expect them: any offset is stored, without asking the partition.

use highwater_coordinator::classic::Identity;
use highwater_coordinator::{Command, KafkaCommit};
use highwater_net::access::{Caller, Permission};
use highwater_net::audit::audited;
use highwater_proto::ApiError;
use highwater_proto::boxed;

use super::{Groups, OffsetToCommit, allowed, audit_commit, intake, memory_of};
use crate::named::Named;

/// What a commit does to one partition.
#[derive(Debug)]
pub enum OffsetChange<'a> {
    Set(OffsetToCommit<'a>),
    /// The partition is to have no committed offset.
    Clear(Named<'a>),
}

impl Groups {
    /// Commits offsets without comparing them with high watermarks. `generation` is the member's
    /// generation or epoch, or negative for a client outside the group. Returns one result per
    /// change, in order.
    ///
    /// # Errors
    /// Too many partitions, or the coordinator's refusal.
    #[boxed]
    pub async fn commit_unchecked<'a>(
        &'a self,
        caller: &Caller,
        group: &str,
        identity: Identity,
        generation: i32,
        changes: Vec<OffsetChange<'a>>,
    ) -> Result<Vec<Result<(), ApiError>>, ApiError> {
        let (commit, results) = self.kafka_commit(caller, group, identity, generation, &changes)?;
        let place = self.coordinators.place_of(group).await?;
        let bytes = memory_of(&commit.items) + size_of_val(&commit.cleared[..]);
        if !commit.items.is_empty() || !commit.cleared.is_empty() {
            let audit = (generation < 0).then(|| audit_commit(caller, group));
            let command = Command::KafkaCommit(commit);
            audited(audit, self.coordinators.ask(&place, command, bytes)).await?;
        }
        Ok(results)
    }

    /// Checks a request. Returns the commit of its valid changes, and the verdict on each.
    pub(crate) fn kafka_commit(
        &self,
        caller: &Caller,
        group: &str,
        identity: Identity,
        generation: i32,
        changes: &[OffsetChange<'_>],
    ) -> Result<(KafkaCommit, Vec<Result<(), ApiError>>), ApiError> {
        let group = allowed(caller, group, Permission::Read)?;
        self.owners.check(caller, &group, &identity.member)?;
        intake::check_items(changes.len(), self.config())?;
        let (mut items, mut cleared) = (Vec::new(), Vec::new());
        let take = |change: &OffsetChange<'_>| {
            match change {
                OffsetChange::Set(offset) => {
                    let partition = self.identity(caller, Permission::Read, &offset.partition)?;
                    items.push(intake::offset_to_commit(partition, offset, self.config())?);
                }
                OffsetChange::Clear(named) => {
                    cleared.push(self.identity(caller, Permission::Read, named)?);
                }
            }
            Ok(())
        };
        let results = changes.iter().map(take).collect();
        let at = self.coordination.now();
        Ok((
            KafkaCommit {
                group,
                identity,
                generation,
                items,
                cleared,
                at,
            },
            results,
        ))
    }
}
