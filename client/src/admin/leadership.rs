//! Whose view of a partition wins when brokers disagree.

use highwater_proto::description::{PartitionDescription, TopicDescription};
use highwater_proto::{ApiError, Reason};

use super::PartitionPlacement;

/// What one broker says of a partition.
pub(super) trait PartitionView: Clone {
    fn leader(&self) -> Option<u32>;

    fn epoch(&self) -> u64;

    /// The high watermark of that broker's replica; 0 if it is not told.
    fn end(&self) -> u64;

    /// Takes back the leader, for this reason.
    fn clear_leader(&mut self, why: ApiError);
}

/// The view that counts, of those that come with the id of their broker if that is known.
///
/// The newest epoch decides who leads. That broker has the last word on itself, because it does not
/// announce that it steps down. If it has not answered, it leads as long as it `is_up`: brokers
/// name the holder of a sole replica even while it is down.
pub(super) fn prevailing_view<'a, View: PartitionView + 'a>(
    mut views: impl Iterator<Item = (Option<u32>, &'a View)> + Clone,
    is_up: impl Fn(u32) -> bool,
) -> Option<View> {
    let (_, newest) = views.clone().max_by_key(|(broker, view)| {
        let (names_any, names_itself) = (view.leader().is_some(), view.leader() == *broker);
        (
            view.epoch(),
            names_any,
            names_any && names_itself,
            view.end(),
        )
    })?;
    let Some(leader) = newest.leader() else {
        return Some(newest.clone());
    };
    Some(match views.find(|(broker, _)| *broker == Some(leader)) {
        Some((_, own)) if own.leader().is_none_or(|named| named == leader) => own.clone(),
        None if !is_up(leader) => {
            let why = format!("broker {leader}, which led it, is down");
            let mut view = newest.clone();
            view.clear_leader(ApiError::new(Reason::LeaderNotAvailable, why));
            view
        }
        // It did not answer, or did so before its election.
        _ => newest.clone(),
    })
}

/// Joins the responses of [`Admin::topic_on`](crate::Admin::topic_on), each with the id of its
/// broker, by the rule of [`Admin::topic`](crate::Admin::topic). `is_up` tells whether the cluster
/// hears from a broker that did not respond. `None` without a response.
#[must_use]
#[cfg(feature = "tools")]
pub fn merge_topic_views(
    answers: &[(u32, &TopicDescription)],
    is_up: impl Fn(u32) -> bool,
) -> Option<TopicDescription> {
    let topics = answers.iter().map(|(_, topic)| *topic);
    let mut merged = topics.max_by_key(|topic| topic.partitions.len())?.clone();
    let id = merged.id;
    for (number, partition) in merged.partitions.iter_mut().enumerate() {
        let views = answers.iter().filter(|(_, topic)| topic.id == id);
        let views = views
            .filter_map(|(broker, topic)| Some((Some(*broker), topic.partitions.get(number)?)));
        *partition = prevailing_view(views, &is_up)?;
    }
    Some(merged)
}

impl PartitionView for PartitionDescription {
    fn leader(&self) -> Option<u32> {
        self.leader
    }

    fn epoch(&self) -> u64 {
        self.leader_epoch
    }

    fn end(&self) -> u64 {
        self.end.0
    }

    fn clear_leader(&mut self, why: ApiError) {
        (self.leader, self.error) = (None, Some(why));
        self.in_sync_replicas.clear();
    }
}

impl PartitionView for PartitionPlacement {
    fn leader(&self) -> Option<u32> {
        self.leader
    }

    fn epoch(&self) -> u64 {
        self.leader_epoch
    }

    fn end(&self) -> u64 {
        0
    }

    fn clear_leader(&mut self, _: ApiError) {
        self.leader = None;
    }
}

#[cfg(test)]
mod tests {
    use highwater_proto::Offset;

    use super::*;

    /// A broker, the leader that it names, the epoch, and the end of its replica.
    type Said = (u32, Option<u32>, u64, u64);

    /// Broker 3 is down.
    fn prevailing(said: &[Said]) -> Option<PartitionDescription> {
        let view = |&(broker, leader, leader_epoch, end): &Said| {
            let view = PartitionDescription {
                leader,
                leader_epoch,
                end: Offset(end),
                ..Default::default()
            };
            (Some(broker), view)
        };
        let views: Vec<_> = said.iter().map(view).collect();
        let views = views.iter().map(|(broker, view)| (*broker, view));
        prevailing_view(views, |broker| broker != 3)
    }

    #[test]
    fn differing_views_give_one_leader_in_any_order() {
        for (one, other, leader, end) in [
            // A leader that is cut off has not heard of its successor.
            ((1, Some(1), 4, 10), (2, Some(2), 5, 20), Some(2), 20),
            ((1, Some(1), 4, 10), (2, Some(4), 5, 20), Some(4), 20),
            // The leader describes the partition, whoever names it.
            ((1, Some(1), 4, 10), (2, Some(1), 5, 90), Some(1), 10),
            ((1, Some(1), 5, 10), (2, None, 5, 90), Some(1), 10),
            // It stepped down, and the other has not heard of it.
            ((1, None, 5, 10), (2, Some(1), 5, 9), None, 10),
            // It answered before its election.
            ((1, Some(4), 4, 10), (2, Some(1), 5, 11), Some(1), 11),
            // Without a leader, the replica that knows most describes it.
            ((1, None, 7, 3), (2, None, 7, 5), None, 5),
            // The leader does not answer: it is up, or it is down with the only replica.
            ((1, Some(4), 5, 0), (2, Some(4), 5, 8), Some(4), 8),
            ((1, Some(3), 5, 0), (2, Some(3), 5, 0), None, 0),
        ] {
            for said in [[one, other], [other, one]] {
                let view = prevailing(&said).unwrap();
                assert_eq!((view.leader, view.end.0), (leader, end), "{said:?}");
            }
        }
        assert_eq!(prevailing(&[]), None);
    }

    #[test]
    fn a_partition_whose_leader_is_down_says_so() {
        let error = prevailing(&[(1, Some(3), 5, 0)]).unwrap().error.unwrap();
        assert_eq!(error.reason, Reason::LeaderNotAvailable);
        assert_eq!(error.message, "broker 3, which led it, is down");
    }
}
