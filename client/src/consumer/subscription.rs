//! Runs one subscription: sends the core's requests to the broker and passes the responses back.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use highwater_proto::{ApiError, Offset, Reason, TopicId, v1};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use v1::fetch_service_client::FetchServiceClient;
use v1::subscribe_request::Request as Asked;

use super::Shared;
use super::broker_subscription::SubscriptionId;
use super::plan::{Ask, Fetched, Open, Pushed, PushedPartition, Read};
use crate::Isolation;
use crate::cluster::{Cluster, MAX_RESPONSE_BYTES};

/// See the module.
pub(super) struct Subscription {
    pub(super) shared: Arc<Shared>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) open: Open,
    /// Signals that there may be a message for the broker.
    pub(super) news: Arc<Notify>,
}

impl Subscription {
    pub(super) async fn run(self) {
        let error = match self.receive().await {
            Ok(()) => ApiError::new(
                Reason::NetworkException,
                "the broker ended the subscription",
            ),
            Err(error) => error,
        };
        tracing::debug!(address = self.open.address, %error, "subscription ended");
        let subscription = self.open.subscription;
        self.shared
            .core()
            .ended(Instant::now(), subscription, &error);
        self.shared.arrived.wake();
        self.shared.wake.notify_one();
    }

    async fn receive(&self) -> Result<(), ApiError> {
        let slot = self.cluster.stream_slot(&self.open.address);
        let channel = self
            .cluster
            .channel_for(&self.open.address, &slot)
            .map_err(|error| ApiError::new(Reason::BrokerNotAvailable, error.to_string()))?;
        let mut client =
            FetchServiceClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
        // The transport keeps a call open until both directions have ended. It owns the request
        // stream, which would wait forever after the responses are dropped.
        let over = CancellationToken::new();
        let _over = over.clone().drop_guard();
        let asks = asks(
            Arc::clone(&self.shared),
            self.open.subscription,
            self.news.clone(),
        )
        .take_until(over.cancelled_owned());
        let mut messages = client.subscribe(asks).await?.into_inner();
        while let Some(message) = messages.message().await? {
            self.take_hints(&message);
            let pushed = pushed(message, &self.shared);
            let had_errors = pushed.partitions.iter().any(|p| p.result.is_err());
            let has_room = {
                let mut core = self.shared.core();
                core.pushed(Instant::now(), self.open.subscription, pushed);
                // Dropped batches used credit that consuming will never free.
                core.has_room()
            };
            self.shared.arrived.wake();
            if had_errors || has_room {
                self.shared.wake.notify_one();
            }
        }
        Ok(())
    }
}

impl Subscription {
    /// Applies leader hints for partitions that the broker no longer leads.
    fn take_hints(&self, message: &v1::SubscribeResponse) {
        for fetched in &message.partitions {
            if let (Some(named), Some(error)) = (&fetched.partition, &fetched.error) {
                let error = ApiError::from(error.clone());
                self.cluster.hint(&named.topic, named.partition, &error);
            }
        }
    }
}

/// The request stream. Each message is built when the transport polls for it, so none is queued or
/// outdated.
fn asks(
    shared: Arc<Shared>,
    subscription: SubscriptionId,
    news: Arc<Notify>,
) -> impl Stream<Item = v1::SubscribeRequest> + Send + 'static {
    futures::stream::unfold((shared, news), move |(shared, news)| async move {
        loop {
            let ask = shared.core().ask(subscription);
            match ask {
                Some(ask) => return Some((request(ask, &shared), (shared, news))),
                None => news.notified().await,
            }
        }
    })
}

fn request(ask: Ask, shared: &Shared) -> v1::SubscribeRequest {
    let request = match ask {
        Ask::Assign {
            id,
            allow_follower,
            reads,
        } => Asked::Assign(v1::SubscribeAssign {
            assignment_id: id,
            partitions: reads.iter().map(fetch_partition).collect(),
            format: v1::RecordFormat::Batches.into(),
            allow_follower,
            isolation: v1::Isolation::from(shared.isolation).into(),
            accepts_gaps: true,
            report_end: shared.reports_end,
        }),
        Ask::Credit { bytes } => Asked::Credit(v1::SubscribeCredit { bytes }),
    };
    v1::SubscribeRequest {
        request: Some(request),
    }
}

fn fetch_partition(read: &Read) -> v1::FetchPartition {
    v1::FetchPartition {
        partition: Some(v1::TopicPartition {
            topic: read.topic.to_string(),
            topic_id: Bytes::copy_from_slice(read.topic_id.as_bytes()),
            partition: read.partition,
        }),
        offset: read.offset.0,
        max_bytes: read.max_bytes,
        leader_epoch: Some(read.leader_epoch),
    }
}

fn pushed(message: v1::SubscribeResponse, shared: &Shared) -> Pushed {
    Pushed {
        assignment_id: message.assignment_id,
        credit_used_bytes: message.credit_used_bytes,
        partitions: message
            .partitions
            .into_iter()
            .filter_map(|fetched| pushed_partition(fetched, shared))
            .collect(),
    }
}

/// `None` if the message does not identify the partition.
fn pushed_partition(fetched: v1::FetchedPartition, shared: &Shared) -> Option<PushedPartition> {
    let named = fetched.partition.as_ref()?;
    Some(PushedPartition {
        topic_id: TopicId::from_slice(&named.topic_id)?,
        partition: named.partition,
        result: result(fetched, shared),
    })
}

fn result(fetched: v1::FetchedPartition, shared: &Shared) -> Result<Fetched, ApiError> {
    if let Some(error) = fetched.error {
        return Err(error.into());
    }
    let batches = match fetched.data {
        Some(v1::fetched_partition::Data::RecordBatches(batches)) => batches.batches,
        None => Vec::new(),
        Some(v1::fetched_partition::Data::Records(_)) => {
            let problem = "the broker sent plain records where batches were asked for";
            return Err(ApiError::new(Reason::UnknownServerError, problem));
        }
    };
    let stable = fetched
        .last_stable_offset
        .filter(|_| shared.isolation == Isolation::Committed);
    let is_at_end = fetched.next_offset >= stable.unwrap_or(fetched.high_watermark);
    Ok(Fetched {
        at_end: (shared.reports_end && is_at_end).then_some(Offset(fetched.high_watermark)),
        batches,
        next_offset: Offset(fetched.next_offset),
    })
}
