//! Quotas in Kafka's protocol (KIP-219): the response goes out at once with its throttle time, and
//! the connection is not read for that long, because not all clients wait by themselves.

use std::time::Duration;

use highwater_access::BURST;
use highwater_kafka::ApiKey as Api;

use super::call::Call;
use super::frames::Disconnect;
use super::sasl::needs_no_login;
use crate::access::{Caller, QuotaKind};
use crate::clients::Client;

/// How often a request that is held back looks at its quota.
const RECHECK: Duration = Duration::from_millis(500);

impl Call {
    /// Counts the connection against the quotas on connections.
    pub(super) fn count_connection(&self) -> Result<(), Disconnect> {
        let refused = |error: highwater_proto::ApiError| Disconnect::Quota(error.message);
        self.mute(self.caller.count_new_connection().map_err(refused)?);
        match needs_no_login(self.api) {
            true => Ok(()),
            false => self.caller.count_open_connection().map_err(refused),
        }
    }

    /// Counts the request, mutes the connection if the caller is in debt, and returns the
    /// response's `throttle_time_ms`. Of several delays the longest counts.
    pub(super) fn throttle(&self) -> i32 {
        let caller = &self.caller;
        let own = match self.api {
            _ if needs_no_login(self.api) => return 0,
            // A delay would cost a member its partitions.
            Api::Heartbeat
            | Api::ConsumerGroupHeartbeat
            | Api::OffsetCommit
            | Api::JoinGroup
            | Api::SyncGroup => {
                caller.count_urgent_request();
                return 0;
            }
            Api::Fetch => caller.throttle(QuotaKind::Consume, 0),
            api => spent_by(api).map_or(Duration::ZERO, |kind| caller.throttle(kind, 0)),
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

/// Holds a request back while the quota debt exceeds what one throttle time pays off. Otherwise
/// every connection, including new ones, could add to the debt without bound.
pub(super) async fn affordable(
    caller: Caller,
    api: Api,
    patience: Duration,
) -> Result<(), Disconnect> {
    let Some(kind) = spent_by(api) else {
        return Ok(());
    };
    let mut waited = Duration::ZERO;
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

/// The quota that a request spends by being carried out. A fetch in debt just gets no records.
fn spent_by(api: Api) -> Option<QuotaKind> {
    match api {
        Api::Produce => Some(QuotaKind::Produce),
        Api::CreateTopics | Api::CreatePartitions | Api::DeleteTopics => Some(QuotaKind::Mutations),
        _ => None,
    }
}
