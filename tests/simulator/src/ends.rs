//! Clients that ask where a partition ends, in the runs that ask for them.
//!
//! Each goes to the oldest leader that its broker reaches, which may have been replaced without
//! knowing it. As in a broker, that one answers once a majority has confirmed it. The answer must
//! cover all that was acknowledged before the question.

use highwater_consensus::GroupId;
use highwater_storage::Offset;

use super::bug::Bug;
use super::counts::Counter;
use super::link::{Actor, Link};
use super::plan::NodeId;
use super::schedule::MS;
use super::session::Session;
use super::violation::{Check, Checked, broken};
use super::world::World;

/// The longest time between two questions at one broker, in microseconds.
const MOST_PAUSE: u64 = 100 * MS;
/// The longest wait for an answer. A client must ask a leader that is cut off again, once its
/// successor has taken records.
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
    let session = Session::open(link, node).await?;
    let glance = session.until(move |world| {
        let leader = world.leader(node, group)?;
        Some((world.ledger.acked_end(group), world.end_at(leader, group)?))
    });
    let (acked, unconfirmed) = glance.await?;
    if unconfirmed < acked {
        link.count(Counter::ReplacedLeadersAsked);
    }
    if bug == Some(Bug::EndNotConfirmed) {
        return Some((acked, unconfirmed));
    }
    let confirmed = session.at_leader(group, move |world, leader| world.end_at(leader, group));
    Some((acked, confirmed.await?))
}
