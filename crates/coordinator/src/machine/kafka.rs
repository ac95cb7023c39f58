//! The commands that only Kafka's clients send.

use std::sync::Arc;

use highwater_consensus::machine::Timestamp;

use super::{CoordinatorMachine, Decided};
use crate::classic::group::ClassicGroup;
use crate::classic::{Action, Request, requests};
use crate::command::{KafkaCommit, Response};
use crate::event::Event;
use crate::group::{Group, Kind};
use crate::group_update::GroupUpdate;
use crate::{commit, mixed, size};

impl CoordinatorMachine {
    /// A classic group, including pending proposals.
    pub(crate) fn classic_group(&self, id: &str) -> Option<&ClassicGroup> {
        classic(self.view(id)?)
    }

    /// All classic groups, including pending proposals.
    pub(crate) fn classic_groups(&self) -> impl Iterator<Item = (&Arc<str>, &ClassicGroup)> {
        self.groups()
            .filter_map(|(id, group)| Some((id, classic(group)?)))
    }

    pub(super) fn classic_request(&self, request: Request, now: Timestamp) -> Decided {
        let before = self.shared(&request.group);
        let mut update = GroupUpdate::new(&request.group, before);
        let Request {
            action, catalog, ..
        } = request;
        let is_join = matches!(action, Action::Join(_));
        let answer = requests::decide(&mut update, action, &catalog, &self.limits, now.0)?;
        mixed::conversion::to_classic(&mut update, now.0);
        let bytes = |group: Option<&ClassicGroup>| group.map_or(0, size::of_classic_members);
        let grows = update.has_events()
            && match (classic(update.group()), before.map(|group| &group.kind)) {
                (_, Some(Kind::Consumer(_))) => is_join,
                (after, _) => bytes(after) > bytes(self.classic_group(&request.group)),
            };
        let events = self.with_aborts(update.into_events(), now.0);
        let decision = self.propose(events, Response::Classic(answer));
        if grows {
            self.check_growth(&request.group, &decision)?;
        }
        Ok(decision)
    }

    pub(super) fn kafka_commit(&self, command: KafkaCommit, now: Timestamp) -> Decided {
        let group = Arc::clone(&command.group);
        let grows = self.grows_with(&group, &command.items);
        let changes = commit::decide_for_kafka(self.view(&group), command, now.0)?;
        let events = changes.into_iter().map(|change| Event {
            group: Arc::clone(&group),
            change,
        });
        let decision = self.propose(events.collect(), Response::Done);
        if grows {
            self.check_growth(&group, &decision)?;
        }
        Ok(decision)
    }
}

fn classic(group: &Group) -> Option<&ClassicGroup> {
    match &group.kind {
        Kind::Classic(group) => Some(group),
        Kind::Consumer(_) | Kind::Share(_) => None,
    }
}
