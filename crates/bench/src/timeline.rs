//! `highwater bench latency --timeline`: the slowest records, and what held them up.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, Instant};

use highwater_client::Admin;
use highwater_proto::SortIndirect as _;
use highwater_terminal::Table;
use serde::Serialize;

use crate::error::Error;
use crate::spikes::{ClientDelays, SPIKE, Sending, Spikes, length, overlap};

/// Spikes in the table for people. JSON has all.
const SHOWN_SPIKES: usize = 10;
/// Time between two readings of the slow logs, which forget.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// A slow operation of a broker.
#[derive(Debug, Clone, Serialize)]
struct Operation {
    broker: u32,
    kind: String,
    detail: String,
    duration_us: u128,
    #[serde(skip)]
    took: Range<Instant>,
}

impl Operation {
    fn is_journal_sync(&self) -> bool {
        self.kind == "sync" && self.detail.starts_with("journal")
    }
}

/// What the slow logs of all brokers held during a run.
#[derive(Debug, Default)]
pub(crate) struct SlowLogs {
    last_ids: BTreeMap<u32, u64>,
    operations: Vec<Operation>,
    /// The first failure to read a log.
    failure: Option<highwater_client::Error>,
}

impl SlowLogs {
    /// Reads the logs until `run` has ended. A broker that fails meanwhile is left out, because the
    /// run shows what its failure costs.
    ///
    /// # Errors
    /// The logs cannot be read at the start.
    pub(crate) async fn during<T>(
        admin: &Admin,
        run: impl Future<Output = T>,
    ) -> Result<(T, Self), Error> {
        let mut logs = Self::default();
        let poll = async {
            if let Err(error) = logs.read(admin).await {
                return error;
            }
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                logs.read_what_is_there(admin).await;
            }
        };
        let result = tokio::select! {
            result = run => result,
            error = poll => return Err(Error::broker("cannot read the brokers' slow logs", error)),
        };
        logs.read_what_is_there(admin).await;
        Ok((result, logs))
    }

    async fn read_what_is_there(&mut self, admin: &Admin) {
        let failure = self.read(admin).await.err();
        self.failure = self.failure.take().or(failure);
    }

    /// Reads each log that can be read, and returns the first failure.
    async fn read(&mut self, admin: &Admin) -> Result<(), highwater_client::Error> {
        let brokers = admin.topology(&[]).await?.brokers;
        let mut outcome = Ok(());
        for broker in brokers.iter().filter(|broker| broker.is_up) {
            outcome = outcome.and(self.read_broker(admin, broker.id).await);
        }
        outcome
    }

    async fn read_broker(
        &mut self,
        admin: &Admin,
        broker: u32,
    ) -> Result<(), highwater_client::Error> {
        let last_id = self.last_ids.entry(broker).or_default();
        for operation in admin.slow_operations(broker, *last_id).await? {
            *last_id = operation.id;
            let age = operation.started.elapsed().unwrap_or_default();
            let started = Instant::now().checked_sub(age);
            self.operations.extend(started.map(|started| Operation {
                broker,
                kind: operation.kind,
                detail: operation.detail,
                duration_us: operation.duration.as_micros(),
                took: started..started + operation.duration,
            }));
        }
        Ok(())
    }

    /// The spikes of a run that was measured from `start` on, slowest first.
    pub(crate) fn explain(
        self,
        spikes: &Spikes<()>,
        acknowledgements: &Spikes<Sending>,
        start: Instant,
    ) -> Timeline {
        let explain = |spike: &Range<Instant>| {
            let shared = |operation: &Operation| overlap(&operation.took, spike);
            let during = (self.operations.iter()).filter(|operation| !shared(operation).is_empty());
            let mut operations: Vec<_> = during.cloned().collect();
            let outside = |explains: fn(&Operation) -> bool| {
                let explaining = operations.iter().filter(|operation| explains(operation));
                (length(spike) - covered(explaining.map(shared).collect())).as_micros()
            };
            let outside_syncs_us = outside(Operation::is_journal_sync);
            let outside_syncs_and_pauses_us =
                outside(|operation| operation.is_journal_sync() || operation.kind == "pause");
            operations.sort_indirect_by_key(|operation| Reverse(length(&shared(operation))));
            // The longest of each kind: causes are shorter than the waits that they cause.
            let mut kinds = BTreeSet::new();
            operations.retain(|one| kinds.insert((one.kind.clone(), one.is_journal_sync())));
            Spike {
                at_seconds: (spike.start - start).as_secs_f64(),
                latency_us: length(spike).as_micros(),
                outside_syncs_us,
                outside_syncs_and_pauses_us,
                operations,
                clients: acknowledgements.delays_of(spike),
            }
        };
        let mut explained: Vec<_> = spikes.spans().map(explain).collect();
        explained.sort_indirect_by_key(|spike| Reverse(spike.latency_us));
        Timeline {
            spikes: explained,
            failure: self.failure,
        }
    }
}

