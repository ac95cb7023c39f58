//! How the log of a partition's replica is created, also after its creation was lost.

use std::collections::BTreeMap;
use std::path::Path;

use highwater_config::Config;
use highwater_consensus::Members;
use highwater_controller::ClusterImage;
use highwater_controller::reconcile::{Action, Location, Scope, StartReplica, reconcile};
use highwater_proto::BrokerId;
use highwater_storage::{AppliedState, Creation, Error, LogId, LogSpec, Opened, RaftIndex, Term};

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

/// Fails if a new log would wait for founders that have left the partition.
pub(crate) fn check_can_begin(
    config: &Config,
    image: &ClusterImage,
    start: &StartReplica,
) -> Result<(), Error> {
    if start.founders == [start.location.replica] || !is_sole(image, start.location) {
        return Ok(());
    }
    Err(Error::Corrupt {
        path: log_spec(config, start).directory,
        reason: "the record of this log's creation is lost".to_owned(),
    })
}

/// Whether nothing else can give the replica its log. One that is being added cannot.
fn is_sole(image: &ClusterImage, at: Location) -> bool {
    image
        .backup()
        .restore_of(at.topic_id, at.partition)
        .is_none()
        && (image.partition(at.topic_id, at.partition))
            .is_some_and(|it| it.replicas.iter().map(|one| one.id).eq([at.replica]))
}

/// The only replica of a partition, which has no log and cannot get one from a start.
#[derive(Debug)]
pub struct LostLog {
    /// Its partition, in words.
    pub name: String,
    /// As it was, or that of an empty log if its segment files are gone.
    pub creation: Creation,
}

impl LostLog {
    /// Those of a data directory.
    pub fn all(config: &Config, opened: &Opened) -> Vec<Self> {
        let image = highwater_machines::trusted_image(&opened.logs);
        let me = opened.identity.broker_id.and_then(|id| id.try_into().ok());
        let Some((image, me)) = image.zip(me) else {
            return Vec::new();
        };
        let plan = reconcile(None, &image, &Scope::All, BrokerId(me), &BTreeMap::new());
        let lost = plan.actions.iter().filter_map(|action| match action {
            Action::StartReplica(start) => Self::of(config, opened, &image, start),
            _ => None,
        });
        lost.collect()
    }

    fn of(
        config: &Config,
        opened: &Opened,
        image: &ClusterImage,
        start: &StartReplica,
    ) -> Option<Self> {
        let (at, spec) = (start.location, log_spec(config, start));
        let log = LogId(at.replica.0);
        let has_log = opened
            .logs
            .binary_search_by_key(&log, |it| it.log.id())
            .is_ok();
        if has_log || !is_sole(image, at) {
            return None;
        }
        let files = std::fs::read_dir(config.data_dir.join(&spec.directory));
        let files: Vec<_> = files.into_iter().flatten().flatten().collect();
        let has_segments = files.iter().any(|file| is_segment_file(&file.path()));
        // If the start simply created the log again, it would use the lost offsets again.
        let may_have_begun = opened.damage.is_some() || !files.is_empty();
        let (voters, last) = if has_segments {
            (start.founders.clone(), 0)
        } else if !may_have_begun && check_can_begin(config, image, start).is_ok() {
            return None;
        } else {
            // Without the first entry, a later replica gets a snapshot in place of the founders.
            (vec![at.replica], 1)
        };
        let applied = AppliedState {
            index: RaftIndex(last),
            term: Term(last),
            conf_state: Members::of_voters(voters).encode().ok()?,
            ..AppliedState::default()
        };
        Some(Self {
            name: format!("partition {} of topic {}", at.partition, start.topic_name),
            creation: Creation { log, spec, applied },
        })
    }
}

fn is_segment_file(path: &Path) -> bool {
    path.extension()
        .is_some_and(|extension| extension == "segment")
}
