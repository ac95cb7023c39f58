//! What changes groups without a request: timeouts, and changes of topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_consensus::machine::{Decision, Timestamp};

use super::{CoordinatorMachine, GROUPS_PER_ENTRY};
use crate::catalog::Catalog;
use crate::classic::rebalance::Rebalance;
use crate::command::{ExpiredMember, Expiry, Response};
use crate::consumer::{heartbeat, target};
use crate::group::Kind;
use crate::group_update::GroupUpdate;
use crate::share::controls::ShareUpdate;
use crate::share::group::as_share;
use crate::{mixed, share, subscription};

/// So many controls count as one more group against [`GROUPS_PER_ENTRY`].
const CONTROLS_PER_GROUP: usize = 32;

impl CoordinatorMachine {
    pub(super) fn expire(
        &self,
        members: Vec<ExpiredMember>,
        rebalances: &[Arc<str>],
        now: Timestamp,
    ) -> Decision<Response> {
        let mut by_group: BTreeMap<Arc<str>, Vec<(Arc<str>, Expiry)>> = BTreeMap::new();
        for ExpiredMember {
            group,
            member,
            expiry,
        } in members
        {
            by_group.entry(group).or_default().push((member, expiry));
        }
        for group in rebalances {
            by_group.entry(Arc::clone(group)).or_default();
        }
        let mut events = Vec::new();
        for (id, expired) in by_group {
            if let Some(group) = self.shared(&id) {
                let mut update = GroupUpdate::new(&id, Some(group));
                let silent = expired.iter().map(|(member, _)| member);
                match &group.kind {
                    Kind::Consumer(_) => heartbeat::expire(&mut update, &expired, now.0),
                    Kind::Classic(_) => {
                        Rebalance::new(&mut update, now.0).expire(silent, rebalances.contains(&id));
                    }
                    Kind::Share(_) => {
                        share::heartbeat::expire(ShareUpdate::new(&mut update, now.0), silent);
                    }
                }
                mixed::conversion::to_classic(&mut update, now.0);
                events.extend(update.into_events());
            }
        }
        self.propose(self.with_aborts(events, now.0), Response::Done)
    }

    /// Whether queues may be added that no request has asked for.
    pub(super) fn has_room(&self) -> bool {
        self.bytes() < self.limits.max_bytes
    }

    /// Updates a limited number of groups to match the current topics.
    pub(super) fn refresh(&self, catalog: &Catalog, now: Timestamp) -> Decision<Response> {
        let mut events = Vec::new();
        let mut changed = 0;
        let mut resolver = subscription::Resolver::new(catalog);
        let has_room = self.has_room();
        for (id, group) in self.groups() {
            if group.catalog_version >= catalog.version() {
                continue;
            }
            let mut update = GroupUpdate::new(id, Some(group));
            match &group.kind {
                Kind::Consumer(_) => {
                    if group.is_empty() || !target::resolve_with(&mut update, &mut resolver) {
                        continue;
                    }
                    target::retarget(&mut update, Some(catalog));
                }
                // Its members watch the topics themselves.
                Kind::Classic(_) => continue,
                Kind::Share(_) => {
                    let mut share = ShareUpdate::new(&mut update, now.0);
                    share.follow(catalog, has_room);
                    share.finish();
                    if !update.has_events() {
                        continue;
                    }
                }
            }
            let controls = as_share(update.group()).map_or(0, |it| it.pending.len());
            events.extend(update.into_events());
            changed += 1 + controls / CONTROLS_PER_GROUP;
            if changed >= GROUPS_PER_ENTRY {
                return self.propose(events, Response::More);
            }
        }
        self.propose(events, Response::Done)
    }
}
