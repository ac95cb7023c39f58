//! Joins an existing cluster, and registers the broker at each start.

use std::time::Duration;

use highwater_cluster::peer::{Address, Peers};
use highwater_cluster::{ControllerClient, unexpected};
use highwater_consensus::ReplicaId;
use highwater_controller::wire::{decode_brokers, decode_cluster_id, encode_registration};
use highwater_controller::{Command, Registration, Response};
use highwater_net::health::Readiness;
use highwater_proto::internal::v1 as wire;
use highwater_proto::{ApiError, BrokerId, Reason};
use tracing::{info, warn};
use uuid::Uuid;
use wire::controller_service_client::ControllerServiceClient;

use super::Error;

/// How long a seed may take to have a broker registered.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of one registration attempt. The reason for waiting is reported after each.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(5);
/// Backoff before a retry.
const PAUSE: Duration = Duration::from_millis(500);

/// The cluster's response to a joining broker.
#[derive(Debug)]
pub(super) struct Joined {
    pub(super) cluster_id: Uuid,
    pub(super) registered: Registered,
}

/// The result of registering a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Registered {
    /// It is registered, and has this replica of the controller group.
    With(ReplicaId),
    /// It is not registered: the cluster already knows this start number, so the data directory is
    /// an old copy.
    SupersededBy(u64),
}

impl Registered {
    fn of(response: &Response) -> Result<Self, ApiError> {
        match response {
            Response::BrokerRegistered { controller_replica } => {
                Ok(Self::With(*controller_replica))
            }
            Response::Superseded { start_number } => Ok(Self::SupersededBy(*start_number)),
            _ => Err(unexpected()),
        }
    }
}

/// Whether a program that understands feature levels up to `understood` can take part in a cluster
/// at `level`.
///
/// # Errors
/// [`Reason::Unsupported`] if it cannot.
pub(super) fn check_feature_level(level: u32, understood: u32) -> Result<(), ApiError> {
    if understood >= level {
        return Ok(());
    }
    Err(ApiError::new(
        Reason::Unsupported,
        format!(
            "the cluster runs at feature level {level} and this program understands {understood} \
             at most: start a newer version"
        ),
    ))
}

/// Asks a seed to add this broker to the cluster. The request is idempotent.
///
/// # Errors
/// The cluster refused the broker, or cannot decide now.
pub(super) async fn join(
    peers: &Peers,
    seed: BrokerId,
    me: &Registration,
) -> Result<Joined, ApiError> {
    let registration = encode_registration(me);
    // The controller that receives the forwarded request asks this broker to confirm it.
    peers.set_registration(registration.clone());
    let mut client = ControllerServiceClient::new(peers.channel(seed)?);
    let mut request = tonic::Request::new(wire::JoinRequest {
        broker: Some(registration),
        feature_level: peers.me().feature_level,
    });
    request.set_timeout(JOIN_TIMEOUT);
    let answered = client.join(request).await;
    let answered = answered
        .map_err(|status| ApiError::from_status(&status))?
        .into_inner();
    let cluster_id = decode_cluster_id(&answered.cluster_id).map_err(|_| unexpected())?;
    let brokers = decode_brokers(answered.brokers).map_err(|_| unexpected())?;
    // Until an image arrives, replies to the group's messages use these addresses.
    for broker in &brokers {
        if let Some(address) = Address::of(broker) {
            peers.routes().set_address(broker.id, address);
        }
    }
    Ok(Joined {
        cluster_id,
        registered: match answered.superseded_by_start_number {
            0 => Registered::With(ReplicaId(answered.controller_replica_id)),
            number => Registered::SupersededBy(number),
        },
    })
}

/// Makes this start of the broker known to the cluster, and waits until its own image shows it.
/// That takes a majority of the controllers; there is no timeout. An answer that does not confirm
/// the replica `own` may be returned before the image shows it.
///
/// # Errors
/// [`Error::Join`] when the cluster does not take the broker.
pub(super) async fn register(
    controller: &ControllerClient,
    me: &Registration,
    own: ReplicaId,
    readiness: &Readiness,
) -> Result<Registered, Error> {
    let controller = controller.with_timeout(REGISTER_TIMEOUT);
    tokio::select! {
        registered = register_with_leader(&controller, me, readiness) => registered,
        registered = register_until_replaced(&controller, me, own) => registered,
    }
}

/// Registers without the help of `own`, and returns only if that replica must be replaced.
///
/// The replica may never hear from a leader: the group may have removed it before a crash, and an
/// idle sole voter that did not notice the restart sends nothing until it has a new entry.
async fn register_until_replaced(
    controller: &ControllerClient,
    me: &Registration,
    own: ReplicaId,
) -> Result<Registered, Error> {
    loop {
        tokio::time::sleep(PAUSE).await;
        if let Some(response) = controller.register_directly(me).await {
            let registered = Registered::of(&response).map_err(Error::Join)?;
            if registered != Registered::With(own) {
                return Ok(registered);
            }
        }
    }
}

/// Registers with the leader that this broker's replica follows.
async fn register_with_leader(
    controller: &ControllerClient,
    me: &Registration,
    readiness: &Readiness,
) -> Result<Registered, Error> {
    loop {
        let error = match controller.ask(Command::RegisterBroker(me.clone())).await {
            Ok(answered) => {
                let registered = Registered::of(&answered).map_err(Error::Join)?;
                info!(
                    broker_id = me.id.0,
                    ?registered,
                    "the cluster has responded"
                );
                return Ok(registered);
            }
            Err(error) => error,
        };
        if !error.is_retriable() {
            return Err(Error::Join(error));
        }
        readiness.waits(format!(
            "it waits to be registered in the cluster, which needs a majority of its controllers: \
             {error}"
        ));
        warn!(%error, "waiting to be registered in the cluster, which needs a majority of its \
            controllers; if that is permanently lost, see `highwater-broker recover --help`");
        tokio::time::sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_takes_part_in_clusters_up_to_the_level_that_it_understands() {
        assert!(check_feature_level(1, 1).is_ok() && check_feature_level(1, 2).is_ok());
        let refused = check_feature_level(2, 1).unwrap_err();
        assert_eq!(refused.reason, Reason::Unsupported);
    }
}
