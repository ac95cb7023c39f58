//! The end of a queue: it must finish all that its log had when the trouble ended, and each of
//! those records must be accounted for. Before a reset or a drop, those that it is done with must.

use std::rc::Rc;

use highwater_consensus::GroupId;
use highwater_partition::queue::{Queue, Totals};
use highwater_proto::batch::BatchHeader;
use highwater_storage::Offset;
use highwater_topic::ShareConfig;

use super::stock::Stock;
use super::{DEAD_LETTER_GROUP, GROUP, Work, post};
use crate::compaction::last_offsets;
use crate::counts::Counter;
use crate::plan::NodeId;
use crate::process::Hosted;
use crate::session::Session;
use crate::violation::Checked;
use crate::world::World;

/// The records below some offset, once the queue is done with them.
struct Remains {
    /// Those that the log still has, and that compaction cannot have taken from an earlier leader.
    kept: Vec<Offset>,
    /// Those below its start, as far as the ledger knows that they were there until then.
    trimmed: Vec<Offset>,
    totals: Totals,
    version: u64,
}

impl Work {
    pub(super) async fn drain(self: Rc<Self>) -> Checked {
        while !self.link.is_calm() || self.is_changing.get() {
            self.link.pause().await;
        }
        // Nothing becomes due at a leader whose clock stays wrong.
        self.link.once(World::set_clocks_right).await;
        let end = self.at_leader(self.source, |_, _, hosted| {
            Ok(Some(hosted.shared.high_watermark()))
        });
        let end = end.await?;
        let remains = self.at_leader(self.source, move |work, world, hosted| {
            work.remains(world, hosted, end)
        });
        let remains = remains.await?;
        let totals = remains.totals;
        let letters = self.at_leader(DEAD_LETTER_GROUP, Self::letters).await?;
        self.is_drained.set(true);
        self.link.add(Counter::LostRecords, totals.lost);
        self.link.add(Counter::ExhaustedRecords, totals.exhausted);
        self.link.add(Counter::DeadLetters, letters.len() as u64);
        self.eras.borrow_mut().check_letters(&letters)?;
        self.check_done(&remains)
    }

    /// Accounts for the records below the queue's start at some leader, and returns an offset that
    /// the log has reached. Which of them compaction has left for the queue is known only in the
    /// end.
    pub(super) fn take_stock(&self, world: &World) -> Checked<Offset> {
        let replicas = (0..world.plan.nodes).filter_map(|at| world.hosted_at(at, self.source));
        let leaders = replicas.filter(|it| it.shared.role().is_serving());
        let Some(hosted) = leaders.max_by_key(|it| it.shared.high_watermark()) else {
            return Ok(Offset(0));
        };
        let start = hosted.shared.queues().get(GROUP).map(Queue::start);
        if let Some(end) = start.filter(|_| !world.plan.compacts)
            && let Some(remains) = self.remains(world, hosted, end)?
        {
            self.check_done(&remains)?;
        }
        Ok(hosted.shared.high_watermark())
    }

    fn check_done(&self, remains: &Remains) -> Checked {
        let mut eras = self.eras.borrow_mut();
        let judge = eras.judge(remains.version);
        judge.check_done(&remains.kept, &remains.trimmed, remains.totals.lost)
    }

    /// Looks at a leader of `group` that a majority has confirmed, until `look` finds something.
    async fn at_leader<T: 'static>(
        self: &Rc<Self>,
        group: GroupId,
        look: impl Fn(&Self, &World, &Hosted) -> Checked<Option<T>> + Copy + 'static,
    ) -> Checked<T> {
        loop {
            let work = Rc::clone(self);
            let look_there = move |world: &World, leader: NodeId| {
                let hosted = world.hosted_at(leader.0, group);
                let hosted = hosted.filter(|it| it.shared.role().is_serving())?;
                look(&work, world, hosted).transpose()
            };
            if let Some(session) = Session::open(&self.link, NodeId(0)).await
                && let Some(found) = session.at_leader(group, look_there).await
            {
                return found;
            }
        }
    }

    fn remains(&self, world: &World, hosted: &Hosted, end: Offset) -> Checked<Option<Remains>> {
        let (queues, start) = (hosted.shared.queues(), hosted.shared.log_start().min(end));
        let Some(queue) = queues.get(GROUP).filter(|queue| queue.start() >= end) else {
            return Ok(None);
        };
        let log = hosted.shared.log_start()..hosted.shared.high_watermark();
        self.eras.borrow_mut().seen(queue.version(), log);
        let (config, compacts) = (&self.rules.config, world.plan.compacts);
        let config = ShareConfig {
            read_committed: Some(compacts || config.reads_committed(false)),
            ..config.clone()
        };
        let Some(mut found) = Stock::new(world, hosted, &config).read_all(start..end)? else {
            return Ok(None);
        };
        found.retain(|offset, _| *offset < end.0);
        let kept = match compacts {
            true => last_offsets(found, end),
            false => found.into_keys().collect(),
        };
        let (mut trimmed, batches) = (Vec::new(), world.ledger.placed_below(self.source, start));
        for (base, batch) in batches.filter(|_| !compacts) {
            let count = BatchHeader::parse(&batch).map_or(0, |header| header.offset_count);
            trimmed.extend((base..start.0.min(base + u64::from(count))).map(Offset));
        }
        Ok(Some(Remains {
            kept: kept.into_iter().map(Offset).collect(),
            trimmed,
            totals: queue.totals(),
            version: queue.version(),
        }))
    }

    /// The records of this queue that have dead letters, with their eras, once for each letter.
    fn letters(&self, world: &World, hosted: &Hosted) -> Checked<Option<Vec<(u64, Offset)>>> {
        let stock = Stock::new(world, hosted, &self.rules.config);
        let Some(all) = stock.read_all(Offset(0)..hosted.shared.high_watermark())? else {
            return Ok(None);
        };
        let subjects = all.values().filter_map(|it| post::subject(it, self.source));
        Ok(Some(subjects.collect()))
    }
}
