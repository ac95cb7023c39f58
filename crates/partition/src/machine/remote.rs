//! The rules for recording objects.

use highwater_consensus::machine::Decision;

use super::{PartitionMachine, Response, propose_events};
use crate::error::Error;
use crate::remote::{ErasureChecked, Object};
use crate::state::{Events, Recorded};

impl PartitionMachine {
    /// Whether the object fits is decided when it is applied, after the trims and objects that are
    /// proposed before it.
    pub(super) fn decide_record(
        &self,
        object: Object,
        replaces_with_names_from: Option<u64>,
    ) -> Result<Decision<Response>, Error> {
        let (state, end) = (&self.state, object.span.offsets.end);
        if end > state.last_stable_offset() {
            return Err(Error::OffsetOutOfRange {
                offset: end,
                log_start: state.log_start,
                high_watermark: state.next_offset,
            });
        }
        let aborted = &state.transactions.view().aborted;
        let events = Events {
            recorded: Some(Recorded {
                object,
                moves_aborted: replaces_with_names_from.is_none()
                    && aborted.is_crowded(self.limits.max_aborted),
                replaces_with_names_from,
            }),
            ..Events::default()
        };
        Ok(propose_events(&events, Response::ObjectSettled))
    }
}

pub(super) fn propose_checked(checked: ErasureChecked) -> Decision<Response> {
    let events = Events {
        erasure_checked: Some(checked),
        ..Events::default()
    };
    propose_events(&events, Response::ObjectSettled)
}
