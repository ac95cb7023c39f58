//! Consumer groups.

use super::check::{Bound, Check};
use super::setting::settings;

settings! {
    /// Consumer groups and their offsets.
    pub struct GroupsConfig {
        /// Number of group coordinators, over which all groups are spread. The coordinators are
        /// created when the first group is used, and their number is fixed from then on.
        pub coordinators: u32 = 4, in 1..=64;
        /// Maximum number of groups per coordinator. A group uses memory, and space in every
        /// snapshot, as long as it has members or offsets. When more than three quarters of this
        /// limit is in use, groups with neither members nor offsets are removed at the next check
        /// for expired offsets.
        pub max_groups: usize = 20_000, in 1..=1 << 24;
        /// Maximum number of groups that have group configs. Every broker keeps these configs in
        /// memory and in each snapshot of the controller.
        pub max_configured: usize = 10_000, in 1..=1 << 20;
        /// Memory for the unfinished jobs and dead letters of all queues that have a replica on
        /// this broker. Half is divided equally among the queues, and half goes to the queues that
        /// need more. A queue that has used up its share stops reading further jobs. Each queue
        /// gets at least 200 KB.
        pub queue_memory_bytes: u64 = 128 << 20, in 0..=1 << 40;
        /// Maximum number of members in one group. Every membership change is computed over all
        /// members of the group.
        pub max_members: usize = 5_000, in 1..=1 << 20;
        /// Maximum number of topic names in one subscription.
        pub max_topics: usize = 10_000, in 1..=1 << 20;
        /// Maximum number of partitions in one offset request, and of groups in one request to
        /// describe groups.
        pub max_items: usize = 100_000, in 1..=1 << 20;
        /// Maximum size of the metadata string of a committed offset. The string is kept in memory
        /// with each offset.
        pub max_metadata_bytes: usize = 4_096, in 0..=1 << 20;
        /// Heartbeat interval that the coordinator assigns to members. A member's interval is at
        /// most a third of its session timeout.
        pub heartbeat_interval_ms: u32 = 10_000, in 10..=3_600_000;
        /// Default session timeout: how long a member may be silent before its partitions go to
        /// other members.
        pub session_timeout_ms: u32 = 30_000;
        /// The shortest session timeout that a member may ask for. With a shorter timeout, a
        /// network delay or garbage collection pause makes a member lose its partitions.
        pub min_session_timeout_ms: u32 = 1_000;
        /// The longest session timeout that a member may ask for. The partitions of a dead member
        /// stay unread for that long.
        pub max_session_timeout_ms: u32 = 1_800_000, in 10..=86_400_000;
        /// Default rebalance timeout: how long a member may take to release revoked partitions.
        pub rebalance_timeout_ms: u32 = 60_000;
        /// The longest rebalance timeout that a member may ask for. Other members may have to wait
        /// that long for the member's partitions.
        pub max_rebalance_timeout_ms: u32 = 3_600_000, in 10..=86_400_000;
        /// How long Kafka clients that join an empty group wait for more members, so that starting
        /// many consumers causes only one rebalance.
        pub initial_rebalance_delay_ms: u32 = 3_000, in 0..=3_600_000;
        /// How long a Kafka client with `group.protocol=consumer` keeps its partitions after it was
        /// assigned a new partition. The Java consumer can stall if it loses a partition before it
        /// has begun to read from that partition.
        pub revocation_delay_ms: u32 = 3_000, in 0..=3_600_000;
        /// Maximum size of the metadata, and of the assignment, of one member of a classic Kafka
        /// group. Both are kept in memory and in every snapshot.
        pub max_member_bytes: usize = 1 << 20, in 1..=4 << 20;
        /// The longest heartbeat interval of Kafka clients with `group.protocol=consumer`. These
        /// clients learn of a new assignment only with their next heartbeat.
        pub kafka_heartbeat_interval_ms: u32 = 3_000, in 10..=3_600_000;
        /// How long a group's offsets for a topic must be idle before they may be deleted. Even
        /// then, the offsets are deleted only if the topic no longer exists or the coordinator is
        /// nearly full.
        pub offsets_retention_ms: u64 = 7 * 86_400_000, in 1..=3_650 * 86_400_000;
        /// Interval between checks for expired offsets.
        pub offsets_check_ms: u32 = 60_000, in 10..=86_400_000;
    }
}

impl GroupsConfig {
    pub(super) fn check(&self, check: &mut Check) {
        let most = Bound::of("groups.max_session_timeout_ms", self.max_session_timeout_ms);
        check.within(
            "groups.min_session_timeout_ms",
            self.min_session_timeout_ms,
            10,
            most,
        );
        let most = Bound::of("groups.max_session_timeout_ms", self.max_session_timeout_ms);
        let least = Bound::of("groups.min_session_timeout_ms", self.min_session_timeout_ms);
        check.within(
            "groups.session_timeout_ms",
            self.session_timeout_ms,
            least,
            most,
        );
        let most = Bound::of(
            "groups.max_rebalance_timeout_ms",
            self.max_rebalance_timeout_ms,
        );
        check.within(
            "groups.rebalance_timeout_ms",
            self.rebalance_timeout_ms,
            10,
            most,
        );
    }
}
