//! Validates a read position against the state that the partition's shard publishes.

use highwater_cluster::{Partitions, high_watermark};
use highwater_machines::HostedPartition;
use highwater_partition::{PartitionRole, PartitionShared};
use highwater_proto::{ApiError, Reason};
use highwater_storage::{Offset, Term};

/// A snapshot of a partition's state. Each response uses one snapshot, so that its offsets and its
/// data are consistent.
#[derive(Clone, Copy, Debug)]
pub(super) struct View {
    pub(super) role: PartitionRole,
    pub(super) log_start: Offset,
    pub(super) last_stable_offset: Offset,
    pub(super) high_watermark: Offset,
}

impl View {
    /// Takes a snapshot. Offsets are loaded in ascending order, so that none exceeds the next.
    pub(super) fn of(shared: &PartitionShared) -> Self {
        Self {
            role: shared.role(),
            log_start: shared.log_start(),
            last_stable_offset: shared.last_stable_offset(),
            high_watermark: shared.high_watermark(),
        }
    }
}

/// What a reader may do at an offset.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Position {
    /// Records are there, up to the high watermark.
    Data,
    /// Nothing is there yet: the offset is the high watermark.
    End,
    /// The offset is in the log but not committed: wait, then `OFFSET_NOT_AVAILABLE`.
    Uncommitted,
    /// The partition has no serving leader here yet, but is about to: wait, then this error.
    Opening,
}

/// The epoch of a leader that serves here.
///
/// # Errors `NOT_LEADER_OR_FOLLOWER`, also if the reader knows a newer leader;
/// `FENCED_LEADER_EPOCH` if it knows an older one; `STORAGE_ERROR` if the log failed. `Ok(None)`:
/// about to lead.
pub(super) fn leader_term(
    partition: &HostedPartition,
    role: PartitionRole,
    known_epoch: Option<u64>,
) -> Result<Option<Term>, ApiError> {
    let term = match role {
        PartitionRole::Serving { term } => term,
        PartitionRole::Opening { .. } | PartitionRole::Following { leader: None, .. } => {
            return Ok(None);
        }
        PartitionRole::Following {
            leader: Some(leader),
            ..
        } => {
            return Err(ApiError::new(
                Reason::NotLeaderOrFollower,
                "this broker does not lead the partition: refresh the metadata and ask its leader",
            )
            .with("leader_replica_id", leader.0));
        }
        // The log rejects writes, but no other replica can serve its records.
        PartitionRole::Quarantined if partition.is_sole_replica => return Ok(Some(Term(0))),
        PartitionRole::Quarantined => {
            return Err(ApiError::new(
                Reason::NotLeaderOrFollower,
                "the partition's log failed or is corrupt, so it has no leader here: see the \
                 broker's health",
            ));
        }
    };
    match known_epoch {
        Some(known) if known > term.0 => Err(ApiError::new(
            Reason::NotLeaderOrFollower,
            format!(
                "the request names leader epoch {known}, this broker leads in {}: it is behind",
                term.0
            ),
        )),
        Some(known) if known < term.0 => Err(ApiError::new(
            Reason::FencedLeaderEpoch,
            format!(
                "the request names leader epoch {known}, the partition is in {}: refresh the \
                 metadata",
                term.0
            ),
        )
        .with("leader_epoch", term.0)),
        _ => Ok(Some(term)),
    }
}

/// A reader's offset and its leadership requirements.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadPosition {
    pub(super) offset: Offset,
    /// The leader epoch that the client knows.
    pub(super) known_epoch: Option<u64>,
    /// Whether the client accepts follower reads.
    pub(super) allow_follower: bool,
}

impl ReadPosition {
    /// The log start, if only skipped offsets lie between this position and it. A reader that had
    /// read everything before a loss has missed nothing when those records expire.
    pub(super) fn past_trimmed_gap(self, shared: &PartitionShared, view: &View) -> Self {
        let offset = view.log_start;
        if self.offset < offset && shared.losses().next_used(self.offset.0) >= offset.0 {
            return Self { offset, ..self };
        }
        self
    }
}

