//! Finds where the load of a repartitioned `load_first` table ends for a task that opens.
//!
//! A task reads such a table to its end before it looks up any event. The end of a repartition
//! topic is not enough for that, because changes may still wait in the topics before it, as after a
//! restart. So the load ends where the repartition topic does once those changes have passed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::StartOffset;

use super::offsets::{commit_in, fetch_commits};
use super::session::Session;
use crate::error::Result;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The last answer for each repartition topic, which the tasks that open together share.
#[derive(Default)]
pub(super) struct Loads(tokio::sync::Mutex<BTreeMap<Arc<str>, Load>>);

struct Load {
    /// It has the changes that were written before this time.
    asked_at: Duration,
    /// By partition.
    ends: Vec<u64>,
}

/// For one partition of each topic, the offset below which it has all changes that the `load_first`
/// topics have now.
pub(super) async fn ends(
    session: Arc<Session>,
    topics: Vec<Arc<str>>,
    partition: u32,
) -> Result<Vec<u64>> {
    if session.deployment.backfill.is_some() {
        // Its inputs have fixed ends, so the marks of the senders cannot be outdated.
        return Ok(vec![0; topics.len()]);
    }
    let opened_at = session.instance.now().elapsed;
    let mut loads = session.loads.0.lock().await;
    let mut all = Vec::new();
    for topic in topics {
        if loads.get(&topic).is_none_or(|it| it.asked_at < opened_at) {
            let asked_at = session.instance.now().elapsed;
            for earlier in session.plan().topics_before(&topic) {
                await_processing(&session, &earlier).await?;
            }
            let ends = ends_of(&session, &topic).await?;
            loads.insert(Arc::clone(&topic), Load { asked_at, ends });
        }
        all.push(loads[&topic].ends[partition as usize]);
    }
    Ok(all)
}

/// Waits until the app has committed the records that a topic has now.
async fn await_processing(session: &Session, topic: &str) -> Result<()> {
    let ends = ends_of(session, topic).await?;
    loop {
        let commits = fetch_commits(&session.instance).await?;
        let offset = |partition| commit_in(&commits, topic, partition).map_or(0, |it| it.offset.0);
        if (0..)
            .zip(&ends)
            .all(|(partition, end)| offset(partition) >= *end)
        {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn ends_of(session: &Session, topic: &str) -> Result<Vec<u64>> {
    let admin = session.instance.client.admin();
    let (_, partitions) = session.deployment.topics[topic];
    let mut ends = Vec::new();
    for partition in 0..partitions {
        // A repartition topic may not know yet that the sender's last transaction has committed.
        let end = if session.plan().is_moved(topic) {
            admin.high_watermark(topic, partition).await?
        } else {
            let found = admin.find_offset(topic, partition, StartOffset::Latest);
            found.await?.offset
        };
        ends.push(end.0);
    }
    Ok(ends)
}
