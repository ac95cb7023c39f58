//! Sends clients on from a broker that may be cut off from the others.
//!
//! Such a broker cannot tell who leads. librdkafka asks the broker that it has used last, so it
//! would ask this one until the network heals. After a disconnect it asks another. The others may
//! just as well be down, so a client that this broker can still serve has time in between.

use std::time::Duration;

use highwater_kafka::ApiKey;
use tokio::time::Instant;

use super::frames::Disconnect;

/// Longer than the election of a controller takes.
const PATIENCE: Duration = Duration::from_secs(3);

/// Since when a connection has asked for leaders while the broker may be cut off.
#[derive(Default)]
pub(super) struct Asking(Option<Instant>);

impl Asking {
    /// Notes a request, and fails if the client had better ask elsewhere.
    pub(super) fn admit(
        &mut self,
        api: ApiKey,
        now: Instant,
        may_be_cut_off: impl FnOnce() -> bool,
    ) -> Result<(), Disconnect> {
        if !matches!(api, ApiKey::Metadata | ApiKey::FindCoordinator) {
            return Ok(());
        }
        self.0 = may_be_cut_off().then(|| self.0.unwrap_or(now));
        match self.0 {
            Some(since) if now - since >= PATIENCE => Err(Disconnect::CutOff),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_client_that_keeps_asking_for_leaders_is_sent_on() {
        let (mut asking, start) = (Asking::default(), Instant::now());
        for (api, second, is_cut_off, is_admitted) in [
            (ApiKey::Metadata, 0, true, true),
            (ApiKey::Metadata, 2, false, true),
            (ApiKey::Metadata, 4, true, true),
            (ApiKey::Fetch, 9, true, true),
            (ApiKey::FindCoordinator, 9, true, false),
        ] {
            let now = start + Duration::from_secs(second);
            let admitted = asking.admit(api, now, || is_cut_off);
            assert_eq!(admitted.is_ok(), is_admitted, "{api:?} at {second}");
        }
    }
}
