//! Opens a data directory for `repair` and `inspect`, with the logs whose creation is lost.

use std::sync::Arc;

use highwater_config::Config;
use highwater_machines::is_sole_voter;
use highwater_node::{LostLog, open_hint};
use highwater_storage::{Creation, LogId, Opened, Part, RaftIndex, Repair, Store};
use tracing::subscriber::{NoSubscriber, with_default};

use super::open_directory;

/// Whether an opening changes the directory as a start does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    DryRun,
    Write,
}

/// What becomes of the lost logs of a data directory.
pub(super) struct Survey<'a> {
    config: &'a Config,
    adopted: Vec<Creation>,
    /// A sentence about each whose files cannot be taken over.
    pub(super) unusable: Vec<String>,
    /// Whether the next start follows a recovery, so that the controller's log here is outdated.
    pub(super) follows: bool,
}

impl<'a> Survey<'a> {
    /// Changes nothing.
    pub(super) fn of(
        config: &'a Config,
        is_chosen: impl Fn(LogId) -> bool,
    ) -> anyhow::Result<Self> {
        // Each opening would log the same damage.
        let look = |adopted| {
            with_default(NoSubscriber::new(), || {
                open(config, Access::DryRun, adopted)
            })
        };
        let opened = look(Vec::new())?;
        let follows = (opened.store.new_cluster_id()?).is_some_and(|it| it.part == Part::Follows);
        let mut lost = LostLog::all(config, &opened);
        drop(opened);
        lost.retain(|it| is_chosen(it.creation.log));
        let (mut adopted, mut unusable) = (Vec::new(), Vec::new());
        let trial = match lost.is_empty() {
            true => Vec::new(),
            false => look(lost.iter().map(|it| it.creation.clone()).collect())?.logs,
        };
        for LostLog { name, creation } in lost {
            match trial.iter().find(|it| it.log.id() == creation.log) {
                Some(found) if found.log.last_index() > RaftIndex(0) && is_sole_voter(found) => {
                    adopted.push(creation);
                }
                Some(_) => unusable.push(format!(
                    "{name} is lost: the files in {} cannot be read, are compacted, or do not \
                     show which replicas it had, as after a recovery or a restore. If `highwater \
                     topic describe` shows no other replica, move only the .segment files out of \
                     that directory and run `repair` again: the partition then continues without \
                     its records",
                    creation.spec.directory
                )),
                // A crash has undone its creation, and the start repeats that.
                None => {}
            }
        }
        Ok(Self {
            config,
            adopted,
            unusable,
            follows,
        })
    }

    /// Whether to write is more than a start would do.
    pub(super) fn adopts(&self) -> bool {
        !self.adopted.is_empty()
    }

    /// Reads all data.
    pub(super) fn plan(&self, access: Access) -> anyhow::Result<Repair> {
        Ok(Repair::of(open(
            self.config,
            access,
            self.adopted.clone(),
        )?)?)
    }
}

fn open(config: &Config, access: Access, adopted: Vec<Creation>) -> anyhow::Result<Opened> {
    let fs = Arc::new(open_directory(&config.data_dir)?);
    let random = Box::new(rand::random::<u64>);
    let open = match access {
        Access::Write => Store::open_adopting,
        Access::DryRun => Store::dry_run_adopting,
    };
    let opened = open(fs, random, config.storage.to_storage(), adopted);
    opened.map_err(|error| anyhow::anyhow!("{error}{}", open_hint(&error)))
}
