//! Runs one produce stream and reports its responses to the core.

use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Instant;

use highwater_proto::{ApiError, Reason, v1};
use tokio::sync::mpsc;
use v1::produce_service_client::ProduceServiceClient;

use crate::Error;
use crate::cluster::{Cluster, MAX_RESPONSE_BYTES};
use crate::producer::Shared;
use crate::producer::core::Core;
use crate::producer::outcome::Stored;
use crate::producer::pipeline::ConnectionId;
use crate::producer::plan::Resolutions;

/// One produce stream, from connecting to its end.
pub(super) struct Conversation {
    pub(super) shared: Arc<Shared>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) connection: ConnectionId,
    pub(super) address: String,
    /// The connection was established, so that batches may have reached the broker.
    pub(super) carried: bool,
}

impl Conversation {
    pub(super) async fn run(mut self, queue: mpsc::Receiver<v1::ProduceStreamRequest>) {
        let error = match self.converse(queue).await {
            Ok(()) => ApiError::new(Reason::NetworkException, "the broker ended the stream"),
            Err(error) => error,
        };
        tracing::debug!(address = self.address, %error, "produce stream ended");
        let (now, connection, carried) = (Instant::now(), self.connection, self.carried);
        self.shared.settle(|core| {
            if is_fatal(&error) {
                return core.close(Error::Api(error));
            }
            core.disconnected(now, connection, &error, carried)
        });
        self.shared.wake.notify_one();
    }

    async fn converse(
        &mut self,
        mut queue: mpsc::Receiver<v1::ProduceStreamRequest>,
    ) -> Result<(), ApiError> {
        let channel = match self.cluster.connect(&self.address).await {
            Ok(channel) => channel,
            Err(error) => return Err(ApiError::new(Reason::NetworkException, error.to_string())),
        };
        self.carried = true;
        let shared = Arc::clone(&self.shared);
        let requests = futures::stream::poll_fn(move |context| {
            let request = ready!(queue.poll_recv(context));
            // A needless wake-up would wake another thread too, ahead of this request.
            let was_full = queue.capacity() <= 1;
            if was_full {
                shared.wake.notify_one();
            }
            Poll::Ready(request)
        });
        let mut client =
            ProduceServiceClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let mut responses = client.produce_stream(requests).await?.into_inner();
        while let Some(response) = responses.message().await? {
            self.apply(response);
        }
        Ok(())
    }

    fn apply(&self, response: v1::ProduceStreamResponse) {
        let now = Instant::now();
        let mut has_more = false;
        self.shared.settle(|core| {
            let mut resolutions = Resolutions::default();
            for outcome in response.outcomes {
                let correlation = outcome.correlation_id;
                let outcome = outcome.outcome.and_then(|outcome| outcome.outcome);
                resolutions.extend(match outcome {
                    Some(v1::produce_outcome::Outcome::Ack(ack)) => {
                        core.acknowledged(correlation, stored(&ack))
                    }
                    Some(v1::produce_outcome::Outcome::Error(error)) => {
                        self.refused(core, now, correlation, error.into())
                    }
                    None => {
                        let error = "the broker sent an empty outcome";
                        let error = ApiError::new(Reason::UnknownServerError, error);
                        core.refused(now, self.connection, correlation, error)
                    }
                });
            }
            has_more = core.buffered_bytes() > 0;
            resolutions
        });
        if has_more {
            self.shared.wake.notify_one();
        }
    }

    /// If the refusal names the new leader, the batch is sent there without backoff.
    fn refused(
        &self,
        core: &mut Core,
        now: Instant,
        correlation: u64,
        error: ApiError,
    ) -> Resolutions {
        let place = core.place_of(correlation);
        let leader = place
            .as_ref()
            .and_then(|(topic, partition)| self.cluster.hint(topic, *partition, &error));
        let resolutions = core.refused(now, self.connection, correlation, error);
        if let (Some((topic, partition)), Some(leader)) = (place, leader) {
            core.led(&topic, partition, leader);
        }
        resolutions
    }
}

fn stored(ack: &v1::ProduceAck) -> Stored {
    Stored {
        base_offset: Some(ack.base_offset),
        log_append_time_ms: Some(ack.log_append_time_ms).filter(|time| *time >= 0),
    }
}

/// Whether retrying is useless: the broker rejects this client or lacks a needed feature. A
/// response from a server that is not a broker only counts as a lost connection.
fn is_fatal(error: &ApiError) -> bool {
    let refuses = matches!(
        error.code(),
        tonic::Code::Unauthenticated | tonic::Code::PermissionDenied | tonic::Code::Unimplemented
    );
    refuses && !error.is_foreign()
}
