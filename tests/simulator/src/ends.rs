//! Clients that ask where a partition ends, in the runs that ask for them.
//!
//! Each asks one broker, which may have been replaced as a leader while it hung or was cut off. As
//! in the product, it answers once a majority has confirmed it. The answer must cover all that was
//! acknowledged before the question.

use highwater_consensus::{GroupId, ShardOperation};
use highwater_storage::Offset;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::bug::Bug;
use super::counts::Counter;
use super::link::{Actor, Link};
use super::plan::NodeId;
use super::schedule::MS;
use super::violation::{Check, Checked, broken};
use super::world::World;

/// The longest time between two questions at one broker, in microseconds.
const MOST_PAUSE: u64 = 100 * MS;
/// The longest wait for an answer. A client must ask a silent leader again, once its successor has
/// taken records.
const MOST_PATIENCE: u64 = 200 * MS;

impl World {
    /// Starts a client at each broker.
    pub(super) fn begin_asking_for_ends(&mut self) {
        let groups = Vec::from_iter(self.plan.groups.iter().map(|it| it.group));
        let client = |at| {
            let link = self.actors.link.clone();
            Box::pin(ask(link, NodeId(at), groups.clone(), self.bug)) as Actor
        };
        let actors = Vec::from_iter((0..self.plan.nodes).map(client));
        self.spawn("a question for a partition's end is open", actors);
    }

    /// The high watermark of a replica that believes that it leads.
    fn end_at(&self, leader: NodeId, group: GroupId) -> Option<Offset> {
        let shared = &self.hosted_at(leader.0, group)?.shared;
        shared.role().is_serving().then(|| shared.high_watermark())
    }
}

async fn ask(link: Link, node: NodeId, groups: Vec<GroupId>, bug: Option<Bug>) -> Checked {
    while !link.is_calm() {
        let pause = link.chance().within(MS..=MOST_PAUSE);
        link.sleep(pause).await;
        let group = *link.chance().pick(&groups);
        let patience = link.chance().within(MS..=MOST_PATIENCE);
        let answer = tokio::select! {
            biased;
            answer = ask_once(&link, node, group, bug) => answer,
            () = link.sleep(patience) => None,
        };
        let Some((acked, end)) = answer else {
            continue;
        };
        if end < acked {
            let group = group.0;
            let detail = format!("{node} is told that group {group} ends at {end}, not {acked}");
            return broken(Check::EndIsCurrent, detail);
        }
    }
    Ok(())
}

/// The end of what was acknowledged before the question, and the answer.
async fn ask_once(
    link: &Link,
    node: NodeId,
    group: GroupId,
    bug: Option<Bug>,
) -> Option<(Offset, Offset)> {
    let asking = link.until(move |world| {
        let asked = world.end_at(node, group).map(|unconfirmed| {
            let (answer, confirmed) = oneshot::channel();
            world.operate(node, ShardOperation::ReadIndex { group, answer });
            (world.ledger.acked_end(group), unconfirmed, confirmed)
        });
        Some(asked)
    });
    let (acked, unconfirmed, mut confirmed) = asking.await??;
    if unconfirmed < acked {
        link.count(Counter::ReplacedLeadersAsked);
    }
    if bug == Some(Bug::EndNotConfirmed) {
        return Some((acked, unconfirmed));
    }
    let answer = link.until(move |world| match confirmed.try_recv() {
        Err(TryRecvError::Empty) => None,
        Ok(Ok(_)) => Some(world.end_at(node, group)),
        _ => Some(None),
    });
    Some((acked, answer.await??))
}
