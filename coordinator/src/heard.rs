//! What a coordinator's leader learns from commands and puts in no log.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::TopicIdPartition;

use super::leader_notes::RemovedMember;

/// What one command told, in order.
#[derive(Debug, Default)]
pub struct Heard(Vec<News>);

/// One thing that a leader learnt. Times are of its own clock, which only grows.
#[derive(Debug)]
pub(super) enum News {
    /// A command came at this time.
    Time(Duration),
    /// Every member has its whole session from now on.
    ClocksRestart(Duration),
    /// Whether the time of day can be trusted.
    ClockIsTrusted(bool),
    /// A member was heard.
    Heard {
        group: Arc<str>,
        member: Arc<str>,
        at: Duration,
        session: Duration,
        /// How long it may take to let partitions go, where it is to.
        revoke_within: Option<Duration>,
        /// What it says to have paused.
        paused: BTreeSet<TopicIdPartition>,
    },
    /// Those whose time is over were looked for.
    LookedAt(Duration),
    /// The deadline of a classic group has passed.
    TimedOut(Arc<str>),
    /// There is no such member any more.
    Gone { group: Arc<str>, member: Arc<str> },
    /// A member is being removed because its time is over.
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
