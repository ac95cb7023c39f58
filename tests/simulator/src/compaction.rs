//! Compacted partitions: what a broker's cleaner does, step by step in virtual time and with the
//! product's rules, and what must be true of the logs that it leaves.
//!
//! Left out: lags and the delete retention, which are 0 here, and the time that it takes to ask
//! other replicas how far they have cleaned.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_consensus::{self as raft, Answer, GroupId, Rewritable, RewriteStep, ShardOperation};
use highwater_partition::compaction::{Error, Pass, PassLimits, Step, Survey, vouched_offset};
use highwater_partition::retention::SegmentAges;
use highwater_partition::{Command, PartitionRole};
use highwater_proto::batch::{Record, Records};
use highwater_storage::{Frame, FrameKind, Offset, Rewrite};
use tokio::sync::oneshot::{self, Receiver};

use super::chance::Chance;
use super::counts::Counter;
use super::plan::{NodeId, TRANSACTIONAL_GROUPS, is_plain};
use super::process::Hosted;
use super::schedule::MS;
use super::violation::{Check, Checked, Violation, broken};
use super::world::{Event, World};

const MAX_BATCH_BYTES: usize = 1 << 20;

/// What a run knows of compaction.
#[derive(Debug)]
pub(super) struct Compaction {
    chance: Chance,
}

/// A pass over one replica.
#[derive(Debug)]
pub(super) struct Cleaning {
    group: GroupId,
    hosted: Hosted,
    stage: Stage,
}

/// What a pass does next. It ends if its shard has not answered by then.
#[derive(Debug)]
enum Stage {
    Prepared(Survey, Receiver<Rewritable>),
    Working(Pass),
    Begun(Pass, Receiver<Result<Rewrite, raft::Error>>),
}

impl Compaction {
    pub(super) fn new(chance: Chance) -> Self {
        Self { chance }
    }
}

impl World {
    /// The cleaner of some broker looks at one of its replicas. Passes may overlap, unlike in a
    /// broker: all but one must then give up.
    pub(super) fn look_for_dirt(&mut self) {
        if !self.plan.compacts || self.calm_since.is_some() {
            return;
        }
        let chance = &mut self.compaction.chance;
        self.schedule
            .after(chance.within(MS..=300 * MS), Event::LookForDirt);
        let groups: Vec<_> = self
            .plan
            .groups
            .iter()
            .chain(&self.plan.transactional)
            // Often, so that tombstones go while a broker is not looking.
            .chain(self.plan.schemas.iter().cycle().take(6))
            .collect();
        let (id, group) = (
            NodeId(chance.place(self.plan.nodes)),
            chance.pick(&groups).group,
        );
        let Some(hosted) = self
            .hosted_on(id, group)
            .filter(|_| !self.is_paused(id))
            .cloned()
        else {
            return;
        };
        self.note_cleaned(id, group, &hosted);
        self.plan_checkpoint(id);
        let survey = Survey::of(
            &hosted.shared,
            &hosted.reader,
            &mut SegmentAges::default(),
            None,
        );
        if self.compaction.chance.percent(30) {
            self.operate(id, ShardOperation::Roll { group });
        }
        let stage = Stage::Prepared(
            survey,
            self.ask_to_rewrite(id, &hosted, RewriteStep::Prepare),
        );
        self.plan_cleaning(
            id,
            Cleaning {
                group,
                hosted,
                stage,
            },
        );
    }

    pub(super) fn step_cleaning(&mut self, id: NodeId, cleaning: Cleaning) -> Checked {
        let Cleaning {
            group,
            hosted,
            stage,
        } = cleaning;
        let needs_check = matches!(stage, Stage::Prepared(..)) && is_plain(group);
        match self.advance(id, group, &hosted, stage) {
            Ok(Some(stage)) => {
                // The ledger must know all records before any is removed.
                if !needs_check || self.check_compacted(group, &hosted)? {
                    self.plan_cleaning(
                        id,
                        Cleaning {
                            group,
                            hosted,
                            stage,
                        },
                    );
                }
            }
            Err(error @ (Error::Batch { .. } | Error::Snapshot(_))) => {
                return broken(Check::LastValueKept, error.to_string());
            }
            Ok(None) | Err(_) => {}
        }
        Ok(())
    }

