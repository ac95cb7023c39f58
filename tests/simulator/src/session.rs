//! What one process does for an actor: it looks at its image, and asks leaders that it reaches.

use std::sync::Arc;

use highwater_consensus::machine::Role;
use highwater_consensus::{GroupId, ShardOperation};
use highwater_controller::{self as controller, CONTROLLER_GROUP, ClusterImage, Command};
use highwater_machines as machines;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::link::{Link, Step};
use super::plan::NodeId;
use super::process::Confirmation;
use super::world::World;

/// Each call gives `None` if the process has ended, or nothing came of it in time.
pub(super) struct Session {
    link: Link,
    pub(super) node: NodeId,
    pub(super) life: u64,
}

impl Session {
    /// With the process of a broker, if one runs.
    pub(super) async fn open(link: &Link, node: NodeId) -> Option<Self> {
        let looking = link.until(move |world| {
            let node = &world.nodes[node.0];
            Some(node.process.as_ref().map(|_| node.life))
        });
        let (link, life) = (link.clone(), looking.await??);
        Some(Self { link, node, life })
    }

    /// As [`Link::until`], but not while the process hangs.
    pub(super) async fn until<T: 'static>(
        &self,
        mut look: impl FnMut(&mut World) -> Option<T> + 'static,
    ) -> Option<T> {
        let (id, life) = (self.node, self.life);
        let looking = self.link.until(move |world| {
            let node = &world.nodes[id.0];
            match node.life == life && node.process.is_some() {
                true if world.is_paused(id) => None,
                true => look(world).map(Some),
                false => Some(None),
            }
        });
        looking.await?
    }

    /// What `look` finds at a leader of `group` that a majority has confirmed after the call.
    pub(super) async fn at_leader<T: 'static>(
        &self,
        group: GroupId,
        look: impl Fn(&World, NodeId) -> Option<T> + 'static,
    ) -> Option<T> {
        let id = self.node;
        let mut asked: Option<(NodeId, u64, Confirmation)> = None;
        self.until(move |world| {
            let Some((leader, life, mut confirmed)) = asked.take() else {
                let (leader, (answer, confirmed)) = (world.leader(id, group)?, oneshot::channel());
                world.operate(leader, ShardOperation::ReadIndex { group, answer });
                asked = Some((leader, world.nodes[leader.0].life, confirmed));
                return None;
            };
            match confirmed.try_recv() {
                _ if !world.reaches(id, leader) || world.nodes[leader.0].life != life => {}
                Ok(Ok(_)) => return look(world, leader),
                Err(TryRecvError::Empty) => asked = Some((leader, life, confirmed)),
                _ => {}
            }
            None
        })
        .await
    }

    /// The broker's image, once that is at least of this version.
    pub(super) async fn image(&self, version: u64) -> Option<Arc<ClusterImage>> {
        let id = self.node;
        self.until(move |world| world.image(id).filter(|it| it.version() >= version))
            .await
    }

    /// The broker's image once it shows all that was acknowledged before the call.
    pub(super) async fn newest_image(&self) -> Option<Arc<ClusterImage>> {
        let version = |world: &World, leader| Some(world.image(leader)?.version());
        self.image(self.at_leader(CONTROLLER_GROUP, version).await?)
            .await
    }

    /// Sends a command to the controller, once. `None` also if it is refused.
    pub(super) async fn ask(&self, command: Command) -> Option<controller::Response> {
        let (id, call) = (self.node, self.link.new_id());
        let step = Step::Controller(Box::new(command));
        let sending = self.until(move |world| {
            let leader = world.leader(id, CONTROLLER_GROUP)?;
            let delay = *world.network.delays(id, leader).first()?;
            world.call(call, leader, &step, delay);
            Some(())
        });
        sending.await?;
        match self.link.answer(call).await? {
            Ok(machines::Response::Controller(response)) => Some(response),
            _ => None,
        }
    }
}

impl World {
    pub(super) fn image(&self, id: NodeId) -> Option<Arc<ClusterImage>> {
        Some(self.nodes[id.0].process.as_ref()?.agent.view.image())
    }

    /// Whether a call from one broker to another can be answered.
    pub(super) fn reaches(&self, from: NodeId, to: NodeId) -> bool {
        let is_cut = self.network.is_cut(from, to) || self.network.is_cut(to, from);
        self.nodes[to.0].process.is_some() && !self.is_paused(to) && !is_cut
    }

    /// Of the brokers that `from` reaches and that believe they lead, the one of the oldest term.
    /// Looking for it starts the election of a sole voter.
    fn leader(&mut self, from: NodeId, group: GroupId) -> Option<NodeId> {
        let mut leaders = Vec::new();
        for id in (0..self.plan.nodes).map(NodeId) {
            let process = self.nodes[id.0].process.as_ref();
            let process = process.filter(|_| self.reaches(from, id));
            let Some(status) = process.and_then(|process| process.shard.status(group)) else {
                continue;
            };
            if let Role::Leader { term, .. } = status.role {
                leaders.push((term, id));
            } else if status.members.is_sole_voter(status.replica) {
                self.operate(id, ShardOperation::ElectIfNeeded { group });
            }
        }
        leaders.into_iter().min().map(|(_, id)| id)
    }
}
