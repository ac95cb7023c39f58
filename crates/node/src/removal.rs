//! Whether this broker was removed from the cluster.
//!
//! A broker that was removed, or replaced by another data directory, belongs to no group. It
//! receives no messages and would wait forever. Its own image shows the removal if it was up to
//! date at the time. A broker that was down or partitioned asks its peers in turn. A removal is
//! committed and irreversible, so confirmation from any one broker of the cluster is enough.

use std::time::Duration;

use highwater_cluster::peer::{Peers, describe};
use highwater_controller::ClusterView;
use highwater_proto::{ApiError, BrokerId};
use tracing::debug;

/// Time between two questions, each to another broker.
const INTERVAL: Duration = Duration::from_secs(2);
/// How long one may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits until it is known that this broker was removed.
pub(super) async fn removed(peers: &Peers, cluster: &ClusterView) {
    let mut images = cluster.watch();
    let own = peers.me().incarnation_id;
    let shown = async {
        if images
            .wait_for(|image| image.is_retired(own))
            .await
            .is_err()
        {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        () = shown => {}
        () = told(peers) => {}
    }
}

/// Waits until another broker reports the removal.
async fn told(peers: &Peers) {
    let mut last = None;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let others: Vec<_> = peers.routes().others().into_keys().collect();
        let next = others.iter().find(|id| Some(**id) > last);
        last = next.or(others.first()).copied();
        let Some(broker) = last else {
            continue;
        };
        match ask(peers, broker).await {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => {
                debug!(%broker, %error, "a broker does not say whether this one was removed")
            }
        }
    }
}

/// Whether a broker of the same cluster knows that this one was removed.
async fn ask(peers: &Peers, broker: BrokerId) -> Result<bool, ApiError> {
    let described = describe(peers, broker, ANSWER_TIMEOUT).await?;
    Ok(described.is_some_and(|described| described.is_asking_retired))
}
