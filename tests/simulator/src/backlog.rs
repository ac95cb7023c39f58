//! A leader that hangs while appends of an earlier term and then of its successor reach it.
//!
//! A successor's first append has no batch, so a leader that gets it steps down before it decides
//! anything. Only behind appends with batches does it wait for room. If those take two rounds of a
//! turn, the leader proposes in between, and its proposal is overruled before Raft has handed it
//! over. The network's late copies are too few for that, and not late enough.

use std::collections::BTreeMap;

use highwater_consensus::{PeerMessage, ReplicaId};
use highwater_storage::FrameKind;

use super::clones::Origin;
use super::node::Placed;
use super::plan::{NodeId, Peril};
use super::schedule::SECOND;
use super::world::{Event, World};

/// What a segment file begins with.
const HEADER_BYTES: u64 = 4 << 10;
/// What a frame takes beside its batch, about.
const FRAME_BYTES: u64 = 60;

/// The last append with batches that each replica was sent, in runs with this peril.
#[derive(Default)]
pub(super) struct Backlog(BTreeMap<ReplicaId, (Origin, PeerMessage)>);

/// About the bytes of the frames that the batches of a message take in a segment.
fn batch_bytes(message: &PeerMessage) -> u64 {
    let entries = message.message.entries.iter();
    let batches = entries.filter(|entry| entry.context[..] == [FrameKind::Batch.code()]);
    batches
        .map(|entry| entry.data.len() as u64 + FRAME_BYTES)
        .sum()
}

impl World {
    pub(super) fn keep_for_backlog(&mut self, from: NodeId, message: &PeerMessage) {
        if self.plan.perils.contains(&Peril::Backlog) && batch_bytes(message) > 0 {
            let kept = (self.origin(from), message.clone());
            self.backlog.0.insert(message.to(), kept);
        }
    }

    /// Lets a leader that was a follower hang, and sends it more copies of an append from that
    /// time than one round has room for.
    pub(super) fn deliver_backlog(&mut self) {
        // The others must be able to elect a successor.
        if (0..self.plan.nodes).any(|at| self.is_paused(NodeId(at))) {
            return;
        }
        let leading = self.placed.iter().filter(|placed| {
            let hosted = self.hosted_at(placed.node.0, placed.group);
            hosted.is_some_and(|it| it.replica == placed.replica && it.shared.role().is_serving())
                && self.backlog.0.contains_key(&placed.replica)
        });
        let leading = Vec::from_iter(leading);
        if leading.is_empty() {
            return self.transfer_leader();
        }
        let leader = (*self.fate.pick(&leading)).clone();
        let (from, append) = self.backlog.0[&leader.replica].clone();
        let room = self.room(&leader).unwrap_or(0);
        let copies = 1 + self.fate.within(room..=room * 5 / 4) / batch_bytes(&append);
        for _ in 0..copies {
            let copy = Box::new(append.clone());
            self.schedule
                .after(0, Event::Deliver(leader.node, from, copy));
        }
        self.pause(leader.node, 5 * SECOND / 2..=3 * SECOND);
    }

    /// About the bytes that are left in the last segment file of a replica.
    fn room(&self, placed: &Placed) -> Option<u64> {
        let segments = self
            .hosted_at(placed.node.0, placed.group)?
            .reader
            .segments();
        let files = self.nodes[placed.node.0].disk.files_in(&placed.directory());
        let (_, file) = files.iter().rfind(|(path, _)| path.ends_with(".segment"))?;
        let used = HEADER_BYTES + self.plan.storage.head_bytes + segments.last()?.bytes;
        (file.len() as u64).checked_sub(used)
    }
}
