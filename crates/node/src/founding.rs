//! Finds the cluster for a broker that has none. The broker asks the seeds until the answer is
//! clear, and listens for a while before it founds a cluster.

mod decision;
mod obstacle;

use std::collections::BTreeMap;
use std::time::Duration;

pub(super) use decision::Myself;
use decision::{Answer, Decision, Seen, decide};
use futures::future::join_all;
use highwater_cluster::peer::{Peers, Stranger};
use highwater_config::{ClusterConfig, Seed};
use highwater_net::health::Readiness;
use highwater_proto::internal::v1::DescribeRequest;
use highwater_proto::internal::v1::peer_service_client::PeerServiceClient;
use highwater_proto::{ApiError, BrokerId};
use obstacle::Obstacle;
use tokio::time::Instant;
use tracing::{info, warn};
use uuid::Uuid;

/// How long a seed may take to identify itself.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Wait before the seeds are asked again: at first, when they are likely to start together, and
/// later.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const PAUSE: Duration = Duration::from_millis(200);
/// How long seeds are likely to start together.
const STARTING_TOGETHER: Duration = Duration::from_secs(2);
/// How long a broker listens before it founds a cluster: four heartbeats. Any broker that knows it
/// calls at least once in that time.
const LISTENING: Duration = Duration::from_millis(400);
/// Interval at which the reason for waiting is logged again.
const REMINDER: Duration = Duration::from_secs(10);

/// Where a broker belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Course {
    /// It founds a cluster.
    Found,
    /// It joins this seed's cluster.
    Join {
        /// The seed to ask.
        seed: BrokerId,
        /// Its cluster.
        cluster_id: Uuid,
    },
}

/// Asks the seeds until it is clear where this broker belongs, which may take as long as brokers
/// are missing. Reports the reason for waiting in the log and in `readiness`.
pub(super) async fn settle(peers: &Peers, me: &Myself, readiness: &Readiness) -> Course {
    let began = Instant::now();
    let mut told = ObstacleLog::default();
    loop {
        let seeds = me.seeds.iter().map(|seed| see(peers, seed));
        let seen: BTreeMap<_, _> = join_all(seeds).await.into_iter().collect();
        match decide(me, &seen, &peers.callers()) {
            Decision::Found => {
                let listened = peers.has_listened_for().unwrap_or(LISTENING);
                let left = LISTENING.saturating_sub(listened);
                if left.is_zero() {
                    return Course::Found;
                }
                // Ask the seeds again afterwards: they may have been called meanwhile.
                tokio::time::sleep(left).await;
                continue;
            }
            Decision::Join { seed, cluster_id } => return Course::Join { seed, cluster_id },
            Decision::Wait(obstacles) => told.tell(obstacles, readiness),
        }
        let is_starting = began.elapsed() < STARTING_TOGETHER;
        tokio::time::sleep(if is_starting { FIRST_PAUSE } else { PAUSE }).await;
    }
}

/// The obstacles that were last reported.
#[derive(Default)]
struct ObstacleLog {
    last: Vec<Obstacle>,
    at: Option<Instant>,
}

impl ObstacleLog {
    /// Reports the reason for waiting when it changes, and periodically.
    fn tell(&mut self, obstacles: Vec<Obstacle>, readiness: &Readiness) {
        let is_due = self.at.is_none_or(|at| at.elapsed() >= REMINDER);
        if !is_due && obstacles == self.last {
            return;
        }
        let waits_for: Vec<_> = obstacles.iter().map(ToString::to_string).collect();
        readiness.waits(format!("it waits for a cluster: {}", waits_for.join("; ")));
        for obstacle in &obstacles {
            if obstacle.is_expected() {
                info!("waiting for a cluster: {obstacle}");
            } else {
                warn!("waiting for a cluster: {obstacle}");
            }
        }
        self.last = obstacles;
        self.at = Some(Instant::now());
    }
}

/// Asks the broker at a seed's address to identify itself.
async fn see(peers: &Peers, seed: &Seed) -> (BrokerId, Seen) {
    let seen = match tokio::time::timeout(ANSWER_TIMEOUT, describe(peers, seed)).await {
        Ok(Ok(answer)) => Seen::Answered(answer),
        Ok(Err(error)) => Seen::Unreachable {
            cause: error.message,
        },
        Err(_) => Seen::Unreachable {
            cause: format!("no answer within {} s", ANSWER_TIMEOUT.as_secs()),
        },
    };
    (seed.broker, seen)
}

async fn describe(peers: &Peers, seed: &Seed) -> Result<Answer, ApiError> {
    let mut client = PeerServiceClient::new(peers.channel(seed.broker)?);
    let described = client.describe(DescribeRequest::default()).await;
    let described = described
        .map_err(|status| ApiError::from_status(&status))?
        .into_inner();
    let uuid = |bytes: &[u8]| {
        Uuid::from_slice(bytes).map_err(|_| {
            let problem = "it is not a broker of a supported version";
            ApiError::new(highwater_proto::Reason::InvalidRequest, problem)
        })
    };
    let optional = |bytes: &[u8]| match bytes {
        [] => Ok(None),
        bytes => uuid(bytes).map(Some),
    };
    let cluster_id = optional(&described.cluster_id)?;
    let caller = optional(&described.heard_cluster_id)?.map(|cluster_id| Stranger {
        broker: BrokerId(described.heard_broker_id),
        cluster_id,
        is_calling: described.is_hearing,
    });
    let seeds = ClusterConfig {
        seeds: described.seeds,
        ..ClusterConfig::default()
    };
    Ok(Answer {
        broker: BrokerId(described.broker_id),
        incarnation_id: uuid(&described.incarnation_id)?,
        cluster_id,
        caller,
        seeds: seeds.seeds(),
        is_empty: described.is_empty,
    })
}
