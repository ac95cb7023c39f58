//! Updates to the leader's soft state, which is not replicated.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::TopicIdPartition;

use super::leader_notes::RemovedMember;

/// The updates from one command, in order.
#[derive(Debug, Default)]
pub struct Heard(Vec<News>);

/// One update. Times are on the leader's monotonic clock.
#[derive(Debug)]
pub(super) enum News {
    /// A command came at this time.
    Time(Duration),
    /// All sessions restart at this time.
    ClocksRestart(Duration),
    /// Whether the time of day can be trusted.
    ClockIsTrusted(bool),
    /// A member renewed its session.
    Heard {
        group: Arc<str>,
        member: Arc<str>,
        at: Duration,
        session: Duration,
        /// The time allowed for revoking partitions, if it must revoke any.
        revoke_within: Option<Duration>,
        /// The partitions it reports as paused.
        paused: BTreeSet<TopicIdPartition>,
    },
    /// Timeouts were checked at this time.
    LookedAt(Duration),
    /// The deadline of a classic group has passed.
    TimedOut(Arc<str>),
    /// There is no such member any more.
    Gone { group: Arc<str>, member: Arc<str> },
    /// A member is being removed after a timeout.
    Removed {
        group: Arc<str>,
        member: RemovedMember,
    },
}

impl Heard {
    pub(super) fn note(&mut self, news: News) {
        self.0.push(news);
    }

    pub(super) fn into_news(self) -> impl Iterator<Item = News> {
        self.0.into_iter()
    }
}
