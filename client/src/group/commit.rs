//! Committing offsets as a member.

use std::sync::Arc;
use std::time::Instant;

use highwater_proto::{ApiError, Offset, Reason, v1};
use tokio_util::task::AbortOnDropHandle;

use super::membership::{self, Owned};
use super::task::{Shared, named};
use super::{GroupConsumer, Offsets};
use crate::Error;
use crate::cluster::Cluster;

/// Commits as the member in its newest epoch.
pub(super) async fn commit(
    cluster: &Cluster,
    shared: &Shared,
    offsets: &[(Owned, Offset)],
) -> Result<(), Error> {
    let (group, identity) = {
        let membership = shared.membership();
        (membership.group().to_owned(), membership.identity())
    };
    let Some((member_id, member_epoch)) = identity else {
        return Err(removed());
    };
    let to_commit = |(owned, offset): &(Owned, Offset)| v1::OffsetToCommit {
        partition: Some(named(owned)),
        offset: offset.0,
        leader_epoch: None,
        metadata: shared.offset_note(owned),
    };
    let request = v1::CommitOffsetsRequest {
        group_id: group,
        member_id,
        member_epoch,
        offsets: offsets.iter().map(to_commit).collect(),
    };
    cluster.commit_offsets(request).await
}

/// The error for a commit by a removed member.
pub(super) fn removed() -> Error {
    let problem = "the member was removed from its group";
    Error::Api(ApiError::new(Reason::UnknownMemberId, problem))
}

impl GroupConsumer {
    /// When to commit next: not while a commit is in flight.
    pub(super) fn next_commit(&self) -> Option<Instant> {
        let interval = self.auto_commit.filter(|_| self.committing.is_none())?;
        Some(self.committed_at + interval)
    }

    /// Commits processed records, up to the first unfinished record of each partition.
    pub(super) async fn commit_below(
        &mut self,
        unfinished: impl Fn(&Owned) -> Option<Offset>,
    ) -> Result<(), Error> {
        if let Err(error) = self.settle().await {
            tracing::debug!(%error, "an earlier commit failed");
        }
        let offsets = self.uncommitted(unfinished);
        self.start_commit(offsets);
        self.settle().await
    }

    /// The same in the background, unless a commit is in flight.
    pub(super) fn commit_async_below(&mut self, unfinished: impl Fn(&Owned) -> Option<Offset>) {
        if self.committing.is_none() {
            let offsets = self.uncommitted(unfinished);
            self.start_commit(offsets);
        }
    }

    pub(super) fn start_commit(&mut self, offsets: Offsets) {
        self.committed_at = Instant::now();
        if offsets.is_empty() {
            return;
        }
        let (cluster, shared) = (Arc::clone(&self.cluster), Arc::clone(&self.shared));
        let committing = async move {
            commit(&cluster, &shared, &offsets).await?;
            Ok(offsets)
        };
        self.committing = Some(AbortOnDropHandle::new(tokio::spawn(committing)));
    }

    /// Waits for the commit in flight to end, if there is one.
    pub(super) async fn settle(&mut self) -> Result<(), Error> {
        if self.committing.is_none() {
            return Ok(());
        }
        let ended = ended(&mut self.committing).await;
        self.note(ended)
    }

    /// Handles the result of the commit in flight.
    pub(super) fn note(&mut self, ended: Result<Offsets, Error>) -> Result<(), Error> {
        self.committing = None;
        let result = ended.map(|offsets| self.note_committed(&offsets));
        self.asking.answer(&result);
        if let Err(error) = &result {
            if membership::is_removal(error.reason()) {
                // Departing partitions are lost, not revoked. An immediate heartbeat confirms this.
                self.shared.wants_heartbeat.notify_one();
                return result;
            }
            if !self.departing.is_empty() {
                tracing::warn!(%error, "the last processed records could not be committed before \
                    the partition was revoked; they are read again");
            }
        }
        self.part();
        result
    }

    /// The offsets to commit: after the last received record, or at the first unprocessed one.
    /// `unfinished` names unprocessed records besides those that [`GroupConsumer::recv`] returned.
    pub(super) fn uncommitted(&self, unfinished: impl Fn(&Owned) -> Option<Offset>) -> Offsets {
        let mut offsets = Vec::new();
        for progress in self.owned.values() {
            let owned = &progress.owned;
            let (topic, partition) = (&owned.topic, owned.partition);
            let is_told = progress.committed.is_some()
                || progress.is_chosen
                || self.consumer.has_received(topic, partition);
            let given_out = self.processed.first_unprocessed(topic, partition);
            let position = match given_out.into_iter().chain(unfinished(owned)).min() {
                Some(first) => Some(first),
                None => self.consumer.position(topic, partition),
            };
            if let Some(position) =
                position.filter(|position| is_told && progress.committed != Some(*position))
            {
                offsets.push((owned.clone(), position));
            }
        }
        offsets
    }

    pub(super) fn note_committed(&mut self, offsets: &[(Owned, Offset)]) {
        for (owned, offset) in offsets {
            if let Some(progress) = self.owned.get_mut(&owned.key()) {
                progress.committed = Some(*offset);
            }
        }
    }
}

/// Reports no additional unfinished records.
pub(super) fn nothing_else(_: &Owned) -> Option<Offset> {
    None
}

/// Waits for the commit in flight, or forever if there is none.
pub(super) async fn ended(
    committing: &mut Option<AbortOnDropHandle<Result<Offsets, Error>>>,
) -> Result<Offsets, Error> {
    match committing {
        // It is cancelled only when the runtime ends.
        Some(committing) => committing.await.unwrap_or(Err(Error::Closed)),
        None => std::future::pending().await,
    }
}
