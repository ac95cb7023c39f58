//! What all parts of a running mirror share.

use std::cell::{Cell, OnceCell};
use std::time::{Duration, Instant, SystemTime};

use crate::link::{finished, other_cluster, read_link};
use crate::retry::Retry;
use crate::topic::Route;
use crate::{Cluster, Error, Event, Options, Result};

/// Longer than the pause between two fetches of an idle partition, and shorter than a restore.
const SILENCE: Duration = Duration::from_secs(2);

pub(crate) struct Context<'a> {
    pub(crate) source: &'a dyn Cluster,
    pub(crate) target: &'a dyn Cluster,
    pub(crate) options: Options,
    /// The id of the first cluster that this run has found at the source's address.
    pub(crate) source_cluster: OnceCell<String>,
    /// When the source last answered a fetch, and when it last did so after a silence.
    pub(crate) answered_at: Cell<Instant>,
    pub(crate) returned_at: Cell<Instant>,
    pub(crate) retry: Retry<'a>,
    pub(crate) report: &'a dyn Fn(Event),
}

pub(crate) fn now_ms() -> i64 {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}

impl Context<'_> {
    pub(crate) fn target_name(&self, source: &str) -> String {
        format!("{}{source}", self.options.prefix)
    }

    /// Fails if another cluster has taken the source's address during this run.
    pub(crate) fn check_source(&self, cluster: &str) -> Result<()> {
        let expected = self.source_cluster.get_or_init(|| cluster.to_owned());
        if expected != cluster {
            return Err(other_cluster(expected, cluster));
        }
        Ok(())
    }

    /// Fails unless the target still follows by the link of this `route`.
    pub(crate) async fn check_follows(&self, route: &Route) -> Result<()> {
        let name = &route.target.name;
        match read_link(self.target, name).await? {
            Some(link) if link.is_promoted() || link.epoch != route.link.epoch => Err(finished()),
            Some(link) if link.has_topics_of(&route.link) => Ok(()),
            _ => Err(Error::permanent(format!(
                "topic \"{name}\" or its checkpoints were deleted in the target"
            ))),
        }
    }

    /// Records that the source has answered a fetch. Not every outage shows as an error: clients
    /// repeat requests, and this process may have been paused.
    pub(crate) fn source_has_answered(&self) {
        let now = Instant::now();
        if now - self.answered_at.replace(now) > SILENCE.min(self.options.interval) {
            self.returned_at.set(now);
        }
    }

    pub(crate) fn note(&self, note: String) {
        (self.report)(Event::Note(note));
    }

    pub(crate) fn fail(&self, subject: String, error: Error) {
        (self.report)(Event::Failed { subject, error });
    }
}
