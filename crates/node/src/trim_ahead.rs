//! Lets the followers on a full disk delete the records that their leaders have deleted.
//!
//! A trim, also that of retention, is an entry of the log. A follower that waits for room never
//! gets to it, since it lies behind records. So this task asks the leaders where their logs start.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_cluster::peer::Peers;
use highwater_cluster::{MAX_QUESTIONS, measure_lags_on};
use highwater_consensus::{ReplicaId, ShardOperation};
use highwater_machines::{Hosted, HostedPartition};
use highwater_partition::PartitionRole;
use highwater_proto::BrokerId;
use highwater_proto::internal::v1 as wire;
use highwater_proto::task::join_all;
use highwater_storage::{Offset, Store};
use tracing::debug;

use super::tasks::every;

/// Interval between checks.
const INTERVAL: Duration = Duration::from_secs(2);

/// A follower that holds records.
struct Follower {
    here: Arc<HostedPartition>,
    /// Its committed records before its leader is asked. The answer is about no later ones: after
    /// an unclean recovery, their offsets may be those of other records.
    held: Range<Offset>,
}

/// Works until it is dropped.
pub(super) async fn run(store: Arc<Store>, hosted: Arc<Hosted>, peers: Peers) {
    let mut looks = every(INTERVAL);
    loop {
        looks.tick().await;
        if store.space().refusing {
            let followers = by_leader(&hosted, &peers).into_iter();
            join_all(followers.map(|(leader, followers)| follow(&peers, leader, followers))).await;
        }
    }
}

/// The followers that hold records, by the broker of their leader.
fn by_leader(hosted: &Hosted, peers: &Peers) -> BTreeMap<BrokerId, Vec<Follower>> {
    let mut followers = BTreeMap::<_, Vec<_>>::new();
    for here in hosted.load().iter() {
        let held = here.log.committed();
        if let PartitionRole::Following { leader, .. } = here.shared.role()
            && let Some(leader) = leader.and_then(|id| peers.routes().broker_of(id))
            && !held.is_empty()
        {
            let here = Arc::clone(here);
            let follower = Follower { here, held };
            followers.entry(leader).or_default().push(follower);
        }
    }
    followers
}

async fn follow(peers: &Peers, leader: BrokerId, followers: Vec<Follower>) {
    for some in followers.chunks(MAX_QUESTIONS) {
        let questions = Vec::from_iter(some.iter().map(Follower::question));
        let answers = measure_lags_on(peers, leader, questions).await;
        for (follower, answer) in some.iter().zip(answers) {
            if let Some(measured) = answer.lag {
                follower.trim(Offset(measured.log_start_offset));
            }
        }
    }
}

impl Follower {
    fn question(&self) -> wire::LagQuestion {
        wire::LagQuestion {
            topic_id: Bytes::copy_from_slice(self.here.topic.id.as_bytes()),
            partition: self.here.index.0,
            // So the leader looks for no record's time.
            offset: u64::MAX,
        }
    }

    /// Deletes what it holds below the start of its leader's log.
    fn trim(&self, start: Offset) {
        if start <= self.held.start {
            return;
        }
        let trim = ShardOperation::TrimAhead {
            replica: ReplicaId(self.here.reader.id().0),
            below: start.min(self.held.end),
        };
        if let Err(error) = self.here.shards.operate(self.here.group, trim) {
            debug!(partition = ?self.here, %error, "a follower cannot be trimmed now");
        }
    }
}