/// What a reader may do at its offset, given a snapshot of the partition.
///
/// # Errors
/// As [`leader_term`], with a leader hint, [`check_end_is_known`] and [`check_not_replaced`];
/// `OFFSET_OUT_OF_RANGE` below the log start or above the log end.
pub(super) async fn position(
    partitions: &Partitions,
    partition: &HostedPartition,
    view: &View,
    place: &ReadPosition,
) -> Result<Position, ApiError> {
    let local = || {
        local_position(partition, view, place)
            .map_err(|error| partitions.with_leader_of(partition, error))
    };
    match local() {
        Err(error) if error.reason == Reason::OffsetOutOfRange => {}
        found => return found,
    }
    check_not_replaced(partitions, partition, Some(place.offset)).await?;
    // The log may have grown meanwhile.
    local()
}

/// Checks that no other leader has committed records that this one lacks: those below `before`, or
/// any. A leader that is cut off learns late of its successor, and would send that one's readers
/// back.
///
/// # Errors
/// `NOT_LEADER_OR_FOLLOWER`, with a leader hint, if no majority confirms this leader.
pub(super) async fn check_not_replaced(
    partitions: &Partitions,
    partition: &HostedPartition,
    before: Option<Offset>,
) -> Result<(), ApiError> {
    let before = before.unwrap_or(Offset(u64::MAX));
    // Boxed, so that the future of each read does not carry it.
    if partition.is_sole_replica || Box::pin(high_watermark(partition, before)).await.is_some() {
        return Ok(());
    }
    let message = "no majority confirms that this broker still leads the partition, so it may \
                   lack the newest records: refresh the metadata and ask its leader";
    let error = ApiError::new(Reason::NotLeaderOrFollower, message);
    Err(partitions.with_leader_of(partition, error))
}

fn local_position(
    partition: &HostedPartition,
    view: &View,
    place: &ReadPosition,
) -> Result<Position, ApiError> {
    let offset = place.offset;
    // Committed records are the same under any leader, so a follower need not know it.
    if place.allow_follower
        && matches!(view.role, PartitionRole::Following { .. })
        && offset >= view.log_start
    {
        return Ok(committed(offset, view.high_watermark));
    }
    if leader_term(partition, view.role, place.known_epoch)?.is_none() {
        return Ok(Position::Opening);
    }
    let View {
        log_start,
        high_watermark,
        ..
    } = *view;
    if offset >= high_watermark {
        check_end_is_known(&partition.shared)?;
    }
    if offset < log_start || offset > partition.shared.log_end() {
        return Err(ApiError::new(
            Reason::OffsetOutOfRange,
            format!(
                "offset {offset} is outside the partition's range, {log_start} to {high_watermark}"
            ),
        )
        .with("log_start_offset", log_start)
        .with("high_watermark", high_watermark));
    }
    Ok(committed(offset, high_watermark))
}

/// Checks that nothing was committed beyond the high watermark.
///
/// # Errors
/// `DATA_LOSS` if the replica stopped short of its log's end.
pub(super) fn check_end_is_known(shared: &PartitionShared) -> Result<(), ApiError> {
    if !shared.is_short() {
        return Ok(());
    }
    let offset = shared.high_watermark();
    let message = format!(
        "the partition's only replica has failed, and where it ends is not known: records from \
         offset {offset} on may be missing. Retrying does not help; `highwater cluster health` \
         says what does"
    );
    Err(ApiError::new(Reason::DataLoss, message).with("offset", offset))
}

fn committed(offset: Offset, high_watermark: Offset) -> Position {
    match offset.cmp(&high_watermark) {
        std::cmp::Ordering::Less => Position::Data,
        std::cmp::Ordering::Equal => Position::End,
        std::cmp::Ordering::Greater => Position::Uncommitted,
    }
}

/// The error for a partition that did not become ready while the reader waited.
pub(super) fn still_opening() -> ApiError {
    ApiError::new(
        Reason::LeaderNotAvailable,
        "the partition has no serving leader yet: an election is under way, try again shortly",
    )
}

/// The error for an offset that was not committed while the reader waited.
pub(super) fn still_uncommitted(offset: Offset, shared: &PartitionShared) -> ApiError {
    ApiError::new(
        Reason::OffsetNotAvailable,
        format!(
            "offset {offset} is not committed yet, the high watermark is {}: try again",
            shared.high_watermark()
        ),
    )
    .with("high_watermark", shared.high_watermark())
}
