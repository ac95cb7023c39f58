//! Gives leadership to the broker that should have it.
//!
//! A partition's first replica is its preferred leader, which spreads client load over the brokers.
//! After an outage, a broker's partitions are led elsewhere. Their leaders transfer them back once
//! the broker has been up for a while and its replica is in sync. They move in portions,
//! because a partition's requests wait during the transfer.
//!
//! A broker in maintenance, or with a full disk, a wrong clock or the wrong bucket, should lead
//! nothing. It immediately transfers its leaderships to in-sync replicas on healthy brokers, and
//! receives none. Without such a replica, it remains the leader.
//!
//! A broker that does not find the bucket gives way only to one that has found it for a while in
//! the same time. So nothing moves when the bucket fails for all, or comes back.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use highwater_cluster::peer::Peers;
use highwater_consensus::machine::Role;
use highwater_consensus::{GroupId, ReplicaId, ShardOperation, Shards};
use highwater_controller::{CONTROLLER_GROUP, ClusterView};
use highwater_machines::{GroupMachine, Hosted};
use highwater_partition::PartitionRole;
use highwater_proto::{BrokerId, CollectTree as _};
use highwater_storage::Term;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::tasks::every;

/// Interval between checks.
const INTERVAL: Duration = Duration::from_secs(1);
/// Minimum uptime of the target broker. A broker that just started is already busy.
const SETTLED_AFTER: Duration = Duration::from_secs(10);
/// The minimum time that a partition is led here, and the wait before a failed transfer is retried.
/// Longer than a stop takes: a broker that hands over before it stops must not get its partitions
/// back.
const KEPT_FOR: Duration = Duration::from_secs(30);
/// A check transfers half of the leaderships that are due, within these bounds.
const AT_ONCE: RangeInclusive<usize> = 16..=1024;
/// The limit per check if this broker should lead nothing. It may refuse requests meanwhile.
const MOVED_AWAY_AT_ONCE: usize = 256;
/// The wait before a failed leadership transfer is retried.
const MOVED_AGAIN_AFTER: Duration = Duration::from_secs(5);

/// Hands leaderships over.
pub(super) struct Handovers {
    pub(super) shards: Shards<GroupMachine>,
    pub(super) cluster: Arc<ClusterView>,
    pub(super) hosted: Arc<Hosted>,
    pub(super) peers: Peers,
    /// How long brokers may disagree about a bucket that is the same for all.
    pub(super) bucket_notice: Duration,
}

impl Handovers {
    /// Works until it is dropped.
    pub(super) async fn run(self) {
        let mut looks = every(INTERVAL);
        let mut presence = Presence::default();
        let mut outage = Outage::default();
        let mut kept = Kept::default();
        let mut moved = Moved::default();
        loop {
            looks.tick().await;
            let now = Instant::now();
            let mut able = BTreeSet::clone(&self.peers.liveness().borrow());
            able.retain(|broker| !self.peers.is_full(*broker));
            presence.observe(&able, now);
            let image = self.cluster.image();
            able.retain(|id| !self.peers.is_leaving(*id) && !image.is_in_maintenance(*id));
            let (reads, mut reading) = (self.peers.reads_bucket(), able.clone());
            reading.retain(|id| self.peers.peer_reads_bucket(*id));
            outage.observe(reads, &reading, now);
            if able.is_empty() {
                continue;
            }
            let better = outage.spared_for(self.bucket_notice, now);
            let in_maintenance = image.is_in_maintenance(self.peers.me().broker);
            let unfit = self.unfit();
            let must_go = unfit.is_some() || in_maintenance;
            if must_go || !better.is_empty() {
                // The controller's broker takes the points, so it needs the bucket too.
                let directors = if in_maintenance { &able } else { &better };
                let mut led = Vec::from_iter(self.controller_led_here(directors));
                // Any eligible replica takes over, preferred or not.
                let heirs = if must_go { &able } else { &better };
                led.extend(self.misplaced(Heirs::AnyReplica, heirs));
                let unfit = unfit.or((!must_go).then_some("only they find the bucket"));
                match (self.hand_over(moved.due(&led, now)), unfit) {
                    (0, _) => {}
                    (count, None) => {
                        info!(count, "leaderships go to other brokers for maintenance")
                    }
                    (count, Some(reason)) => {
                        warn!(count, reason, "leaderships go to other brokers")
                    }
                }
                continue;
            }
            let takers = if reads { &reading } else { &able };
            let settled = &presence.settled(now) & takers;
            let misplaced = self.misplaced(Heirs::Preferred, &settled);
            let count = self.hand_over(kept.due(&misplaced, now));
            if count > 0 {
                info!(
                    count,
                    "leaderships are given back to their preferred brokers"
                );
            }
        }
    }

