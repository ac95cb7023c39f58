//! Committing and fetching offsets of a consumer group. Each succeeds or fails separately.

use std::sync::Arc;
use std::time::Instant;

use highwater_proto::{ApiError, Reason, v1};
use v1::groups_service_client::GroupsServiceClient;

use crate::Error;
use crate::cluster::{Cluster, MAX_RESPONSE_BYTES, Repeat};
use crate::coordinator::is_passing;

impl Cluster {
    /// The committed offsets of partitions, in order. Waits for transactions that commit them.
    pub(crate) async fn fetch_offsets(
        &self,
        group: &str,
        partitions: Vec<v1::TopicPartition>,
    ) -> Result<v1::FetchOffsetsResponse, Error> {
        let request = &v1::FetchOffsetsRequest {
            group_id: group.to_owned(),
            partitions,
            ..Default::default()
        };
        let call = |line| async move {
            let mut client =
                GroupsServiceClient::new(line).max_decoding_message_size(MAX_RESPONSE_BYTES);
            let answer = client.fetch_offsets(self.request(request.clone())).await?;
            let answer = answer.into_inner();
            let mut errors = answer
                .offsets
                .iter()
                .filter_map(|offset| offset.error.clone())
                .map(ApiError::from);
            let unstable = errors.find(|error| error.reason == Reason::UnstableOffsetCommit);
            unstable.map_or(Ok(answer), Err)
        };
        self.ask_coordinator(group, Repeat::Safe, self.settings.request_timeout, call)
            .await
    }

    /// Commits all offsets of a request. Retries those of partitions without a leader until the
    /// request timeout has passed.
    pub(crate) async fn commit_offsets(
        &self,
        mut request: v1::CommitOffsetsRequest,
    ) -> Result<(), Error> {
        let time = self.settings.request_timeout;
        let give_up_at = Instant::now() + time;
        let backoff = self.settings.backoff.within(time);
        for failures in 1.. {
            let left = give_up_at.saturating_duration_since(Instant::now());
            let asked = self.ask_coordinator(&request.group_id, Repeat::Safe, left, |line| {
                let request = self.request(request.clone());
                async move {
                    let answer = GroupsServiceClient::new(line).commit_offsets(request).await;
                    Ok(answer.map_err(ApiError::from)?.into_inner())
                }
            });
            let results = asked.await?.results;
            let mut refused = Vec::new();
            let mut first = None;
            for (offset, result) in request.offsets.into_iter().zip(results) {
                let Some(error) = result.error.map(ApiError::from) else {
                    continue;
                };
                if !is_passing(&error) {
                    return Err(of_partition(&offset, error));
                }
                first.get_or_insert_with(|| of_partition(&offset, error.clone()));
                refused.push(offset);
            }
            let Some(error) = first else {
                return Ok(());
            };
            let wait = backoff.wait(failures, crate::random::number());
            if Instant::now() + wait > give_up_at {
                return Err(error);
            }
            tokio::time::sleep(wait).await;
            request.offsets = refused;
        }
        Err(Error::Closed)
    }
}

fn of_partition(offset: &v1::OffsetToCommit, source: ApiError) -> Error {
    let named = offset.partition.as_ref();
    let (topic, partition) = named.map_or(("", 0), |named| (&named.topic[..], named.partition));
    Error::Partition {
        topic: Arc::from(topic),
        partition,
        source,
    }
}
