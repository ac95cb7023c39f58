//! Which points have a topic of some name, and how much of it.

use highwater_backup::{Error, Objects, Root};
use highwater_net::access::Caller;
use highwater_proto::description::{Point, TopicInPoint};
use highwater_proto::{ApiError, TopicId, boxed};
use uuid::Uuid;

use super::{Backups, describe_point, of_bucket};

/// What a point has of a topic.
#[derive(Clone, Copy, Debug)]
pub(super) struct FoundTopic {
    pub(super) id: TopicId,
    /// The offsets that a restore brings back, summed up over the partitions.
    pub(super) records: u64,
}

impl Backups {
    /// Those of a cluster's [`points`](Self::points) that have a topic of this name.
    ///
    /// # Errors
    /// As [`points`](Self::points).
    #[boxed]
    pub async fn points_with_topic(
        &self,
        caller: &Caller,
        cluster: Option<Uuid>,
        name: String,
    ) -> Result<Vec<Point>, ApiError> {
        let roots = self.roots(caller, cluster, false).await?;
        self.work(move |objects| {
            let mut found = Vec::new();
            for root in roots.into_iter().filter(Root::is_readable) {
                match topic_in(objects, &root, &name) {
                    Ok(Some(topic)) => found.push(Point {
                        topic: Some(TopicInPoint {
                            topic_id: topic.id.to_string(),
                            records: topic.records,
                        }),
                        ..describe_point(&root)
                    }),
                    Ok(None) | Err(Error::Lost { .. }) => {}
                    Err(error) => return Err(of_bucket(error)),
                }
            }
            Ok(found)
        })
        .await
    }
}

pub(super) fn topic_in(
    objects: &dyn Objects,
    root: &Root,
    name: &str,
) -> Result<Option<FoundTopic>, Error> {
    let (image, _) = root.image(objects)?;
    let Some(id) = image.topic_named(name).map(|topic| topic.id) else {
        return Ok(None);
    };
    let mut records = 0_u64;
    root.for_each_entry(objects, |entry| {
        if let Some(found) = entry.records().filter(|_| entry.partition.topic == id) {
            records = records.saturating_add(found.count());
        }
    })?;
    Ok(Some(FoundTopic { id, records }))
}
