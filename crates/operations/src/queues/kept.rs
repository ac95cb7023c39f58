//! Lists, replays and discards the dead letters that a queue keeps in its own partition.

use std::ops::Range;
use std::sync::Arc;

use highwater_cluster::api_error;
use highwater_consensus::machine::Refusal;
use highwater_machines::HostedPartition;
use highwater_net::access::{Caller, Permission};
use highwater_partition::queue::{Cause, Holder, Resolution, Resolved};
use highwater_proto::{ApiError, boxed, v1};
use highwater_storage::Offset;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::exchange::ANSWER_LIMIT;
use super::feeder::{Asked, Call};
use super::{Queues, no_queue};
use crate::confirmation::confirm_by;
use crate::groups::allowed;
use crate::named::{self, Named};
use crate::position::{leader_term, still_opening};

/// The most dead letters of one response.
const MAX_LISTED: usize = 1_000;

impl Queues {
    /// Up to `most` dead letters before an offset, the highest offset first. 0 means as many as
    /// a response may have.
    ///
    /// # Errors
    /// No permission to read the group or the topic; the partition is not led here, or the group
    /// has no queue in it.
    #[boxed]
    pub async fn list_dead_letters<'a>(
        &'a self,
        caller: &Caller,
        group: &str,
        partition: Named<'a>,
        before: Option<u64>,
        most: u32,
    ) -> Result<Vec<v1::DeadLetter>, ApiError> {
        let (group, here) = self.find_queue(caller, group, &partition)?;
        self.await_leadership(&here).await?;
        let queues = here.shared.queues();
        let queue = queues.get(&group).ok_or_else(|| no_queue(&here, &group))?;
        let most = match most {
            0 => MAX_LISTED,
            most => MAX_LISTED.min(most as usize),
        };
        let describe = |(offset, cause): (Offset, &Cause)| v1::DeadLetter {
            offset: offset.0,
            delivery_count: cause.deliveries,
            reason: cause.reason.to_string(),
            timestamp_ms: cause.timestamp_ms,
        };
        let letters = queue.dead_letters_before(Offset(before.unwrap_or(u64::MAX)));
        Ok(letters.take(most).map(describe).collect())
    }

    /// Replays or discards the dead letters at `offsets`, as many as fit into one step.
    ///
    /// # Errors
    /// As [`list_dead_letters`](Self::list_dead_letters); `REQUEST_TIMED_OUT` if the outcome is not
    /// known.
    pub async fn resolve_dead_letters(
        self: &Arc<Self>,
        caller: &Caller,
        group: &str,
        partition: Named<'_>,
        offsets: Range<u64>,
        resolution: Resolution,
    ) -> Result<Resolved, ApiError> {
        let find = || self.find_queue(caller, group, &partition);
        let (group, here) = confirm_by(&self.controller, caller, find).await?;
        self.await_leadership(&here).await?;
        let name = match resolution {
            Resolution::Replay => "dead_letters_replayed",
            Resolution::Discard => "dead_letters_discarded",
        };
        let audit = caller.change(name, |event| {
            let event = event.with("group", &group).with("topic", &here.topic.name);
            event.with("partition", here.index)
        });
        let resolving = async {
            let (reply, answer) = oneshot::channel();
            let asked = Asked {
                holder: Holder::native(""),
                acknowledgements: Vec::new(),
                resolution: Some((Offset(offsets.start)..Offset(offsets.end), resolution)),
                demand: None,
                reply,
            };
            self.call(&here, &group, Call::Exchange(Box::new(asked)))?;
            match timeout(ANSWER_LIMIT, answer).await {
                Ok(Ok(served)) => served.map(|served| served.resolved),
                _ => Err(api_error::of_raft(&Refusal::Indefinite)),
            }
        };
        // A replay of nothing succeeds, so a client can repeat this at any rate.
        let audit = audit.routine();
        let outcome: Result<Resolved, ApiError> = resolving.await;
        match &outcome {
            Ok(resolved) => audit.with("letters", resolved.count).end(None),
            Err(error) => audit.end(Some(error)),
        }
        outcome
    }

    /// Dead letters are for those who may work on the queue.
    fn find_queue(
        &self,
        caller: &Caller,
        group: &str,
        partition: &Named<'_>,
    ) -> Result<(Arc<str>, Arc<HostedPartition>), ApiError> {
        let group = allowed(caller, group, Permission::Read)?;
        let partitions = &self.reader.partitions;
        let here = named::partition(partitions, caller, Permission::Read, partition.clone()?)?;
        Ok((group, here))
    }

    async fn await_leadership(&self, here: &HostedPartition) -> Result<(), ApiError> {
        here.await_leader(Instant::now() + self.reader.patience())
            .await;
        let term = leader_term(here, here.shared.role(), None);
        let term = term.map_err(|error| self.reader.partitions.with_leader_of(here, error))?;
        term.map(drop).ok_or_else(still_opening)
    }
}
