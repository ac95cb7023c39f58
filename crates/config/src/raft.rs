//! The settings of the Raft layer, which come from several sections.

use std::time::Duration;

use highwater_consensus as raft;

use super::Config;

impl Config {
    /// The limits and timeouts of the Raft layer.
    pub fn to_raft(&self) -> raft::Config {
        let (shards, defaults) = (&self.shards, raft::Config::default());
        let batch_bytes = self.requests.max_produce_bytes as usize;
        let entry_bytes = defaults.entry_bytes.max(batch_bytes);
        let tick_ms = u32::try_from(defaults.tick_interval_ms).unwrap_or(u32::MAX);
        raft::Config {
            election_ticks: self.cluster.election_timeout_ms.div_ceil(tick_ms),
            sync_stall_ticks: self.cluster.stall_timeout_ms.div_ceil(tick_ms),
            mailbox_messages: shards.mailbox_requests,
            mailbox_bytes: shards.mailbox_bytes.max(entry_bytes),
            fair_share_bytes: shards.fair_share_bytes,
            gathering: Duration::from_millis(shards.gather_ms.into()),
            uncommitted_bytes: shards.max_uncommitted_bytes,
            log_copy_bytes: shards.seeding_bytes,
            entry_bytes,
            ..defaults
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raft_waits_at_least_as_long_as_the_timeouts_of_the_cluster() {
        let ticks = |it: raft::Config| (it.election_ticks, it.sync_stall_ticks);
        let mut config = Config::default();
        assert_eq!(ticks(config.to_raft()), ticks(raft::Config::default()));

        config.cluster.election_timeout_ms = 2_501;
        config.cluster.stall_timeout_ms = 60_000;
        assert_eq!(ticks(config.to_raft()), (26, 600));
    }
}
