//! What is printed of each fault, and of all in the end.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::producers::Told;
use super::stage::NAMED_WITHIN;

/// A fault that was got over.
#[derive(Debug)]
pub(super) struct Line {
    pub(super) fault: String,
    /// To whom it happened, and what was done.
    pub(super) what: Vec<String>,
    /// What health said, and how long after the fault.
    pub(super) named: Option<(String, Duration)>,
    /// From the way back on until health said `ok`.
    pub(super) healthy: Duration,
    /// The same until both producers and the group resumed.
    pub(super) well: Duration,
    /// From the fault until then.
    pub(super) took: Duration,
    /// The longest time without an acknowledgement for one of the producers.
    pub(super) longest_pause: Duration,
    /// Records whose delivery failed, by reason.
    pub(super) failed: Vec<String>,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Report {
    began: Instant,
    lines: Vec<Line>,
    failures: Vec<String>,
    /// The longest time that `cluster health` took.
    slowest_answer: Duration,
}

impl Default for Report {
    fn default() -> Self {
        println!(
            "time    load  fault: what happened | named | ok | all go on | longest pause of a \
             producer"
        );
        Self {
            began: Instant::now(),
            lines: Vec::new(),
            failures: Vec::new(),
            slowest_answer: Duration::ZERO,
        }
    }
}

impl Report {
    /// Tells of a fault.
    pub(super) fn add(&mut self, line: Line) {
        let named = match &line.named {
            Some((reason, after)) if *after > NAMED_WITHIN => {
                format!("LATE: {reason} after {after:.1?}")
            }
            Some((reason, after)) => format!("{reason} after {after:.1?}"),
            None => "nothing to name".to_owned(),
        };
        println!(
            "{} {}: {} | {named} | ok after {:.1?} | all go on after {:.1?} | {:.1?}{}",
            self.prefix(),
            line.fault,
            line.what.join(", "),
            line.healthy,
            line.well,
            line.longest_pause,
            line.failed
                .iter()
                .map(|what| format!(", {what}"))
                .collect::<String>(),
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
        self.lines.iter().any(is_late)
    }

    /// `cluster health` took so long.
    pub(super) fn answered(&mut self, took: Duration) {
        self.slowest_answer = self.slowest_answer.max(took);
    }

    /// The elapsed time, and how busy the machine is.
    fn prefix(&self) -> String {
        let seconds = self.began.elapsed().as_secs();
        let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
        let load = load.split(' ').next().unwrap_or_default().to_owned();
        format!("{:02}:{:02} {load:>7} ", seconds / 60, seconds % 60)
    }

    /// Tells of everything together.
    pub(super) fn summarize(&self, told: &Told) {
        let mut faults: BTreeMap<&str, Vec<&Line>> = BTreeMap::new();
        for line in &self.lines {
            faults.entry(&line.fault).or_default().push(line);
        }
        println!("\ntimes  named at the latest   ok at the latest   took at the longest   fault");
        for (fault, lines) in &faults {
            let named = lines.iter().filter_map(|line| line.named.as_ref());
            let named = named.map(|(_, after)| *after).max();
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
        let acked: u64 = told.acked.values().sum();
        let late = self.lines.iter().filter(|line| is_late(line)).count();
        println!(
            "{} faults in {} minutes, {acked} records acknowledged; health answered within {:.1?}; \
             {late} named late, {} red",
            self.lines.len(),
            self.began.elapsed().as_secs() / 60,
            self.slowest_answer,
            self.failures.len(),
        );
        println!("failed records by writer and reason: {:?}", told.failures);
        for failure in &self.failures {
            println!("RED: {failure}");
        }
    }
}

fn is_late(line: &Line) -> bool {
    let named = line.named.as_ref();
    named.is_some_and(|(_, after)| *after > NAMED_WITHIN)
}
