//! Accepting a loss: the last resort where no other replica has what is gone.
//!
//! A damaged log accepts no records, because committed data must never be silently missing. If no
//! other replica has the data, an operator can decide to continue without it. [`Repair::plan`]
//! reads everything and shows what is gone; [`Repair::execute`] puts a *lost* frame with the same
//! indexes and offsets in each gap, so that no offset ever means another record, and the log
//! accepts records again. A log of events ends before the first lost one that is yet to be applied.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use crate::config::Config;
use crate::error::Result;
use crate::fs::{Fs, OverlayFs};
use crate::log::{LostTail, MissingFrames};
use crate::store::{Opened, RecoveredLog, Store};
use crate::{AppliedState, Creation, LogId, Offset, RaftIndex};

/// A stopped data directory, read and not yet repaired. It is locked as long as this lives.
#[derive(Debug)]
pub struct Repair {
    opened: Opened,
    findings: Vec<Finding>,
}

/// What one log has lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The log.
    pub log: LogId,
    /// Its directory.
    pub directory: String,
    /// The frames that are missing or cannot be read.
    pub missing: Vec<MissingFrames>,
    /// The last index that is kept.
    pub last_index: RaftIndex,
    /// Whether frames may have been lost after it.
    pub unknown_tail: bool,
    /// Whether term or vote may have been lost.
    pub hard_state_in_doubt: bool,
    /// What was found at the start; empty where only reading showed the damage.
    pub reason: String,
}

impl Store {
    /// Opens a data directory only to look at it: all changes stay in memory.
    ///
    /// # Errors
    /// As [`Store::open`].
    pub fn dry_run(
        fs: Arc<dyn Fs>,
        random: Box<dyn FnMut() -> u64 + Send>,
        config: Config,
    ) -> Result<Opened> {
        Self::dry_run_adopting(fs, random, config, vec![])
    }

    /// The same for [`Store::open_adopting`].
    ///
    /// # Errors
    /// As [`Store::open`].
    pub fn dry_run_adopting(
        fs: Arc<dyn Fs>,
        random: Box<dyn FnMut() -> u64 + Send>,
        config: Config,
        adopted: Vec<Creation>,
    ) -> Result<Opened> {
        let config = Config {
            reserve_bytes: 0,
            ..config
        };
        Self::open_adopting(Arc::new(OverlayFs::new(fs)), random, config, adopted)
    }
}

impl Repair {
    /// Opens a data directory and reads all of it. Blocks for as long as that takes.
    ///
    /// # Errors
    /// As [`Store::open`]; [`crate::Error::Io`] when the disk cannot read something: copy the
    /// directory to a good disk first.
    pub fn plan(
        fs: Arc<dyn Fs>,
        random: Box<dyn FnMut() -> u64 + Send>,
        config: Config,
    ) -> Result<Self> {
        Self::of(Store::open(fs, random, config)?)
    }

    /// The same for a directory that is open, perhaps as a [dry run](Store::dry_run).
    ///
    /// # Errors
    /// [`crate::Error::Io`], as above.
    pub fn of(opened: Opened) -> Result<Self> {
        let mut findings = vec![];
        for recovered in &opened.logs {
            let log = &recovered.log;
            let missing = log.find_missing()?;
            let damage = recovered.damage.as_ref();
            let unusable = log.first_unusable(recovered.applied.index, &missing)?;
            if missing.is_empty() && damage.is_none() && unusable.is_none() {
                continue;
            }
            findings.push(Finding {
                log: log.id(),
                directory: log.spec().directory.clone(),
                missing,
                last_index: unusable.map_or(log.last_index(), RaftIndex::previous),
                unknown_tail: unusable.is_some()
                    || damage.is_some_and(|damage| damage.unknown_tail),
                hard_state_in_doubt: damage.is_some_and(|damage| damage.hard_state_in_doubt),
                reason: damage.map_or(String::new(), |damage| damage.reason.clone()),
            });
        }
        Ok(Self { opened, findings })
    }

    /// What is lost; nothing to repair when empty.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// All logs of the directory, damaged or not.
    pub fn logs(&self) -> &[RecoveredLog] {
        &self.opened.logs
    }

