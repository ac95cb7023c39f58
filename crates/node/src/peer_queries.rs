//! Sends the queries of a starting broker to its peers.

use highwater_cluster::peer::{Peers, Stranger};
use highwater_cluster::startup::{Description, PeerView, Query};
use highwater_config::ClusterConfig;
use highwater_proto::internal::v1::peer_service_client::PeerServiceClient;
use highwater_proto::internal::v1::{DescribeRequest, DescribeResponse};
use highwater_proto::task::join_all;
use highwater_proto::{ApiError, BrokerId};
use uuid::Uuid;

/// Sends the queries concurrently, and records each response or failure in `view`.
pub(super) async fn send(peers: &Peers, queries: &[Query], view: &mut PeerView) {
    let responses = join_all(queries.iter().map(|query| send_one(peers, query))).await;
    for (query, response) in queries.iter().zip(responses) {
        view.record(query.purpose, query.broker, response);
    }
}

async fn send_one(peers: &Peers, query: &Query) -> Result<Description, String> {
    let timeout = query.purpose.timeout();
    let response = tokio::time::timeout(timeout, describe(peers, query))
        .await
        .map_err(|_| format!("no response within {} s", timeout.as_secs()))?
        .map_err(|error| error.message)?;
    let description = decode(response).ok_or("it is not a broker of a supported version")?;
    if query.address.is_none() {
        peers.note_answer(query.broker, description.cluster_id);
    }
    Ok(description)
}

async fn describe(peers: &Peers, query: &Query) -> Result<DescribeResponse, ApiError> {
    let channel = match &query.address {
        Some(address) => peers.channel_at(query.broker, address)?,
        None => peers.channel(query.broker)?,
    };
    let me = peers.me();
    let request = DescribeRequest {
        asking_broker_id: me.broker.0,
        asking_incarnation_id: me.incarnation_id.as_bytes().to_vec().into(),
    };
    match PeerServiceClient::new(channel).describe(request).await {
        Ok(response) => Ok(response.into_inner()),
        Err(status) => Err(ApiError::from_status(&status)),
    }
}

/// `None` if the response has a malformed UUID.
fn decode(response: DescribeResponse) -> Option<Description> {
    let optional_uuid = |bytes: &[u8]| match bytes {
        [] => Ok(None),
        bytes => Uuid::from_slice(bytes).map(Some),
    };
    let calling_cluster = optional_uuid(&response.heard_cluster_id).ok()?;
    let config = ClusterConfig {
        seeds: response.seeds,
        ..ClusterConfig::default()
    };
    Some(Description {
        broker: BrokerId(response.broker_id),
        directory_id: Uuid::from_slice(&response.incarnation_id).ok()?,
        run_id: response.run_id,
        cluster_id: optional_uuid(&response.cluster_id).ok()?,
        seeds: config.seeds(),
        is_empty: response.is_empty,
        caller: calling_cluster.map(|cluster_id| Stranger {
            broker: BrokerId(response.heard_broker_id),
            cluster_id,
            is_calling: response.is_hearing,
        }),
        known_start: response.known_start_number,
    })
}
