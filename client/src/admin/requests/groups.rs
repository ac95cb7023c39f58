//! Descriptions of consumer groups, and their offsets.

use highwater_proto::{ApiError, boxed, v1};

use crate::Admin;
use crate::Error;
use crate::cluster::Repeat;
use crate::rpc::{self, Route};

impl Admin {
    /// What [`Admin::groups`] is made from.
    #[boxed]
    pub(crate) async fn list_groups(&self) -> Result<Vec<v1::ListedGroup>, Error> {
        let listed = self.cluster.ask_all_coordinators(|line| async move {
            let request = self.cluster.request(v1::ListGroupsRequest {});
            let answer = rpc::send(line, request).await?;
            Ok(answer.map(|answer| (answer.groups, answer.elsewhere)))
        });
        let mut groups = listed.await?;
        groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
        groups.dedup_by(|a, b| a.group_id == b.group_id);
        Ok(groups)
    }

    /// What [`Admin::group`] is made from.
    #[boxed]
    pub(crate) async fn describe_group(&self, group: &str) -> Result<v1::DescribedGroup, Error> {
        let request = v1::DescribeGroupsRequest {
            group_ids: vec![group.to_owned()],
        };
        let cluster = &self.cluster;
        let time = cluster.settings.request_timeout;
        cluster
            .ask_coordinator(group, Repeat::Safe, time, |channel| {
                let request = cluster.request(request.clone());
                async move {
                    let answer = rpc::send(channel, request).await?.into_inner();
                    let described = answer.groups.into_iter().next().unwrap_or_default();
                    match described.error {
                        Some(error) => Err(ApiError::from(error)),
                        None => Ok(described),
                    }
                }
            })
            .await
    }

    /// All offsets of a group, by partition.
    pub(crate) async fn group_offsets(
        &self,
        group: &str,
    ) -> Result<Vec<v1::CommittedOffset>, Error> {
        let mut offsets = self.fetch_all_offsets(group).await?.offsets;
        let place = |offset: &v1::CommittedOffset| {
            offset
                .partition
                .as_ref()
                .map(|named| (named.topic.clone(), named.partition))
        };
        offsets.sort_by_key(place);
        Ok(offsets)
    }

    /// All offsets of a group, and the partitions for which transactions have staged newer ones.
    pub(in crate::admin) async fn fetch_all_offsets(
        &self,
        group: &str,
    ) -> Result<v1::FetchOffsetsResponse, Error> {
        let request = v1::FetchOffsetsRequest {
            group_id: group.to_owned(),
            ..Default::default()
        };
        self.call(Route::Coordinator(group, Repeat::Safe), &request)
            .await
    }
}