    /// The log has the right keys, and is as clean as its leader has said. False if it cannot be
    /// read.
    pub(super) fn check_compacted(&mut self, group: GroupId, hosted: &Hosted) -> Checked<bool> {
        let Hosted {
            replica,
            shared,
            reader,
        } = hosted;
        let (start, end) = (shared.log_start(), shared.high_watermark());
        let frames = reader
            .read(start, end, u64::MAX)
            .map(|read| read.frames)
            .unwrap_or_default();
        if frames.last().map_or(start, |last| last.next_offset()) != end {
            return Ok(false);
        }
        let (cleaned, horizon) = (reader.cleaned(), shared.delete_horizon());
        self.ledger.read(group, &frames, reader)?;
        let of_replica = |violation: Violation| Violation {
            detail: format!("replica {}: {}", replica.0, violation.detail),
            ..violation
        };
        let checked = self.check_keys(group, frames, start..end, horizon.expired_below());
        checked.map_err(of_replica)?;
        if cleaned.clean_offset < horizon.clean_offset() {
            let detail = format!("replica {} is {cleaned:?}, behind {horizon:?}", replica.0);
            return broken(Check::LastValueKept, detail);
        }
        Ok(true)
    }

    /// The frames hold a part of what was committed, with the last record of each key unless that
    /// is a tombstone below `expired_below`.
    pub(super) fn check_keys(
        &self,
        group: GroupId,
        frames: Vec<Frame>,
        Range { start, end }: Range<Offset>,
        expired_below: Offset,
    ) -> Checked {
        let batches = frames.into_iter().filter(|it| it.kind == FrameKind::Batch);
        let held = records(batches.map(|it| (it.base_offset.0, it.payload)), start)?;
        let committed = records(self.ledger.placed_below(group, end), start)?;
        if let Some((offset, _)) = held.iter().find(|(at, it)| committed.get(at) != Some(it)) {
            let (group, known) = (group.0, committed.get(offset));
            let detail = format!("group {group} has another record at {offset} than {known:?}");
            return broken(Check::LastValueKept, detail);
        }
        let [held, committed] = [held, committed].map(|all| last_offsets(all, expired_below));
        if held != committed {
            let detail = format!("the keys end at {held:?} instead of {committed:?}");
            return broken(Check::LastValueKept, detail);
        }
        Ok(())
    }

    fn advance(
        &mut self,
        id: NodeId,
        group: GroupId,
        hosted: &Hosted,
        stage: Stage,
    ) -> Result<Option<Stage>, Error> {
        let mut pass = match stage {
            Stage::Prepared(survey, mut answer) => {
                let rewritable = answer.try_recv().map_err(|_| Error::Overtaken)?;
                let limits = PassLimits {
                    key_map_bytes: *self.compaction.chance.pick(&[600, 1 << 20, 1 << 20]),
                    max_decompressed_bytes: MAX_BATCH_BYTES,
                    step_bytes: 32 << 10,
                };
                Pass::new(hosted.reader.clone(), survey, &rewritable, limits, 0)?
            }
            Stage::Begun(mut pass, mut answer) => {
                pass.begun(
                    answer
                        .try_recv()
                        .ok()
                        .and_then(Result::ok)
                        .ok_or(Error::Overtaken)?,
                )?;
                pass
            }
            Stage::Working(pass) => pass,
        };
        match pass.step()? {
            Step::Read(_) => {}
            Step::Begin(indexes) => {
                let answer =
                    self.ask_to_rewrite(id, hosted, |answer| RewriteStep::Begin(indexes, answer));
                return Ok(Some(Stage::Begun(pass, answer)));
            }
            Step::Install(rewritten) => {
                self.note(format_args!(
                    "{id} replica {} is rewritten below {}",
                    hosted.replica.0,
                    rewritten.end()
                ));
                drop(
                    self.ask_to_rewrite(id, hosted, |answer| {
                        RewriteStep::Install(rewritten, answer)
                    }),
                );
            }
            Step::Done => {
                let removed = pass.removed_records();
                self.counts.add(Counter::CompactedRecords, removed);
                if TRANSACTIONAL_GROUPS.contains(&group) {
                    self.counts
                        .add(Counter::CompactedTransactionalRecords, removed);
                }
                return Ok(None);
            }
        }
        Ok(Some(Stage::Working(pass)))
    }

