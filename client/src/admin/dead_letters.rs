//! The dead letters that a queue keeps if its group has no dead-letter topic.

use std::ops::{Bound, RangeBounds};

use highwater_proto::description::DeadLetter;
use highwater_proto::{boxed, v1};

use super::{Admin, decode};
use crate::Error;
use crate::groups::named;
use crate::rpc::Route;

impl Admin {
    /// The last `most` dead letters that a share group keeps in a partition, in the order of their
    /// offsets.
    ///
    /// # Errors
    /// `QUEUE_NOT_OPEN` if the group has no queue there. The user needs `read` on the group and on
    /// the topic.
    #[boxed]
    pub async fn dead_letters(
        &self,
        group: &str,
        topic: &str,
        partition: u32,
        most: usize,
    ) -> Result<Vec<DeadLetter>, Error> {
        let route = Route::Leader(topic, partition);
        let mut letters: Vec<DeadLetter> = Vec::new();
        while letters.len() < most {
            let request = v1::ListDeadLettersRequest {
                group_id: group.to_owned(),
                partition: Some(named(topic, partition)),
                before_offset: letters.last().map(|letter| letter.offset),
                max_letters: u32::try_from(most - letters.len()).unwrap_or(u32::MAX),
            };
            let page = self.call(route, &request).await?;
            if page.letters.is_empty() {
                break;
            }
            letters.append(&mut decode(page.letters)?);
        }
        letters.reverse();
        Ok(letters)
    }

    /// Has the dead letters at these offsets (`..` for all) delivered to their group again, with a
    /// new delivery count. Other groups are not affected. Returns how many there were.
    ///
    /// # Errors
    /// As [`Admin::dead_letters`]. Some may have been replayed by then.
    pub async fn replay_dead_letters(
        &self,
        group: &str,
        topic: &str,
        partition: u32,
        offsets: impl RangeBounds<u64>,
    ) -> Result<u64, Error> {
        let mut request = resolution(group, named(topic, partition), &offsets);
        request.set_action(v1::DeadLetterAction::Replay);
        self.resolve_dead_letters(topic, partition, request).await
    }

    /// Forgets the dead letters at these offsets (`..` for all), so that retention can delete their
    /// records. Returns how many there were.
    ///
    /// # Errors
    /// As [`Admin::dead_letters`]. Some may have been discarded by then.
    pub async fn discard_dead_letters(
        &self,
        group: &str,
        topic: &str,
        partition: u32,
        offsets: impl RangeBounds<u64>,
    ) -> Result<u64, Error> {
        let mut request = resolution(group, named(topic, partition), &offsets);
        request.set_action(v1::DeadLetterAction::Discard);
        self.resolve_dead_letters(topic, partition, request).await
    }

    async fn resolve_dead_letters(
        &self,
        topic: &str,
        partition: u32,
        mut request: v1::ResolveDeadLettersRequest,
    ) -> Result<u64, Error> {
        let route = Route::Leader(topic, partition);
        let mut count = 0;
        loop {
            let answer = self.call(route, &request).await?;
            count += answer.count;
            match answer.next_offset {
                Some(next) => request.start_offset = next,
                None => return Ok(count),
            }
        }
    }
}

/// A request without its action.
fn resolution(
    group: &str,
    partition: v1::TopicPartition,
    offsets: &impl RangeBounds<u64>,
) -> v1::ResolveDeadLettersRequest {
    v1::ResolveDeadLettersRequest {
        group_id: group.to_owned(),
        partition: Some(partition),
        start_offset: match offsets.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => 0,
        },
        end_offset: match offsets.end_bound() {
            Bound::Included(last) => last.checked_add(1),
            Bound::Excluded(end) => Some(*end),
            Bound::Unbounded => None,
        },
        ..Default::default()
    }
}
