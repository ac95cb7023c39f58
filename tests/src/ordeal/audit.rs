//! What the partitions hold, read on after each fault and compared with what was acknowledged; in
//! the end everything is read again and judged by the checker.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Result, ensure};
use highwater_proto::Offset;

use crate::checker::{Circumstances, FinalLog, Verdict, check};
use crate::history::{History, Ledger, SendBatch, SendOutcome};
use crate::stamp::Place;
use crate::workload::read_from;
use crate::workload::router::Router;

/// Violations that are named.
const MOST_SHOWN: usize = 10;

/// See the module.
#[derive(Debug)]
pub(super) struct Audit {
    history: Arc<History>,
    logs: BTreeMap<Place, FinalLog>,
    /// Batches below this place in the ledger were looked at.
    looked_at: usize,
    /// Those of them of which nothing was known, or that were not read yet.
    open: Vec<usize>,
}

impl Audit {
    /// Nothing is read yet.
    pub(super) fn new(history: Arc<History>, places: &[Place]) -> Self {
        let empty = |place: &Place| FinalLog {
            place: *place,
            log_start: Offset(0),
            high_watermark: Offset(0),
            records: Vec::new(),
        };
        Self {
            history,
            logs: places.iter().map(|place| (*place, empty(place))).collect(),
            looked_at: 0,
            open: Vec::new(),
        }
    }

    /// Reads what is new, and looks for every record that was acknowledged.
    pub(super) async fn go_on(&mut self, router: &mut Router) -> Result<()> {
        for (place, log) in &mut self.logs {
            let new = read_from(router, *place, log.high_watermark, &History::default()).await?;
            ensure!(
                new.log_start == log.high_watermark,
                "{place} begins at {}: records were deleted",
                new.log_start
            );
            log.high_watermark = new.high_watermark;
            log.records.extend(new.records);
        }
        let missing = self.missing();
        ensure!(
            missing.is_empty(),
            "acknowledged records are not there: {missing:#?}"
        );
        Ok(())
    }

    /// The acknowledged batches that are not where they should be.
    fn missing(&mut self) -> Vec<String> {
        let (logs, history) = (&self.logs, Arc::clone(&self.history));
        let (mut open, mut missing) = (Vec::new(), Vec::new());
        history.note(|ledger| {
            let new = self.looked_at..ledger.sends.len();
            self.looked_at = new.end;
            for at in self.open.drain(..).chain(new) {
                let send = &ledger.sends[at];
                match (send.acked(), &send.outcome) {
                    (Some((_, base)), _) => match is_there(&logs[&send.place], send, base) {
                        Some(true) => {}
                        Some(false) => missing.push(format!("{send:?}")),
                        None => open.push(at),
                    },
                    (None, None) => open.push(at),
                    (None, Some(_)) => {}
                }
            }
        });
        self.open = open;
        missing.truncate(MOST_SHOWN);
        missing
    }

    /// Notes a recovery that keeps offsets below `end`. Returns how many acknowledged records are
    /// lost.
    pub(super) fn give_up(&mut self, place: Place, end: Offset) -> u64 {
        let log = self.logs.get_mut(&place).expect("a partition of the topic");
        log.high_watermark = log.high_watermark.min(end);
        log.records.retain(|record| record.offset < end);
        self.history.note(|ledger| {
            let beyond = |send: &&mut SendBatch| {
                let acked = send.acked();
                send.place == place
                    && acked.is_some_and(|(_, base)| base.0 + send.record_count() > end.0)
            };
            let mut lost = 0;
            for send in ledger.sends.iter_mut().filter(beyond) {
                lost += send.record_count();
                let (moment, _) = send.acked().expect("only those were taken");
                let reason = "given up by a recovery".to_owned();
                send.outcome = Some((moment, SendOutcome::Unknown { reason }));
            }
            lost
        })
    }

    /// Reads everything once more and judges it. The logs, and what is wrong with them.
    pub(super) async fn conclude(self, router: &mut Router) -> Result<(Vec<FinalLog>, Verdict)> {
        let mut finals = Vec::new();
        for (place, before) in self.logs {
            let log = read_from(router, place, Offset(0), &History::default()).await?;
            let same = before.records.iter().zip(&log.records).all(|(one, other)| {
                (one.offset, one.stamp, one.producer) == (other.offset, other.stamp, other.producer)
            });
            ensure!(
                same && before.records.len() <= log.records.len(),
                "{place} does not hold what was read from it before"
            );
            finals.push(log);
        }
        let ledger: Ledger = self.history.note(std::mem::take);
        let circumstances = Circumstances {
            lingering_leaders: true,
            ..Circumstances::default()
        };
        let verdict = check(&ledger, &finals, &circumstances);
        Ok((finals, verdict))
    }
}

/// Whether the log holds the batch; `None` where it was not read so far.
fn is_there(log: &FinalLog, send: &SendBatch, base: Offset) -> Option<bool> {
    if base.0 + send.record_count() > log.high_watermark.0 {
        return None;
    }
    let first = usize::try_from(base.0 - log.log_start.0).expect("it fits into memory");
    let held = log.records[first..].iter();
    Some(
        held.zip(send.stamps())
            .all(|(record, stamp)| record.stamp == Ok(stamp)),
    )
}
