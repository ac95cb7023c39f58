//! Quotas in Kafka's protocol (KIP-219): the response goes out at once with its throttle time, and
//! the connection is not read for that long, because not all clients wait by themselves.

use std::time::Duration;

use highwater_access::BURST;
use highwater_kafka::{ApiKey as Api, RequestHeader};
use highwater_net::ConnectionInfo;
use highwater_net::access::{Caller, QuotaKind};
use highwater_net::clients::Client;
use tokio::time::Instant;

use super::call::Call;
use super::codes::knows_quota_error;
use super::frames::Disconnect;
use super::sasl::needs_no_login;

/// How often a request that is held back looks at its quota.
const RECHECK: Duration = Duration::from_millis(500);

impl Call {
    /// Counts the connection against the quotas on connections.
    pub(super) fn count_connection(&self, connection: &ConnectionInfo) -> Result<(), Disconnect> {
        let refused = |error: highwater_proto::ApiError| Disconnect::Quota(error.message);
        self.mute(self.caller.count_new_connection().map_err(refused)?);
        if needs_no_login(self.api) {
            return Ok(());
        }
        self.caller.count_open_connection().map_err(refused)?;
        // It has none yet if its user had too many connections at its login.
        connection.take_place(&self.caller).map_err(refused)
    }

    /// Counts the request, mutes the connection if the caller is in debt, and returns the
    /// response's `throttle_time_ms`. Of several delays the longest counts.
    pub(super) fn throttle(&self) -> i32 {
        let caller = &self.caller;
        let own = match self.api {
            _ if needs_no_login(self.api) => return 0,
            // A delay would cost a member its partitions or its locks.
            Api::Heartbeat
            | Api::ConsumerGroupHeartbeat
            | Api::ShareGroupHeartbeat
            | Api::ShareAcknowledge
            | Api::OffsetCommit
            | Api::JoinGroup
            | Api::SyncGroup => {
                caller.count_urgent_request();
                return 0;
            }
            Api::Fetch | Api::ShareFetch => caller.throttle(QuotaKind::Consume, 0),
            Api::Produce => caller.throttle(QuotaKind::Produce, 0),
            Api::CreateTopics | Api::CreatePartitions | Api::DeleteTopics => {
                caller.throttle(QuotaKind::Mutations, 0)
            }
            _ => Duration::ZERO,
        };
        let delay = caller.throttle(QuotaKind::Requests, 1).max(own);
        self.mute(delay);
        delay.as_millis().try_into().unwrap_or(i32::MAX)
    }

    fn mute(&self, delay: Duration) {
        if let Some(client) = self.caller.client().filter(|_| !delay.is_zero()) {
            client.mute(delay);
        }
    }
}

/// Waits until the next request of a connection may be read.
pub(super) async fn unmuted(client: Option<&Client>) {
    if let Some(left) = client.and_then(Client::muted_for) {
        tokio::time::sleep(left).await;
    }
}

/// Sets how long a request's changes of topics wait for their quota: not at all if its client knows
/// the error and asks again, otherwise for half of `timeout`.
pub(super) fn with_patience(caller: Caller, header: &RequestHeader, timeout: Duration) -> Caller {
    match header.api {
        api if knows_quota_error(api, header.version) => caller.waiting_until(Instant::now()),
        Api::Metadata => caller.waiting_until(Instant::now()),
        Api::CreateTopics | Api::CreatePartitions | Api::DeleteTopics => {
            caller.waiting_until(Instant::now() + timeout / 2)
        }
        _ => caller,
    }
}

/// Holds a Produce request back while the quota debt exceeds what one throttle time pays off.
/// Otherwise every connection, including new ones, could add to the debt without bound. A fetch in
/// debt just gets no records.
pub(super) async fn affordable(
    caller: Caller,
    api: Api,
    patience: Duration,
) -> Result<(), Disconnect> {
    if api != Api::Produce {
        return Ok(());
    }
    let (kind, mut waited) = (QuotaKind::Produce, Duration::ZERO);
    while caller.debt(kind) >= BURST && waited < patience {
        tokio::time::sleep(RECHECK).await;
        waited += RECHECK;
    }
    match waited < patience {
        true => Ok(()),
        false => Err(Disconnect::Quota(format!(
            "a request waited for the quota {kind} for all of requests.timeout_ms"
        ))),
    }
}
