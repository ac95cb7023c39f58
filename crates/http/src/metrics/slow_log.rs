//! The totals of the slow log.

use highwater_net::metrics::Catalog;
use highwater_storage::{SlowKind, SlowLog};
use prometheus::CounterVec;

#[derive(Debug)]
pub(super) struct SlowTime(CounterVec);

impl SlowTime {
    pub(super) fn new(catalog: &mut Catalog) -> Self {
        catalog.section("Slow operations");
        Self(catalog.real_counters(
            "highwater_slow_operation_seconds_total",
            "Time spent in operations that took 5 ms or longer. `highwater cluster slowlog` lists \
             these operations",
            &["kind"],
        ))
    }

    pub(super) fn read(&self, log: &SlowLog) {
        for kind in SlowKind::ALL {
            let counter = self.0.with_label_values(&[kind.name()]);
            counter.inc_by((log.total(kind).as_secs_f64() - counter.get()).max(0.0));
        }
    }
}
