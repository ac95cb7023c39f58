//! The transactions of a replica that has no leader to ask.

use highwater_proto::ProducerId;
use highwater_storage::Frame;

use crate::state::{BadSnapshot, State};
use crate::transactions::{OpenTransaction, TransactionTable};

/// The transactions after a snapshot and the frames that follow it.
#[derive(Debug)]
pub struct ReplayedTransactions(TransactionTable);

impl ReplayedTransactions {
    /// Frames count up to the first that does not fit.
    ///
    /// # Errors
    /// [`BadSnapshot`] when no known version wrote the snapshot.
    pub fn new(
        snapshot: &[u8],
        mut frames: impl Iterator<Item = Frame>,
    ) -> Result<Self, BadSnapshot> {
        let mut state = State::decode(snapshot)?;
        drop(frames.try_for_each(|frame| state.apply_frame(&frame)));
        Ok(Self(state.transactions))
    }

    /// Those that are open.
    pub fn open(&self) -> Vec<OpenTransaction> {
        self.0.view().open.to_vec()
    }

    /// The number below which the transactions of a producer have ended. So it is the lowest that
    /// its open one can have.
    pub fn ended_below(&self, producer: ProducerId) -> u64 {
        self.0.status(producer).fence.number
    }
}
