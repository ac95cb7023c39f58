//! How the log of a partition's replica is created.

use std::collections::BTreeMap;

use highwater_config::Config;
use highwater_consensus::Members;
use highwater_controller::reconcile::{Action, Location, Scope, StartReplica, reconcile};
use highwater_proto::BrokerId;
use highwater_storage::{AppliedState, Creation, LogId, LogSpec, Opened};

pub(crate) fn log_spec(config: &Config, start: &StartReplica) -> LogSpec {
    let Location {
        topic_id,
        partition,
        replica,
    } = start.location;
    LogSpec {
        directory: format!("topics/{topic_id}/{partition}-{}", replica.0),
        max_segment_bytes: crate::remote::max_segment_bytes(config, &start.config),
        write_caching: start.config.caches_writes(),
    }
}

/// Those of the partitions whose only replica has a directory here, and no log.
pub fn lost_creations(config: &Config, opened: &Opened) -> Vec<Creation> {
    let image = highwater_machines::latest_image(&opened.logs);
    let me = opened.identity.broker_id.and_then(|id| id.try_into().ok());
    let Some((image, me)) = image.zip(me) else {
        return Vec::new();
    };
    let creation = |action| {
        let Action::StartReplica(start) = action else {
            return None;
        };
        let (at, spec) = (start.location, log_spec(config, &start));
        let is_lost = opened.unknown_directories.contains(&spec.directory)
            && start.founders == [at.replica]
            && image.partition(at.topic_id, at.partition)?.replicas.len() == 1;
        is_lost.then_some(Creation {
            log: LogId(at.replica.0),
            spec,
            applied: AppliedState {
                conf_state: Members::of_voters(start.founders).encode().ok()?,
                ..AppliedState::default()
            },
        })
    };
    let plan = reconcile(None, &image, &Scope::All, BrokerId(me), &BTreeMap::new());
    plan.actions.into_iter().filter_map(creation).collect()
}
