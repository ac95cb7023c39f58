//! The offsets of a commit while they are validated.

use std::collections::BTreeSet;

use highwater_coordinator::CommitItem;
use highwater_proto::{ApiError, Reason};

/// The offsets of a commit: each is accepted, or has an error.
pub(crate) struct Items(Vec<Result<CommitItem, ApiError>>);

impl Items {
    pub(crate) fn new(items: impl Iterator<Item = Result<CommitItem, ApiError>>) -> Self {
        Self(items.collect())
    }

    pub(crate) fn set(&mut self, at: usize, item: Result<CommitItem, ApiError>) {
        self.0[at] = item;
    }

    /// Refuses a request that names a partition twice, because the offset would be ambiguous.
    pub(crate) fn refuse_repeated(&self) -> Result<(), ApiError> {
        let mut seen = BTreeSet::new();
        let mut valid = self.0.iter().flatten();
        if valid.all(|item| seen.insert(item.partition)) {
            return Ok(());
        }
        Err(invalid("`offsets` names a partition twice"))
    }

    /// The offsets accepted so far, with their positions.
    pub(crate) fn each_valid(&self) -> impl Iterator<Item = (usize, &CommitItem)> {
        self.0
            .iter()
            .enumerate()
            .filter_map(|(at, item)| Some((at, item.as_ref().ok()?)))
    }

    /// Owned copies of the accepted offsets, and their positions.
    pub(crate) fn valid(&self) -> (Vec<usize>, Vec<CommitItem>) {
        self.each_valid()
            .map(|(at, item)| (at, item.clone()))
            .unzip()
    }

    /// The result for each offset.
    pub(crate) fn into_results(self) -> impl Iterator<Item = Result<(), ApiError>> {
        self.0.into_iter().map(|item| item.map(drop))
    }
}

fn invalid(problem: &str) -> ApiError {
    ApiError::new(Reason::InvalidRequest, problem)
}
