//! Sends a replica's state as a snapshot, and installs received snapshots.

use highwater_storage::Offset;

use super::{Captured, GroupReplica, TurnContext};
use crate::effects::Write;
use crate::event::Event;
use crate::machine::Machine;
use crate::snapshot::Installable;
use crate::{Error, ReplicaId};

impl<M: Machine> GroupReplica<M> {
    /// Sends the applied state to followers that need it in place of entries.
    pub(super) fn send_snapshots(&mut self, followers: Vec<ReplicaId>) -> Result<(), Error> {
        if followers.is_empty() {
            return Ok(());
        }
        let (machine, log_start) = (self.machine.snapshot(), self.machine.log_start());
        for to in followers {
            let machine = machine.clone();
            let event = Event::Snapshot {
                to,
                machine,
                log_start,
            };
            self.handle(event, |_| {})?;
        }
        Ok(())
    }

    /// Installs the snapshot and removes it from `write`. The machine is restored first, so the log
    /// stays unchanged if the machine rejects the snapshot.
    pub(super) fn install_snapshot(
        &mut self,
        write: &mut Write,
        context: &mut TurnContext<'_>,
    ) -> Result<(), Error> {
        let Some(installable) = write.snapshot.take() else {
            return Ok(());
        };
        self.machine
            .restore(&installable.applied.snapshot)
            .map_err(|reason| Error::Machine {
                replica: self.id,
                reason,
            })?;
        self.check_restored(installable.next_offset)?;
        let log_start = if self.machine.snapshot_replaces_log() {
            self.install_alone(&installable, context)?
        } else {
            self.install_copied(&installable, context)?
        };
        let (group, index) = (self.group_id.0, installable.applied.index);
        tracing::info!(group, %index, "restarted after a snapshot");
        self.log_start = self.log_start.max(log_start);
        self.machine.log_opened(log_start);
        self.captured = Captured::of(installable.applied, &self.machine);
        self.is_unpublished = true;
        Ok(())
    }

    /// Checks that the machine's part of a snapshot ends at the offset that the rest names.
    fn check_restored(&self, next_offset: Offset) -> Result<(), Error> {
        match self.machine.next_offset() {
            Some(own) if own != next_offset => Err(Error::Machine {
                replica: self.id,
                reason: format!(
                    "its leader's snapshot ends at offset {next_offset}, but the state in it at \
                     {own}"
                ),
            }),
            _ => Ok(()),
        }
    }

    fn install_alone(
        &mut self,
        installable: &Installable,
        context: &mut TurnContext<'_>,
    ) -> Result<Offset, Error> {
        if let Some(log) = self.log_mut() {
            log.install_snapshot(
                &mut context.turn,
                installable.applied.clone(),
                installable.next_offset,
                installable.log_start,
            )?;
        }
        Ok(installable.log_start)
    }
}
