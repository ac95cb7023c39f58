//! A leader replaces the chunks that hold records of an erasure, and then logs its check.
//!
//! This is a part of the partition's upload job, so no upload is under way meanwhile. Each turn
//! reads a bounded number of bytes, and then lets new records be uploaded.

use std::sync::Arc;

use highwater_backup::Objects;
use highwater_backup::erasure::{ChunkErasure, selection};
use highwater_controller::ClusterImage;
use highwater_controller::erasure::Erasure;
use highwater_machines::HostedPartition;
use highwater_partition::erasure::Selection;
use highwater_partition::remote::{Object, Replacement};
use highwater_partition::{Command, PartitionRole};
use highwater_remote::{Error, unavailable};
use highwater_storage::Term;
use highwater_storage::mutex::lock;

use super::Jobs;
use super::upload::{Names, record};
use crate::eraser::rounds;

/// A turn reads about so many times `remote.chunk_bytes`, or [`MIN_TURN_BYTES`].
const CHUNKS_IN_TURN: u64 = 16;
const MIN_TURN_BYTES: u64 = 16 << 20;

/// What became of one recorded object.
struct Visit {
    replacement: Option<Replacement>,
    /// Whether the object, or its replacement, is known to hold no selected record.
    is_clean: bool,
    /// What is left of the turn's bytes.
    budget_bytes: u64,
}

impl Jobs {
    /// Takes a turn of each erasure that the partition has yet to check.
    pub(super) async fn erase(self: &Arc<Self>, here: &Arc<HostedPartition>) -> Result<(), Error> {
        let image = self.parts.cluster.image();
        let mut outcome = Ok(());
        for erasure in rounds::unchecked(&image, here, &self.parts.peers) {
            let erased = self.take_turn(here, erasure).await;
            let problem = erased.as_ref().err().map(|error| {
                format!(
                    "partition {} of topic {}: {error}",
                    here.index, here.topic.name
                )
            });
            let notes = self.parts.hosted.erasure_notes();
            notes.update(erasure, |note| note.in_bucket = problem);
            outcome = outcome.and(erased);
        }
        outcome
    }

    pub(super) fn forget_clean_objects(&self, image: &ClusterImage) {
        let is_needed = |id| image.erasures().get(id).is_some_and(Erasure::is_on_brokers);
        lock(&self.clean_objects).retain(|(_, id), _| is_needed(*id));
    }

    async fn take_turn(
        self: &Arc<Self>,
        here: &Arc<HostedPartition>,
        erasure: &Erasure,
    ) -> Result<(), Error> {
        let _turn = self.turns.acquire().await.map_err(unavailable)?;
        let PartitionRole::Serving { term } = here.shared.role() else {
            here.elect_if_needed();
            return Ok(());
        };
        let Some(selection) = selection(erasure, here.id()) else {
            return Ok(());
        };
        let chunk_bytes = self.parts.config.remote.chunk_bytes;
        let mut budget_bytes = (CHUNKS_IN_TURN * chunk_bytes).max(MIN_TURN_BYTES);
        let remote = here.shared.remote();
        for object in remote.objects() {
            let visiting = self.visit(here, term, erasure.id, &selection, object, budget_bytes);
            let visit = visiting.await?;
            let notes = self.parts.hosted.erasure_notes();
            notes.update(erasure, |note| {
                note.read_bytes += budget_bytes - visit.budget_bytes;
            });
            budget_bytes = visit.budget_bytes;
            if let Some(replacement) = visit.replacement {
                let object = replacement.object.clone();
                let command = Command::ReplaceObject(Box::new(replacement));
                if !record(here, &object, command).await? {
                    return Ok(());
                }
            }
            if !visit.is_clean {
                return Ok(());
            }
        }
        rounds::note_checked(here, erasure, term, remote.end()).await;
        Ok(())
    }

    async fn visit(
        self: &Arc<Self>,
        here: &HostedPartition,
        term: Term,
        erasure_id: u64,
        selection: &Selection,
        object: &Object,
        budget_bytes: u64,
    ) -> Result<Visit, Error> {
        let chunk_bytes = self.parts.config.remote.chunk_bytes;
        let _memory = self.memory_for(3 * chunk_bytes).await?;
        let key = (here.reader.id(), erasure_id);
        let mut clean = lock(&self.clean_objects).remove(&key).unwrap_or_default();
        let mut names = Names::new(&self.parts, here, term);
        let first_number = names.next_number();
        let log_start = here.shared.log_start();
        let selection = selection.clone();
        let object = object.clone();
        let work = move |objects: &dyn Objects| {
            let mut erasure = ChunkErasure {
                objects,
                selection: &selection,
                names: &mut || names.take(),
                log_start,
                chunk_bytes,
                clean: &mut clean,
                budget_bytes,
            };
            let visit = erasure.erase(&object).map(|new| Visit {
                is_clean: erasure.is_clean(new.as_ref().unwrap_or(&object)),
                budget_bytes: erasure.budget_bytes,
                replacement: new.map(|object| Replacement {
                    object,
                    first_number,
                }),
            });
            Ok((visit, clean))
        };
        let worked = self.bucket.work(Some(self.pace()), work).await;
        let (visit, clean) = worked.map_err(unavailable)?;
        lock(&self.clean_objects).insert(key, clean);
        visit.map_err(unavailable)
    }
}
