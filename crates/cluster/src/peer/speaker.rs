//! Verifies the identity of callers on the peer listener.
//!
//! With TLS, the sender named in a request is checked against the brokers named in the caller's
//! certificate. Without TLS, the claim cannot be checked; `net/owners.rs` decides who connects.

use highwater_controller::ClusterImage;
use highwater_net::ConnectionInfo;
use highwater_net::tls::broker_name;
use highwater_proto::{ApiError, BrokerId, Reason};

/// Refuses a caller that claims to be `broker` but has another broker's certificate.
///
/// # Errors
/// `CLUSTER_AUTHORIZATION_FAILED`, with the name that the certificate should have.
pub fn check_speaker(origin: Option<&ConnectionInfo>, broker: BrokerId) -> Result<(), ApiError> {
    if origin.is_none_or(|origin| origin.may_be(broker)) {
        return Ok(());
    }
    Err(ApiError::new(
        Reason::ClusterAuthorizationFailed,
        format!(
            "the certificate is not that of broker {broker}: that one has the name {}",
            broker_name(broker)
        ),
    ))
}

/// Refuses a caller that is not a broker of this cluster. `asking` is the broker id in the request.
/// It is 0 if absent, as with older versions; then only the certificate counts.
///
/// # Errors
/// As [`check_speaker`], and `BROKER_NOT_AVAILABLE` for a broker that the image does not know,
/// which may be behind.
pub fn check_member(
    origin: Option<&ConnectionInfo>,
    asking: u32,
    image: &ClusterImage,
) -> Result<(), ApiError> {
    let asking = (asking != 0).then_some(BrokerId(asking));
    if let Some(broker) = asking {
        check_speaker(origin, broker)?;
    }
    let Some(shown) = origin.and_then(ConnectionInfo::brokers) else {
        return Ok(());
    };
    let mut spoken_for = shown
        .iter()
        .filter(|shown| asking.is_none_or(|asking| asking == **shown));
    if spoken_for.any(|broker| image.broker(*broker).is_some()) {
        return Ok(());
    }
    Err(ApiError::new(
        Reason::BrokerNotAvailable,
        "the certificate does not belong to any known broker of the cluster",
    ))
}
