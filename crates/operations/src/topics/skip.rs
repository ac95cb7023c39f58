//! Skipping offsets on request. A mirror copies the gaps of its source so, and leaves one when it
//! promotes a standby.

use std::ops::Range;

use highwater_cluster::{api_error, unexpected};
use highwater_net::access::{Caller, Permission};
use highwater_net::audit::audited;
use highwater_partition::{Command, Response};
use highwater_proto::{ApiError, boxed};
use highwater_storage::Offset;
use tokio::time::Instant;

use super::Topics;
use crate::Ownership;
use crate::confirmation::confirm_by;
use crate::named::{self, Named};

/// Memory of the command, for the mailbox.
const SKIP_BYTES: usize = 64;

impl Topics {
    /// Has a partition whose log ends at the first of `offsets` continue after them.
    ///
    /// # Errors
    /// `OFFSET_OUT_OF_RANGE` if the log ends elsewhere, `INVALID_REQUEST` for too many offsets, and
    /// those of a write to the partition.
    #[boxed]
    pub async fn skip_offsets(
        &self,
        caller: &Caller,
        named: &Named<'_>,
        offsets: Range<Offset>,
        ownership: Ownership,
    ) -> Result<(), ApiError> {
        let find = || named::partition(&self.partitions, caller, Permission::Write, named.clone()?);
        let partition = confirm_by(&self.controller, caller, find).await?;
        self.check_owner(&partition.topic.name, ownership)?;
        let audit = caller.change("offsets_skipped", |event| {
            event
                .with("topic", &partition.topic.name)
                .with("partition", partition.index)
                .with("start_offset", offsets.start.0)
                .with("end_offset", offsets.end.0)
        });
        let by = Instant::now() + self.config.requests.timeout();
        let skipping = async {
            let outcome = partition.execute(Command::Skip(offsets), SKIP_BYTES, by);
            match outcome.await.map_err(api_error::of_replica) {
                Ok(Response::Skipped) => Ok(()),
                Ok(_) => Err(unexpected()),
                Err(error) => Err(self.partitions.with_leader_of(&partition, error)),
            }
        };
        audited([audit], skipping).await
    }
}