    /// Why this broker should lead nothing, if so.
    fn unfit(&self) -> Option<&'static str> {
        if self.peers.was_full() {
            return Some("the disk has no space for records");
        }
        if self.peers.lacks_bucket() {
            return Some("evicted records cannot be read");
        }
        self.peers.is_clock_wrong().then_some("the clock is wrong")
    }

    /// The partitions led here that one of `heirs` on one of `brokers` should lead.
    fn misplaced(&self, heirs: Heirs, brokers: &BTreeSet<BrokerId>) -> Vec<Misplaced> {
        let image = self.cluster.image();
        let partitions = self.hosted.load();
        let coordinators = partitions
            .coordinators()
            .map(|coordinator| &coordinator.partition);
        let misplaced = partitions
            .iter()
            .chain(coordinators)
            .filter_map(|partition| {
                let PartitionRole::Serving { term } = partition.shared.role() else {
                    return None;
                };
                let group = partition.group;
                let placed = image
                    .topic(partition.topic.id)?
                    .partition(partition.index)?;
                let replicas = placed.replicas.iter().take(heirs.choices());
                let mut able = replicas.filter(|replica| brokers.contains(&replica.broker));
                let to = able.find(|replica| self.keeps_up(group, replica.id))?.id;
                Some(Misplaced { group, term, to })
            });
        misplaced.collect()
    }

    /// The controller, if it is led here and a voter on one of `brokers` could lead it.
    fn controller_led_here(&self, brokers: &BTreeSet<BrokerId>) -> Option<Misplaced> {
        let Some(Role::Leader { term, .. }) = self.cluster.role() else {
            return None;
        };
        let (group, voters) = (CONTROLLER_GROUP, self.cluster.voters());
        let mut able = voters.iter().filter(|at| brokers.contains(&at.broker));
        let to = able.find(|voter| self.keeps_up(group, voter.id))?.id;
        Some(Misplaced { group, term, to })
    }

    /// Starts leadership transfers, and returns their number.
    fn hand_over(&self, due: Vec<Misplaced>) -> usize {
        let mut count = 0;
        for Misplaced { group, to, .. } in due {
            let handover = ShardOperation::TransferLeader { group, to };
            match self.shards.operate(group, handover) {
                Ok(()) => count += 1,
                Err(error) => {
                    debug!(group = group.0, %error, "cannot start a leadership transfer")
                }
            }
        }
        count
    }

    /// Whether another replica of a group that is led here is in sync.
    fn keeps_up(&self, group: GroupId, replica: ReplicaId) -> bool {
        let leader = self.peers.leaders().get(group);
        leader.is_some_and(|leader| leader.replica != replica && leader.in_sync.contains(&replica))
    }
}

/// The candidates for a leadership transfer.
#[derive(Clone, Copy, Debug)]
enum Heirs {
    /// The preferred leader.
    Preferred,
    /// The first eligible replica.
    AnyReplica,
}

impl Heirs {
    /// How many replicas are candidates, counted from the first.
    fn choices(self) -> usize {
        match self {
            Self::Preferred => 1,
            Self::AnyReplica => usize::MAX,
        }
    }
}

/// A partition that is led here and should be led elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Misplaced {
    group: GroupId,
    term: Term,
    /// The replica that should lead it.
    to: ReplicaId,
}

/// Since when misplaced partitions are led here, or were last tried.
#[derive(Debug, Default)]
struct Kept {
    since: BTreeMap<GroupId, (Term, Instant)>,
}

impl Kept {
    /// The partitions to transfer now.
    fn due(&mut self, misplaced: &[Misplaced], now: Instant) -> Vec<Misplaced> {
        let kept_since = |partition: &Misplaced| {
            let known = self.since.get(&partition.group);
            let known = known.filter(|(term, _)| *term == partition.term);
            let since = known.map_or(now, |(_, since)| *since);
            (partition.group, (partition.term, since))
        };
        self.since = misplaced.iter().map(kept_since).collect_tree();
        let mut due = misplaced.to_vec();
        due.retain(|partition| now - self.since[&partition.group].1 >= KEPT_FOR);
        due.truncate((due.len() / 2).clamp(*AT_ONCE.start(), *AT_ONCE.end()));
        let tried = due.iter().map(|it| (it.group, (it.term, now)));
        self.since.extend(tried);
        due
    }
}

/// When leaderships were last moved away.
#[derive(Debug, Default)]
struct Moved {
    tried: BTreeMap<GroupId, Instant>,
}

impl Moved {
    /// The partitions to transfer now.
    fn due(&mut self, led: &[Misplaced], now: Instant) -> Vec<Misplaced> {
        self.tried
            .retain(|_, tried| now - *tried < MOVED_AGAIN_AFTER);
        let untried = led
            .iter()
            .filter(|partition| !self.tried.contains_key(&partition.group));
        let due: Vec<_> = untried.take(MOVED_AWAY_AT_ONCE).copied().collect();
        let groups = due.iter().map(|partition| (partition.group, now));
        self.tried.extend(groups);
        due
    }
}

/// Since when each peer has been up with free disk space.
#[derive(Debug, Default)]
struct Presence {
    since: BTreeMap<BrokerId, Instant>,
}

impl Presence {
    fn observe(&mut self, up: &BTreeSet<BrokerId>, now: Instant) {
        self.since.retain(|broker, _| up.contains(broker));
        for broker in up {
            self.since.entry(*broker).or_insert(now);
        }
    }