    /// Each finding with its log.
    pub fn damaged_logs(&self) -> impl Iterator<Item = (&Finding, &RecoveredLog)> {
        self.findings.iter().filter_map(|finding| {
            let mut logs = self.opened.logs.iter();
            Some((finding, logs.find(|it| it.log.id() == finding.log)?))
        })
    }

    /// The directories that belong to no log, as when the journal has lost a log's creation.
    pub fn unknown_directories(&self) -> &[String] {
        &self.opened.unknown_directories
    }

    /// Gives logs a later applied state or a lost tail, durably, and leaves them damaged. A repair
    /// that is killed may have filled their holes, so what depends on those must be stored first.
    ///
    /// # Errors
    /// When the disk cannot write; try again.
    pub fn advance(
        &mut self,
        mut states: BTreeMap<LogId, AppliedState>,
        tails: &BTreeMap<LogId, LostTail>,
    ) -> Result<()> {
        if states.is_empty() && tails.is_empty() {
            return Ok(());
        }
        for found in &mut self.opened.logs {
            if let Some(applied) = states.remove(&found.log.id()) {
                found.applied = applied;
            }
            if let Some(lost) = tails.get(&found.log.id()) {
                found.log.note_lost_tail(*lost);
            }
        }
        checkpoint(&mut self.opened)
    }

    /// Takes out the findings of the logs whose applied state `is_spared`. They stay damaged.
    pub fn spare(&mut self, is_spared: impl Fn(LogId, &AppliedState) -> bool) -> Vec<Finding> {
        let logs = self.opened.logs.iter();
        let spared = logs.filter(|one| is_spared(one.log.id(), &one.applied));
        let spared: BTreeSet<_> = spared.map(|one| one.log.id()).collect();
        let findings = self
            .findings
            .extract_if(.., |one| spared.contains(&one.log));
        findings.collect()
    }

    /// Accepts the loss of all findings, durably.
    ///
    /// # Errors
    /// Logs that were not repaired stay as damaged as before; try again.
    pub fn execute(self) -> Result<()> {
        self.execute_with(|_| None, |_| ())
    }

    /// The same for an owner that knows the applied states. `applied_offset` says at which offset a
    /// log's state goes on, so that the lost frames agree with it. `amend` may replace the states
    /// of the repaired logs, before anything is stored.
    ///
    /// # Errors
    /// As [`Repair::execute`].
    pub fn execute_with(
        self,
        applied_offset: impl Fn(&RecoveredLog) -> Option<Offset>,
        amend: impl FnOnce(&mut [RecoveredLog]),
    ) -> Result<()> {
        let Self {
            mut opened,
            findings,
        } = self;
        for finding in &findings {
            for recovered in opened
                .logs
                .iter_mut()
                .filter(|recovered| recovered.log.id() == finding.log)
            {
                let (index, offset) = (recovered.applied.index, applied_offset(recovered));
                recovered.log.accept_loss(index, offset)?;
                recovered.log.drop_unusable(index)?;
                tracing::warn!(log = %finding.log, "the loss was accepted");
            }
        }
        amend(&mut opened.logs);
        checkpoint(&mut opened)?;
        opened.store.close()
    }
}

/// Takes two checkpoints, or a start that finds the newest one damaged would undo the repair.
fn checkpoint(opened: &mut Opened) -> Result<()> {
    for _ in 0..2 {
        let mut checkpoint = opened.store.begin_checkpoint()?;
        checkpoint.sync_segments()?;
        let capture = |it: &mut RecoveredLog| it.log.capture(it.applied.clone());
        checkpoint.finish(opened.logs.iter_mut().map(capture).collect())?;
    }
    Ok(())
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "log {} ({})", self.log, self.directory)?;
        for hole in &self.missing {
            write!(f, "\n  indexes {} to {} are lost, ", hole.from, hole.to)?;
            match (hole.from_offset, hole.to_offset) {
                (from, to) if from == to => write!(f, "with no records (end not included)")?,
                (from, to) => write!(f, "with offsets {from} to {to} (ends not included)")?,
            }
        }
        if self.unknown_tail {
            write!(f, "\n  records after index {} may be lost", self.last_index)?;
        }
        if self.hard_state_in_doubt {
            write!(f, "\n  the term and the vote may be lost")?;
        }
        if !self.reason.is_empty() {
            write!(f, "\n  because {}", self.reason)?;
        }
        Ok(())
    }
}
