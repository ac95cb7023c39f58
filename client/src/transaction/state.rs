//! What the coordinator's responses say about a transaction. Pure.
//!
//! A refused commit proves nothing, because another copy of the request may have succeeded. A
//! transaction counts as aborted only once the coordinator accepts the abort or grants a new epoch.

use std::sync::Arc;

use highwater_proto::Reason;

use super::is_epoch_over;
use crate::Error;

/// The state of a producer's current transaction, which determines its next request.
#[derive(Debug)]
pub(super) enum State {
    /// No transaction is open, or it is aborted.
    Idle,
    Committed,
    /// No commit was sent. Ending it means aborting it.
    Open,
    /// The commit may have reached the coordinator.
    Committing,
    /// The commit was refused, and an abort follows.
    CommitRefused,
    /// The abort found the transaction committed. Repeating the commit returns the next epoch.
    Confirming,
    /// The coordinator has ended the epoch, and is being asked for a new one.
    Recovering,
    /// The producer cannot continue, for this reason.
    Fenced(Arc<Error>),
}

impl State {
    /// The state after the response to this state's request.
    pub(super) fn after(&self, refusal: Option<&Error>, was_repeated: bool) -> Self {
        let Some(error) = refusal else {
            return match self {
                Self::Committing | Self::Confirming => Self::Committed,
                _ => Self::Idle,
            };
        };
        // Once the owner has expired, the outcome of an earlier attempt is unknown.
        let is_forgotten = was_repeated && error.reason() == Reason::InvalidProducerIdMapping;
        match self {
            Self::Committing if !is_forgotten => Self::CommitRefused,
            Self::CommitRefused if error.reason() == Reason::InvalidTxnState => Self::Confirming,
            Self::Open | Self::CommitRefused if is_epoch_over(error.reason()) => Self::Recovering,
            _ => Self::Fenced(Arc::new(error.clone())),
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_proto::ApiError;

    use super::*;

    fn commit(responses: &[Option<Reason>], was_repeated: bool) -> State {
        responses.iter().fold(State::Committing, |state, reason| {
            let refusal = reason.map(|reason| Error::from(ApiError::new(reason, "")));
            state.after(refusal.as_ref(), was_repeated)
        })
    }

    #[test]
    fn the_abort_decides_what_a_refused_commit_means() {
        let refused = Some(Reason::TransactionAbortable);
        assert!(matches!(commit(&[refused, None], true), State::Idle));
        let overtaken = [refused, Some(Reason::InvalidTxnState), None];
        assert!(matches!(commit(&overtaken, true), State::Committed));
    }

    #[test]
    fn an_expired_producer_recovers_unless_its_commit_may_have_succeeded() {
        let expired = Some(Reason::InvalidProducerIdMapping);
        assert!(matches!(
            commit(&[expired, expired, None], false),
            State::Idle
        ));
        assert!(matches!(commit(&[expired], true), State::Fenced(_)));
    }
}
