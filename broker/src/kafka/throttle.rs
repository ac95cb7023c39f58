//! Quotas in Kafka's protocol (KIP-219): the response goes out at once with its throttle time, and
//! the connection is not read for that long, because not all clients wait by themselves.

use std::time::Duration;

use highwater_kafka::ApiKey as Api;

use super::call::Call;
use super::frames::Disconnect;
use super::sasl::needs_no_login;
use crate::access::QuotaKind;
use crate::clients::Client;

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
                caller.charge(QuotaKind::Requests, 1);
                return 0;
            }
            Api::Produce => caller.throttle(QuotaKind::Produce, 0),
            Api::Fetch => caller.throttle(QuotaKind::Consume, 0),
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
