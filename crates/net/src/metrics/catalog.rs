//! Makes metrics, and remembers what each is for, so that the reference page cannot miss one.

use prometheus::core::Collector;
use prometheus::{
    Counter, CounterVec, Gauge, GaugeVec, Histogram, HistogramOpts, HistogramVec, IntCounter,
    IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry, TextEncoder,
};

/// What a metric's numbers mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Grows until the broker restarts.
    Counter,
    /// A state that goes up and down.
    Gauge,
    /// A distribution.
    Histogram,
}

impl Kind {
    /// The name of the kind in Prometheus.
    pub fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

/// The documentation of a metric.
#[derive(Clone, Debug)]
pub struct Entry {
    pub section: &'static str,
    pub name: &'static str,
    pub kind: Kind,
    pub help: &'static str,
    pub labels: &'static [&'static str],
}

/// Metrics that are shown together.
///
/// Creating a metric panics if its name is taken or invalid. A broker creates all metrics at
/// startup, so every broker test would detect that.
#[derive(Debug, Default)]
pub struct Catalog {
    registry: Registry,
    section: &'static str,
    entries: Vec<Entry>,
}

/// Why making and registering a metric succeeds.
const VALID: &str = "names are constants, valid and used once";

impl Catalog {
    /// What is made from here on belongs to this section of the reference page.
    pub fn section(&mut self, title: &'static str) {
        self.section = title;
    }

    pub fn counter(&mut self, name: &'static str, help: &'static str) -> IntCounter {
        let counter = IntCounter::new(name, help).expect(VALID);
        self.add(Kind::Counter, name, help, &[], counter)
    }

    /// A counter of fractions.
    pub fn real_counter(&mut self, name: &'static str, help: &'static str) -> Counter {
        let counter = Counter::new(name, help).expect(VALID);
        self.add(Kind::Counter, name, help, &[], counter)
    }

    pub fn real_counters(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: &'static [&'static str],
    ) -> CounterVec {
        let counters = CounterVec::new(Opts::new(name, help), labels).expect(VALID);
        self.add(Kind::Counter, name, help, labels, counters)
    }

    pub fn counters(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: &'static [&'static str],
    ) -> IntCounterVec {
        let counters = IntCounterVec::new(Opts::new(name, help), labels).expect(VALID);
        self.add(Kind::Counter, name, help, labels, counters)
    }

    pub fn gauge(&mut self, name: &'static str, help: &'static str) -> IntGauge {
        let gauge = IntGauge::new(name, help).expect(VALID);
        self.add(Kind::Gauge, name, help, &[], gauge)
    }

    /// A gauge of fractions.
    pub fn real_gauge(&mut self, name: &'static str, help: &'static str) -> Gauge {
        let gauge = Gauge::new(name, help).expect(VALID);
        self.add(Kind::Gauge, name, help, &[], gauge)
    }

    pub fn gauges(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: &'static [&'static str],
    ) -> IntGaugeVec {
        let gauges = IntGaugeVec::new(Opts::new(name, help), labels).expect(VALID);
        self.add(Kind::Gauge, name, help, labels, gauges)
    }

    /// Gauges of fractions.
    pub fn real_gauges(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: &'static [&'static str],
    ) -> GaugeVec {
        let gauges = GaugeVec::new(Opts::new(name, help), labels).expect(VALID);
        self.add(Kind::Gauge, name, help, labels, gauges)
    }

    pub(crate) fn histogram(
        &mut self,
        name: &'static str,
        help: &'static str,
        buckets: &[f64],
    ) -> Histogram {
        let options = HistogramOpts::new(name, help).buckets(buckets.to_vec());
        let histogram = Histogram::with_opts(options).expect(VALID);
        self.add(Kind::Histogram, name, help, &[], histogram)
    }

    pub(crate) fn histograms(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: &'static [&'static str],
        buckets: &[f64],
    ) -> HistogramVec {
        let options = HistogramOpts::new(name, help).buckets(buckets.to_vec());
        let histograms = HistogramVec::new(options, labels).expect(VALID);
        self.add(Kind::Histogram, name, help, labels, histograms)
    }

    fn add<C: Collector + Clone + 'static>(
        &mut self,
        kind: Kind,
        name: &'static str,
        help: &'static str,
        labels: &'static [&'static str],
        collector: C,
    ) -> C {
        self.registry
            .register(Box::new(collector.clone()))
            .expect(VALID);
        self.entries.push(Entry {
            section: self.section,
            name,
            kind,
            help,
            labels,
        });
        collector
    }

    /// All that was made, in order.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The page that Prometheus reads, in its text format 0.0.4.
    pub fn render(&self) -> String {
        TextEncoder::new()
            .encode_to_string(&self.registry.gather())
            .expect("numbers and names are written to memory")
    }
}
