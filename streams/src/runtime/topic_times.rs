//! Learns from the group's offsets how far all instances have read, and what all partitions of an
//! input say about its time.

use std::convert::Infallible;
use std::time::Duration;

use super::Until;
use super::session::Session;
use crate::task::Progress;
use crate::topology::Stage;

/// How often the offsets are read if an operator waits for the frontier, and otherwise.
const FRONTIER_INTERVAL: Duration = Duration::from_millis(250);
const INTERVAL: Duration = Duration::from_secs(1);

/// Without an answer quiet partitions wait, and the tasks' own requests report the failure.
pub(super) async fn follow(session: &Session) -> Infallible {
    let (instance, plan) = (&session.instance, session.plan());
    let order_matters = plan.stages.iter().any(Stage::order_matters);
    let time_matters = plan.stages.iter().any(Stage::carries_time);
    if instance.until != Until::Stopped || !(order_matters || time_matters) {
        std::future::pending::<()>().await;
    }
    let interval = if order_matters {
        FRONTIER_INTERVAL
    } else {
        INTERVAL
    };
    let admin = instance.client.admin();
    let sources = plan.input_sources();
    loop {
        if let Ok(commits) = admin.commits(&instance.settings.name).await {
            let mut partitions = Vec::new();
            let mut board = instance.board();
            for (of, commit) in &commits.offsets {
                if let Some(source) = sources.get(&*of.topic)
                    && let Some(progress) = Progress::parse(commit.offset.0, &commit.metadata)
                {
                    let position = source.position_of(of.partition, &progress);
                    board.newest.note(&source.neighbours, position);
                    partitions.push((&*of.topic, progress));
                }
            }
            board.topic_times = plan.topic_times(partitions.into_iter());
        }
        tokio::time::sleep(interval).await;
    }
}