    /// Brokers that have been up for a while.
    fn settled(&self, now: Instant) -> BTreeSet<BrokerId> {
        self.lasting(SETTLED_AFTER, now)
    }

    fn lasting(&self, least: Duration, now: Instant) -> BTreeSet<BrokerId> {
        let has_lasted = |(_, since): &(&BrokerId, &Instant)| now - **since >= least;
        let lasting = self.since.iter().filter(has_lasted);
        lasting.map(|(broker, _)| *broker).collect_tree()
    }
}

/// Since when each peer finds the bucket while this broker does not.
#[derive(Debug, Default)]
struct Outage(Presence);

impl Outage {
    fn observe(&mut self, reads_here: bool, reading: &BTreeSet<BrokerId>, now: Instant) {
        match reads_here {
            true => self.0.since.clear(),
            false => self.0.observe(reading, now),
        }
    }

    /// The brokers of which that has been so for this long.
    fn spared_for(&self, least: Duration, now: Instant) -> BTreeSet<BrokerId> {
        self.0.lasting(least, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_kept_for_a_while_in_each_term() {
        let partition = |term| Misplaced {
            group: GroupId(7),
            term: Term(term),
            to: ReplicaId(1),
        };
        let start = Instant::now();
        let mut kept = Kept::default();
        assert_eq!(kept.due(&[partition(1)], start), []);
        let later = start + KEPT_FOR;
        assert_eq!(kept.due(&[partition(1)], later), [partition(1)]);
        assert_eq!(kept.due(&[partition(1)], later), [], "it was just tried");
        assert_eq!(
            kept.due(&[partition(2)], later + KEPT_FOR),
            [],
            "a new term"
        );
        assert_eq!(kept.due(&[], later + KEPT_FOR), []);
        assert_eq!(kept.due(&[partition(2)], later + KEPT_FOR * 2), []);
    }

    #[test]
    fn ten_thousand_leaderships_return_within_sixteen_checks() {
        let partition = |group| Misplaced {
            group: GroupId(group),
            term: Term(1),
            to: ReplicaId(1),
        };
        let led: Vec<_> = (0..10_000).map(partition).collect();
        let (start, mut kept) = (Instant::now(), Kept::default());
        assert_eq!(kept.due(&led, start), []);
        let check = |number| kept.due(&led, start + KEPT_FOR + INTERVAL * number);
        assert!((0..16).flat_map(check).eq(led.iter().copied()));
    }

    #[test]
    fn what_is_moved_away_goes_at_once_and_is_tried_again_after_a_while() {
        let partition = |group| Misplaced {
            group: GroupId(group),
            term: Term(1),
            to: ReplicaId(1),
        };
        let led: Vec<_> = (0..MOVED_AWAY_AT_ONCE as u64 + 1).map(partition).collect();
        let start = Instant::now();
        let mut moved = Moved::default();
        assert_eq!(moved.due(&led, start), led[..MOVED_AWAY_AT_ONCE]);
        assert_eq!(moved.due(&led, start), led[MOVED_AWAY_AT_ONCE..]);
        assert_eq!(moved.due(&led, start), []);
        assert_eq!(moved.due(&led[..2], start + MOVED_AGAIN_AFTER), led[..2]);
    }

    #[test]
    fn a_bucket_that_fails_for_all_and_comes_back_moves_nothing() {
        let (notice, start) = (Duration::from_secs(30), Instant::now());
        let (none, other) = (BTreeSet::new(), BTreeSet::from([BrokerId(2)]));
        let mut outage = Outage::default();
        let mut look = |second: u64, reads_here: bool, reading: &BTreeSet<BrokerId>| {
            let now = start + Duration::from_secs(second);
            outage.observe(reads_here, reading, now);
            outage.spared_for(notice, now)
        };
        // This broker is the first to notice the failure, and the last to notice its end.
        for (second, reading) in [(0, &other), (29, &other), (30, &none), (100, &other)] {
            assert_eq!(look(second, false, reading), none);
        }
        assert_eq!(look(130, true, &other), none);
        // It fails for this broker alone.
        assert_eq!(look(200, false, &other), none);
        assert_eq!(look(230, false, &other), other);
    }

    #[test]
    fn a_broker_settles_anew_after_each_absence() {
        let brokers = |ids: &[u32]| ids.iter().copied().map(BrokerId).collect::<BTreeSet<_>>();
        let start = Instant::now();
        let mut presence = Presence::default();
        presence.observe(&brokers(&[1, 2]), start);
        presence.observe(&brokers(&[1]), start + SETTLED_AFTER / 2);
        presence.observe(&brokers(&[1, 2]), start + SETTLED_AFTER);
        assert_eq!(presence.settled(start + SETTLED_AFTER), brokers(&[1]));
        let later = start + SETTLED_AFTER * 2;
        presence.observe(&brokers(&[1, 2]), later);
        assert_eq!(presence.settled(later), brokers(&[1, 2]));
    }
}
