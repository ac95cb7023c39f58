//! Learns from the group's offsets what all partitions of an input say about its time.

use std::convert::Infallible;
use std::time::Duration;

use super::Until;
use super::session::Session;
use crate::task::Progress;

const INTERVAL: Duration = Duration::from_secs(1);

/// Without an answer quiet partitions wait, and the tasks' own requests report the failure.
pub(super) async fn follow(session: &Session) -> Infallible {
    let (instance, plan) = (&session.instance, session.plan());
    if instance.until == Until::EndOfInput || !plan.stages.iter().any(|it| it.carries_time()) {
        return std::future::pending().await;
    }
    let admin = instance.client.admin();
    loop {
        if let Ok(commits) = admin.commits(&instance.settings.name).await {
            let partitions = commits.offsets.iter().filter_map(|(of, commit)| {
                let progress = Progress::parse(commit.offset.0, &commit.metadata)?;
                Some((&*of.topic, progress))
            });
            instance.board().topic_times = plan.topic_times(partitions);
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
