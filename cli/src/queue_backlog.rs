//! The end of `consume --queue -e` and `queue work -e`. A worker sees only its own records, so it
//! asks the brokers what the whole group has left.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_client::{Admin, Error, Reason};

use highwater_commands::failure::Failure;
use highwater_commands::offset_spec::OffsetSpec;
use highwater_commands::positions;

/// The pause between two questions.
pub(crate) const ASK_INTERVAL: Duration = Duration::from_millis(200);

/// The records that a share group has to finish.
pub(crate) struct QueueBacklog {
    admin: Admin,
    group: String,
    /// By topic and partition, the offset from which records need not be waited for.
    ends: BTreeMap<(String, u32), u64>,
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
        let ends = (found.iter()).map(|at| ((topic.to_owned(), at.partition), at.held.end));
        Ok(Self {
            admin,
            group: group.to_owned(),
            ends: ends.collect(),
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
            for partition in positions::partitions(&admin, what, topic, &[], "read").await? {
                ends.insert((topic.clone(), partition), u64::MAX);
            }
        }
        Ok(Self {
            admin,
            group: group.to_owned(),
            ends,
        })
    }

    /// Whether they are finished, or nothing is left but the `held` records of this process. So
    /// retries, delayed records and those of other workers are waited for.
    pub(crate) async fn is_finished(&self, held: usize) -> Result<bool, Error> {
        let queues = match self.admin.describe_queues(&self.group).await {
            Ok(queues) => queues,
            // The worker may not have joined yet.
            Err(error) if error.is_retriable() || error.reason() == Reason::GroupIdNotFound => {
                return Ok(false);
            }
            Err(error) => return Err(error),
        };
        let (mut described, mut unfinished, mut is_behind) = (0, 0, false);
        for queue in &queues {
            if let Some(end) = self.ends.get(&(queue.topic.clone(), queue.partition))
                && let Ok(Some(state)) = &queue.state
            {
                described += 1;
                unfinished += state.lag();
                is_behind |= state.start_offset < *end;
            }
        }
        Ok(described == self.ends.len() && (!is_behind || unfinished <= held as u64))
    }

    /// Waits until they are finished.
    pub(crate) async fn finished(&self) -> Result<(), Error> {
        while !self.is_finished(0).await? {
            tokio::time::sleep(ASK_INTERVAL).await;
        }
        Ok(())
    }
}
