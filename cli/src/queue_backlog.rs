//! The end of `consume --queue -e` and `queue work -e`. A worker sees only its own records, so it
//! asks the brokers what the whole group has left.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_client::{Admin, Error, QueueDescription, Reason};
use highwater_proto::CollectTree as _;

use highwater_commands::context::CommandContext;
use highwater_commands::explain::explain;
use highwater_commands::failure::Failure;
use highwater_commands::offset_spec::OffsetSpec;
use highwater_commands::positions;

/// The pause between two questions.
pub(crate) const ASK_INTERVAL: Duration = Duration::from_millis(200);

/// A worker that finds its queue finished reads nothing, and would not notice a missing permission.
async fn check_may_read(admin: &Admin, what: &str, topic: &str) -> Result<(), Failure> {
    let checked = admin.check_may_read(topic).await;
    checked.map_err(|error| explain(what, &error))
}

/// The records that a share group has to finish.
pub(crate) struct QueueBacklog {
    admin: Admin,
    group: String,
    /// By topic and partition, the offset from which records need not be waited for.
    ends: BTreeMap<(String, u32), u64>,
    /// Whether the user was told of dead letters that cannot be written.
    has_told: bool,
    /// By topic and partition, the rejected and exhausted records at the first and the last look.
    given_up: BTreeMap<(String, u32), (u64, u64)>,
}

impl QueueBacklog {
    /// The records that a topic holds now.
    pub(crate) async fn present(
        admin: Admin,
        group: &str,
        topic: &str,
        what: &str,
    ) -> Result<Self, Failure> {
        let found = positions::find(&admin, what, topic, &[], OffsetSpec::End).await?;
        check_may_read(&admin, what, topic).await?;
        let ends = (found.iter()).map(|at| ((topic.to_owned(), at.partition), at.held.end));
        Ok(Self {
            admin,
            group: group.to_owned(),
            ends: ends.collect_tree(),
            has_told: false,
            given_up: BTreeMap::new(),
        })
    }

    /// The records of these topics, also those that come later.
    pub(crate) async fn all(
        admin: Admin,
        group: &str,
        topics: &[String],
        what: &str,
    ) -> Result<Self, Failure> {
        let mut ends = BTreeMap::new();
        for topic in topics {
            let what = format!("{what} on topic \"{topic}\"");
            for partition in positions::partitions(&admin, &what, topic, &[], "read").await? {
                ends.insert((topic.clone(), partition), u64::MAX);
            }
            check_may_read(&admin, &what, topic).await?;
        }
        Ok(Self {
            admin,
            group: group.to_owned(),
            ends,
            has_told: false,
            given_up: BTreeMap::new(),
        })
    }

    /// Whether they are finished, or nothing is left but the `held` records of this process. So
    /// retries, delayed records and those of other workers are waited for. Says once if only dead
    /// letters hold the end up.
    pub(crate) async fn is_finished(
        &mut self,
        held: usize,
        context: &CommandContext,
    ) -> Result<bool, Error> {
        let Some(queues) = self.queues().await? else {
            return Ok(false);
        };
        self.count_given_up(&queues);
        if self.are_finished(&queues, held) {
            return Ok(true);
        }
        if !self.has_told
            && let Some(why) = self.blockage(&queues, held)
        {
            context.note(&format!(
                "waiting for dead letters that cannot be written: {why}"
            ));
            self.has_told = true;
        }
        Ok(false)
    }

    /// Waits until they are finished.
    pub(crate) async fn finished(&mut self, context: &CommandContext) -> Result<(), Error> {
        while !self.is_finished(0, context).await? {
            tokio::time::sleep(ASK_INTERVAL).await;
        }
        Ok(())
    }

    /// Takes the first look for [`given_up`](Self::given_up). Call it before the worker starts.
    pub(crate) async fn begin(&mut self) {
        let queues = match self.admin.describe_queues(&self.group).await {
            Ok(queues) => queues,
            Err(error) if error.reason() == Reason::GroupIdNotFound => Vec::new(),
            // The next look becomes the first, or reports the error.
            Err(_) => return,
        };
        self.given_up = self
            .ends
            .keys()
            .map(|at| (at.clone(), (0, 0)))
            .collect_tree();
        for queue in queues.iter().filter(|it| !matches!(it.state, Ok(None))) {
            self.given_up
                .remove(&(queue.topic.clone(), queue.partition));
        }
        self.count_given_up(&queues);
    }

    /// How many records the group has given up between the first look and the last.
    pub(crate) fn given_up(&self) -> u64 {
        let counts = self.given_up.values();
        counts
            .map(|(first, last)| last.saturating_sub(*first))
            .sum()
    }

    fn count_given_up(&mut self, queues: &[QueueDescription]) {
        for queue in queues {
            let at = (queue.topic.clone(), queue.partition);
            if let Ok(Some(state)) = &queue.state
                && self.ends.contains_key(&at)
            {
                let count = state.rejected + state.exhausted;
                self.given_up.entry(at).or_insert((count, count)).1 = count;
            }
        }
    }

    /// The group's queues; `None` if they cannot be described yet.
    async fn queues(&self) -> Result<Option<Vec<QueueDescription>>, Error> {
        match self.admin.describe_queues(&self.group).await {
            Ok(queues) => Ok(Some(queues)),
            // The worker may not have joined yet.
            Err(error) if error.is_retriable() || error.reason() == Reason::GroupIdNotFound => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn are_finished(&self, queues: &[QueueDescription], held: usize) -> bool {
        let (mut described, mut unfinished, mut is_behind) = (0, 0, false);
        for queue in queues {
            if let Some(end) = self.ends.get(&(queue.topic.clone(), queue.partition))
                && let Ok(Some(state)) = &queue.state
            {
                described += 1;
                unfinished += state.lag();
                is_behind |= state.start_offset < *end;
            }
        }
        described == self.ends.len() && (!is_behind || unfinished <= held as u64)
    }

    /// Why dead letters cannot be written, if nothing else is waited for but the `held` records.
    fn blockage<'a>(&self, queues: &'a [QueueDescription], held: usize) -> Option<&'a str> {
        let (mut why, mut others) = (None, 0);
        for queue in queues {
            if let Some(end) = self.ends.get(&(queue.topic.clone(), queue.partition))
                && let Ok(Some(state)) = &queue.state
                && state.start_offset < *end
            {
                // Records that are blocked by their key may wait for a dead letter.
                others += state.lag() - state.dead.saturating_add(state.blocked);
                why = why.or(state.dead_letter_error.as_deref());
            }
        }
        why.filter(|_| others <= held as u64)
    }
}
