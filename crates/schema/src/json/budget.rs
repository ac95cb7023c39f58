//! The work that validating a record or comparing two schemas may take.

use crate::limits::MAX_CHECK_STEPS;

/// Lets a short record be tried against many alternatives.
const STEPS_PER_RECORD: usize = 10_000;
/// Everyday schemas take less than one.
const STEPS_PER_BYTE: usize = 64;
/// Bytes that are compared or counted in about the time of a step.
const BYTES_PER_STEP: usize = 32;

/// Steps that are left. A step is about the work of applying one schema to one value.
pub(super) struct Budget(usize);

impl Budget {
    pub(super) fn for_record(bytes: usize) -> Self {
        Self(STEPS_PER_RECORD.saturating_add(bytes.saturating_mul(STEPS_PER_BYTE)))
    }

    pub(super) fn for_check() -> Self {
        Self(MAX_CHECK_STEPS)
    }

    /// Whether there were enough.
    pub(super) fn spend(&mut self, steps: usize) -> bool {
        self.0 = self.0.saturating_sub(steps);
        !self.is_spent()
    }

    pub(super) fn spend_on_bytes(&mut self, bytes: usize) -> bool {
        self.spend(bytes / BYTES_PER_STEP)
    }

    /// Gives up, as work does that nests too deeply.
    pub(super) fn spend_all(&mut self) {
        self.0 = 0;
    }

    pub(super) fn is_spent(&self) -> bool {
        self.0 == 0
    }
}
