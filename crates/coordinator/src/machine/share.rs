//! The commands about share groups.

use std::sync::Arc;

use bytes::Bytes;
use highwater_consensus::machine::Timestamp;

use super::{CoordinatorMachine, Decided};
use crate::PendingControl;
use crate::command::{HeartbeatKind, Response};
use crate::error::Error;
use crate::group_update::GroupUpdate;
use crate::share::controls::ShareUpdate;
use crate::share::group::{Change, as_share};
use crate::share::{Action, Answer, Request, heartbeat};
use crate::transaction::table::Change as TransactionChange;

impl CoordinatorMachine {
    /// The pending controls of a group in the applied state.
    pub(crate) fn applied_controls(&self, id: &Arc<str>) -> Vec<PendingControl> {
        let group = self.applied.get(id).and_then(|it| as_share(&it.group));
        group.map_or_else(Vec::new, |group| group.controls(id))
    }

    /// The entries that [give up](ShareUpdate::give_up_resets) the pending resets, one for each
    /// group that has some.
    pub(super) fn give_up_resets(&self) -> impl Iterator<Item = Bytes> {
        let groups = self.groups().filter(|(_, group)| as_share(group).is_some());
        groups.filter_map(|(id, group)| {
            let mut update = GroupUpdate::new(id, Some(group));
            ShareUpdate::new(&mut update, 0).give_up_resets();
            (update.has_events()).then(|| crate::wire::encode(&update.into_events()))
        })
    }

    pub(super) fn share_request(&self, request: &Request, now: Timestamp) -> Decided {
        let (id, catalog) = (&request.group, &*request.catalog);
        let founding = self.founding(id, &request.action)?;
        let mut update = GroupUpdate::new(id, self.shared(id));
        let epoch = update.group().epoch;
        let mut share = ShareUpdate::new(&mut update, now.0);
        if let Some(founding) = founding {
            share.record(founding);
        }
        let (mut answer, mut grows) = (Answer::Done, false);
        match &request.action {
            Action::Heartbeat(beat) => {
                heartbeat::decide(&mut share, beat, epoch, catalog, &self.limits)?;
                grows = beat.presence == HeartbeatKind::Join || beat.names_topics;
            }
            Action::Reset { starts, .. } => {
                share.reset(starts, catalog)?;
                grows = true;
            }
            Action::Drop(topics) => answer = Answer::Queues(share.drop_queues(topics)?),
            Action::Report(receipts) => share.report(receipts, catalog, self.has_room()),
            Action::ListQueues => {
                answer = Answer::Queues(share.group().queues.keys().copied().collect());
            }
        }
        share.finish();
        if let Action::Heartbeat(beat) = &request.action
            && beat.presence != HeartbeatKind::Leave
        {
            answer = Answer::Member(heartbeat::standing(update.group(), beat, now.0));
        }
        let decision = self.propose(update.into_events(), Response::Share(answer));
        if grows {
            self.check_growth(id, &decision)?;
        }
        Ok(decision)
    }

    /// The change that founds a share group for this action, if it does not exist.
    fn founding(&self, id: &Arc<str>, action: &Action) -> Result<Option<Change>, Error> {
        if let Some(group) = self.view(id) {
            return as_share(group).map(|_| None).ok_or(Error::NotShareGroup);
        }
        let is_native = match action {
            Action::Heartbeat(beat) if beat.presence == HeartbeatKind::Join => beat.is_native,
            Action::Reset { is_native, .. } => *is_native,
            Action::Heartbeat(_) => return Err(Error::UnknownMember),
            Action::Drop(_) | Action::Report(_) | Action::ListQueues => {
                return Err(Error::UnknownGroup);
            }
        };
        // The commit of these offsets will create a consumer group.
        let is_staged =
            |change: &TransactionChange| matches!(change, TransactionChange::Staged(..));
        if self.applied.transactions.staged(id).next().is_some()
            || self.proposed_in(id).any(is_staged)
        {
            return Err(Error::NotShareGroup);
        }
        Ok(Some(Change::Founded {
            is_native,
            generation: 0,
        }))
    }

    pub(super) fn delete_share_group(&self, id: &Arc<str>, now: Timestamp) -> Decided {
        let mut update = GroupUpdate::new(id, self.shared(id));
        let mut share = ShareUpdate::new(&mut update, now.0);
        share.delete()?;
        share.finish();
        Ok(self.propose(update.into_events(), Response::Done))
    }
}