    /// A leader logs how far all members have cleaned.
    fn note_cleaned(&mut self, id: NodeId, group: GroupId, hosted: &Hosted) {
        let status_on = |node: NodeId| self.nodes[node.0].process.as_ref()?.shard.status(group);
        let (PartitionRole::Serving { term }, Some(own)) = (hosted.shared.role(), status_on(id))
        else {
            return;
        };
        let vouched = |replica| {
            let node = self.node_of(replica)?;
            let there = self
                .hosted_on(node, group)
                .filter(|there| there.replica == replica)?;
            Some(vouched_offset(&status_on(node)?, &there.reader, term))
        };
        let members = own
            .followers
            .iter()
            .map(|follower| follower.replica)
            .chain([own.replica]);
        let clean_offset = members.map(vouched).min().flatten().unwrap_or_default();
        let trusted = self.nodes[id.0].clock(self.now());
        if let Some(process) = &mut self.nodes[id.0].process {
            process.ask(
                group,
                Command::NoteCleaned {
                    clean_offset,
                    trusted,
                },
            );
        }
    }

    pub(super) fn hosted_on(&self, id: NodeId, group: GroupId) -> Option<&Hosted> {
        self.nodes[id.0].process.as_ref()?.hosted().get(&group)
    }

    pub(super) fn ask_to_rewrite<T>(
        &mut self,
        id: NodeId,
        hosted: &Hosted,
        step: impl FnOnce(Answer<T>) -> RewriteStep,
    ) -> Receiver<T> {
        let (answer, answered) = oneshot::channel();
        self.operate(
            id,
            ShardOperation::Rewrite {
                replica: hosted.replica,
                step: step(answer),
            },
        );
        answered
    }

    fn plan_cleaning(&mut self, id: NodeId, cleaning: Cleaning) {
        let event = Event::Clean(id, self.nodes[id.0].life, Box::new(cleaning));
        self.schedule
            .after(self.compaction.chance.within(MS..=5 * MS), event);
    }
}

/// The records from `start` on of batches with these base offsets, by offset.
pub(super) fn records(
    batches: impl Iterator<Item = (u64, bytes::Bytes)>,
    start: Offset,
) -> Checked<BTreeMap<u64, Record>> {
    let mut all = BTreeMap::new();
    for (base, batch) in batches {
        let read = Records::open(batch, MAX_BATCH_BYTES).and_then(|records| {
            let stated_base = records.header().base_offset.0;
            for record in records {
                let mut record = record?;
                record.offset.0 += base - stated_base;
                all.insert(record.offset.0, record);
            }
            Ok(())
        });
        read.or_else(|bad| broken(Check::NoPhantom, bad.to_string()))?;
    }
    Ok(all.split_off(&start.0))
}

/// Where the last record of each key is, unless it is an expired tombstone.
pub(super) fn last_offsets(records: BTreeMap<u64, Record>, expired_below: Offset) -> Vec<u64> {
    let by_key: BTreeMap<_, _> = records
        .into_values()
        .map(|record| (record.key.clone(), record))
        .collect();
    let kept = by_key
        .into_values()
        .filter(|last| last.value.is_some() || last.offset.0 >= expired_below.0);
    kept.map(|last| last.offset.0).collect()
}
