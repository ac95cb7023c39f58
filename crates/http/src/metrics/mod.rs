//! The pages for Prometheus.
//!
//! There are too many partitions for a series each, and there may be too many topics. So the main
//! page ([`MainPage`]) shows totals, the second ([`topics::render`]) per-topic metrics, and the
//! third ([`groups::render`]) the lag of consumer groups and the [`queues`] of share groups. Scrape
//! those two less often, or never.
//!
//! [docs/reference/metrics.md](../../../../docs/reference/metrics.md) is made from here.

pub(super) mod groups;
mod levels;
mod process;
pub(super) mod queues;
#[cfg(test)]
mod reference;
mod slow_log;
pub(super) mod topics;

use std::sync::Mutex;

use highwater_net::metrics::Catalog;
use highwater_storage::mutex::lock;
use levels::Levels;
pub use levels::Sources;
use process::Process;
use slow_log::SlowTime;

/// The main page: counters that are recorded as events happen, and gauges (sizes, levels, health)
/// that are read at scrape time.
#[derive(Debug)]
pub(super) struct MainPage {
    catalog: Catalog,
    /// One scrape at a time: counters that mirror others are moved by the difference.
    on_scrape: Mutex<OnScrape>,
}

#[derive(Debug)]
struct OnScrape {
    levels: Levels,
    process: Process,
    slow_time: SlowTime,
}

impl MainPage {
    /// `catalog` holds what is counted.
    pub(super) fn new(mut catalog: Catalog) -> Self {
        let levels = Levels::new(&mut catalog);
        let slow_time = SlowTime::new(&mut catalog);
        let process = Process::new(&mut catalog);
        Self {
            catalog,
            on_scrape: Mutex::new(OnScrape {
                levels,
                process,
                slow_time,
            }),
        }
    }

    /// The page for Prometheus. `sources` are absent while the broker starts. Reads files; blocks
    /// briefly.
    pub(super) fn render(&self, sources: Option<&Sources>) -> String {
        let on_scrape = lock(&self.on_scrape);
        on_scrape.process.read();
        on_scrape
            .levels
            .set_ready(sources.is_some_and(Sources::is_ready));
        if let Some(sources) = sources {
            on_scrape.levels.read(sources);
            on_scrape.slow_time.read(sources.health.store().slow_log());
        }
        self.catalog.render()
    }
}
