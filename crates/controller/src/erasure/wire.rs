//! The state, events and commands of erasures as messages.

use highwater_proto::internal::v1 as wire;
use highwater_proto::wire::{records, variants};
use wire::erasure_command::Command as WireCommand;
use wire::erasure_event::Event as WireEvent;

use super::{ErasedTopic, Erasure, ErasureCommand, ErasureEvent, Erasures, Progress, Report};

records! {
    Erasure as wire::Erasure {
        id,
        requested_ms,
        salt,
        digests,
        topics,
        drops_backups,
        is_of_all_topics,
        progress else "an erasure has no progress"
    }
    ErasedTopic as wire::ErasedTopic { id: topic_id, name, end_offsets }
    Progress as wire::ErasureProgress {
        step,
        round,
        placement,
        reported: reported_broker_ids,
        last_old_point,
        completed_ms
    }
    Report as wire::ErasureReport { id, round, broker: broker_id, has_match, at_ms }
    Erasures as wire::ErasureState { last_id, all: erasures }
}

variants! {
    ErasureEvent as WireEvent {
        Requested(erasure);
        Advanced { id, progress else "an erasure has no progress" } as wire::ErasureAdvanced;
        Extended { id, topic else "a topic is missing" } as wire::ErasureExtended;
        Forgotten { id } as wire::ErasureForgotten;
    } else "it holds an event of an unknown kind"
}

variants! {
    ErasureCommand as WireCommand {
        Request(erasure);
        Report(report);
        Complete { id, round, at_ms } as wire::CompleteErasureCommand;
    } else "the command is not known"
}
