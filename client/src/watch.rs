//! The metadata watch: one request, on which a broker streams each change.
//!
//! The watch only saves time: without it, the client notices a moved leader or a deleted topic when
//! a request fails. So an unavailable watch is not an error.
//!
//! The producers and consumers of a client share the request for the same topics.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use highwater_proto::task::spawn;
use highwater_proto::{ApiError, Reason, SortIndirect as _, v1};
use tokio::runtime::{self, Handle};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;
use v1::cluster_service_client::ClusterServiceClient;

use crate::cluster::{Cluster, MAX_RESPONSE_BYTES};

/// Metadata older than this is asked for again, so that new partitions are found even if the broker
/// of the watch is cut off.
pub(crate) const METADATA_MAX_AGE: Duration = Duration::from_secs(60);

/// A watch on some topics. Dropping it ends it.
pub(crate) struct Watch {
    _task: AbortOnDropHandle<()>,
}

impl Watch {
    /// Watches `topics` and calls `on_news` when their metadata changes. Must be called inside a
    /// Tokio runtime. `None` when there is no topic to watch.
    pub(crate) fn start(
        cluster: Arc<Cluster>,
        topics: Vec<String>,
        on_news: impl Fn() + Send + Sync + 'static,
    ) -> Option<Self> {
        if topics.is_empty() {
            return None;
        }
        let request = cluster.watches.request(&cluster, topics);
        let task = spawn(async move {
            let mut news = request.news.clone();
            while news.changed().await.is_ok() {
                on_news();
            }
            drop(request);
        });
        Some(Self {
            _task: AbortOnDropHandle::new(task),
        })
    }
}

/// The requests of a client.
#[derive(Default)]
pub(crate) struct Watches(Mutex<HashMap<Key, Weak<Request>>>);

/// The topics of a request, and the runtime that it ends with.
type Key = (Vec<String>, runtime::Id);

/// It ends with the last watch that shares it.
struct Request {
    /// Has seen nothing, so each clone learns of the first answer too.
    news: watch::Receiver<()>,
    task: AbortOnDropHandle<()>,
}

impl Watches {
    fn request(&self, cluster: &Arc<Cluster>, mut topics: Vec<String>) -> Arc<Request> {
        topics.sort_indirect();
        let key = (topics.clone(), Handle::current().id());
        let mut requests = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = requests.get(&key).and_then(Weak::upgrade);
        known
            .filter(|it| !it.task.is_finished())
            .unwrap_or_else(|| {
                let (tell, news) = watch::channel(());
                let following = follow(Arc::clone(cluster), topics, move || tell.send_replace(()));
                let task = AbortOnDropHandle::new(spawn(following));
                let request = Arc::new(Request { news, task });
                // Ended requests are swept only when the map would grow.
                if requests.len() == requests.capacity() {
                    requests.retain(|_, request| request.strong_count() > 0);
                }
                requests.insert(key, Arc::downgrade(&request));
                request
            })
    }
}

/// Keeps a watch open, trying the brokers in turn, until an error is not retriable.
async fn follow(cluster: Arc<Cluster>, topics: Vec<String>, on_news: impl Fn()) {
    let mut failures = 0;
    for turn in 0_usize.. {
        let addresses = cluster.addresses();
        let Some(address) = addresses.get(turn % addresses.len().max(1)) else {
            return;
        };
        let error = match listen(&cluster, address, &topics, &on_news, &mut failures).await {
            Ok(()) => ApiError::new(Reason::NetworkException, "the broker ended the watch"),
            Err(error) => error,
        };
        tracing::debug!(address, %error, "metadata watch ended");
        if !error.is_retriable() {
            return;
        }
        failures += 1;
        let backoff = cluster.settings.backoff;
        tokio::time::sleep(backoff.wait_after(&error, failures, crate::random::number())).await;
    }
}

async fn listen(
    cluster: &Cluster,
    address: &str,
    topics: &[String],
    on_news: &impl Fn(),
    failures: &mut u32,
) -> Result<(), ApiError> {
    let slot = cluster.stream_slot(address);
    let channel = cluster
        .channel_for(address, &slot)
        .map_err(|error| ApiError::new(Reason::BrokerNotAvailable, error.to_string()))?;
    let mut client =
        ClusterServiceClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
    let request = v1::WatchMetadataRequest {
        topics: topics.to_vec(),
    };
    let mut messages = client.watch_metadata(request).await?.into_inner();
    while let Some(message) = messages.message().await? {
        *failures = 0;
        cluster.heard(address, topics, message.metadata.unwrap_or_default())?;
        on_news();
    }
    Ok(())
}
