//! What is printed of each fault, and of all in the end.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use highwater_tests::checker::incremental::Checked;

use super::naming::Named;

/// A fault that was got over.
#[derive(Debug)]
pub(super) struct Line {
    pub(super) fault: String,
    /// To whom it happened, and what was done.
    pub(super) what: Vec<String>,
    pub(super) named: Named,
    /// From the way back on until health said `ok`.
    pub(super) healthy: Duration,
    /// The same until all clients had resumed and were checked.
    pub(super) well: Duration,
    /// From the fault until then.
    pub(super) took: Duration,
    /// The longest time without an acknowledgement for one of the writers.
    pub(super) longest_pause: Duration,
    /// How often something failed, by client and reason.
    pub(super) failures: BTreeMap<String, u64>,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Report {
    began: Instant,
    lines: Vec<Line>,
    failures: Vec<String>,
    pub(super) checked: Checked,
}

impl Default for Report {
    fn default() -> Self {
        println!(
            "time     load    records  fault: what happened | named | ok | all go on | longest \
             pause of a writer"
        );
        Self {
            began: Instant::now(),
            lines: Vec::new(),
            failures: Vec::new(),
            checked: Checked::default(),
        }
    }
}

impl Report {
    /// Tells of a fault.
    pub(super) fn add(&mut self, line: Line) {
        println!(
            "{} {}: {} | {} | ok after {:.1?} | all go on after {:.1?} | {:.1?}{}",
            self.prefix(),
            line.fault,
            line.what.join(", "),
            line.named,
            line.healthy,
            line.well,
            line.longest_pause,
            String::from_iter(
                line.failures
                    .iter()
                    .map(|(what, count)| format!(", {count} {what}"))
            ),
        );
        self.lines.push(line);
    }

    /// Something is wrong.
    pub(super) fn fail(&mut self, what: String) {
        println!("{} RED: {what}", self.prefix());
        self.failures.push(what);
    }

    pub(super) fn has_failed(&self) -> bool {
        !self.failures.is_empty()
    }

    /// Whether something was named later than it should be.
    pub(super) fn is_late(&self) -> bool {
        self.lines.iter().any(|line| line.named.is_late())
    }

    /// The faults that were got over.
    pub(super) fn faults(&self) -> u64 {
        self.lines.len() as u64
    }

    /// The elapsed time, how busy the machine is, and the records checked so far.
    fn prefix(&self) -> String {
        let seconds = self.began.elapsed().as_secs();
        let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
        let load = load.split(' ').next().unwrap_or_default().to_owned();
        let (minutes, records) = (seconds / 60, self.checked.records);
        format!("{minutes:03}:{:02} {load:>6} {records:>10} ", seconds % 60)
    }

    /// Tells of everything together.
    pub(super) fn summarize(&self, slowest_health: Duration) {
        let mut faults: BTreeMap<&str, Vec<&Line>> = BTreeMap::new();
        for line in &self.lines {
            faults.entry(&line.fault).or_default().push(line);
        }
        println!("\ntimes  named at the latest   ok at the latest   took at the longest   fault");
        for (fault, lines) in &faults {
            let named = lines.iter().filter_map(|line| line.named.after()).max();
            let named = named.map_or("-".to_owned(), |after| format!("{after:.1?}"));
            let healthy = lines
                .iter()
                .map(|line| line.healthy)
                .max()
                .unwrap_or_default();
            let took = lines.iter().map(|line| line.took).max().unwrap_or_default();
            println!(
                "{:>5} {named:>20} {:>18} {:>21}   {fault}",
                lines.len(),
                format!("{healthy:.1?}"),
                format!("{took:.1?}"),
            );
        }
        let count = |is: fn(&Named) -> bool| self.lines.iter().filter(|it| is(&it.named)).count();
        let checked = self.checked;
        println!(
            "{} acknowledged records checked under {} faults in {} minutes; {} red",
            checked.records,
            self.faults(),
            self.began.elapsed().as_secs() / 60,
            self.failures.len(),
        );
        println!(
            "also {} committed and {} aborted transactions and {} of unknown outcome, {} records \
             that groups read, {} jobs of the queue, {} last values of keys and {} results of the \
             app",
            checked.committed,
            checked.aborted,
            checked.undecided,
            checked.reads,
            checked.jobs,
            checked.keys,
            checked.sums,
        );
        println!(
            "health named {} causes, {} of them late, and did not see {} passing ones; it \
             answered within {slowest_health:.1?}",
            count(|named| named.after().is_some()),
            count(Named::is_late),
            count(|named| *named == Named::Unseen),
        );
        for failure in &self.failures {
            println!("RED: {failure}");
        }
    }
}