/// The spikes of a run, with what held them up.
#[derive(Debug)]
pub(crate) struct Timeline {
    pub(crate) spikes: Vec<Spike>,
    failure: Option<highwater_client::Error>,
}

impl Timeline {
    /// The slowest spikes, for people.
    pub(crate) fn text(&self) -> String {
        let gap = self.failure.as_ref().map(|failure| {
            format!("operations may be missing, because a slow log was not read: {failure}\n")
        });
        table(&self.spikes) + &gap.unwrap_or_default()
    }
}

/// The slowest record of a stall, as JSON.
#[derive(Debug, Serialize)]
pub(crate) struct Spike {
    at_seconds: f64,
    latency_us: u128,
    /// The part of the latency during which no broker waited for a slow sync of its journal.
    outside_syncs_us: u128,
    /// The part of that during which no broker was paused either.
    outside_syncs_and_pauses_us: u128,
    operations: Vec<Operation>,
    #[serde(flatten)]
    clients: ClientDelays,
}

fn table(spikes: &[Spike]) -> String {
    if spikes.is_empty() {
        return format!("no record took {} ms or longer\n", SPIKE.as_millis());
    }
    let millis = |micros: u128| format!("{} ms", micros / 1000);
    let mut table = Table::new(["AT", "LATENCY", "OUTSIDE SYNCS", "MEANWHILE"]);
    for spike in spikes.iter().take(SHOWN_SPIKES) {
        let of_brokers = spike.operations.iter().map(|operation| {
            let Operation {
                broker,
                kind,
                detail,
                ..
            } = operation;
            format!(
                "broker {broker}: {kind} {} ({detail})",
                millis(operation.duration_us)
            )
        });
        let mut lines = of_brokers.chain(spike.clients.lines());
        let first = lines.next();
        table.row([
            &format!("{:.3} s", spike.at_seconds),
            &millis(spike.latency_us),
            &millis(spike.outside_syncs_us),
            &first
                .as_deref()
                .unwrap_or("nothing slow in shards or on disk"),
        ]);
        for line in lines {
            table.row([&"", &"", &"", &line]);
        }
    }
    table.to_string()
}

/// The time that lies in at least one of the spans.
fn covered(mut spans: Vec<Range<Instant>>) -> Duration {
    spans.sort_indirect_by_key(|span| span.start);
    spans.dedup_by(|later, earlier| {
        let overlaps = later.start <= earlier.end;
        if overlaps {
            earlier.end = earlier.end.max(later.end);
        }
        overlaps
    });
    spans.iter().map(length).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_is_one_spike_and_only_syncs_of_a_journal_explain_it() {
        let start = Instant::now();
        let span =
            |from, to| start + Duration::from_millis(from)..start + Duration::from_millis(to);
        let mut spikes = Spikes::default();
        for (due, arrived) in [(0, 1), (10, 30), (11, 111), (50, 111), (200, 220)] {
            spikes.record(span(due, arrived), ());
        }
        let sync = |broker, detail: &str, took| Operation {
            broker,
            kind: "sync".to_owned(),
            detail: detail.to_owned(),
            duration_us: length(&took).as_micros(),
            took,
        };
        let logs = SlowLogs {
            operations: vec![
                sync(1, "journal/1", span(0, 61)),
                sync(2, "journal/1", span(50, 81)),
                sync(1, "topics/1", span(20, 150)),
                Operation {
                    kind: "pause".to_owned(),
                    ..sync(1, "", span(71, 101))
                },
            ],
            ..SlowLogs::default()
        };
        let explained = logs.explain(&spikes, &Spikes::default(), start);
        let brief = |spike: &Spike| {
            (
                spike.latency_us,
                spike.outside_syncs_us,
                spike.outside_syncs_and_pauses_us,
                spike.operations.len(),
            )
        };
        let brief: Vec<_> = explained.spikes.iter().map(brief).collect();
        assert_eq!(
            brief,
            [(100_000, 30_000, 10_000, 3), (20_000, 20_000, 20_000, 0)]
        );
        assert!(
            explained
                .text()
                .contains("broker 1: sync 130 ms (topics/1)")
        );
    }
}
