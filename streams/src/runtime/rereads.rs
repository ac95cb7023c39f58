//! Finds the records that a reset makes the app read again, so that it skips their replayed copies.

use highwater_client::GroupCommits;
use highwater_streams_plan::{self as stored, RereadRange, topics};

use super::Instance;
use super::deployment::Catalog;
use crate::error::Result;

/// The ranges for the first plan after a reset, which has set `commits`. No replay runs before that
/// plan is stored, so they hold all copies whose originals get a second chance.
pub(super) async fn after_reset(
    instance: &Instance,
    plan: &stored::Plan,
    existing: &Catalog,
    commits: &GroupCommits,
) -> Result<Vec<RereadRange>> {
    let mut ranges = Vec::new();
    if !existing.contains_key(&topics::dead(&instance.settings.name)) {
        return Ok(ranges);
    }
    let admin = instance.client.admin();
    let inputs = plan.stages.iter().flat_map(|stage| &stage.inputs);
    for input in inputs.filter(|input| input.moved_format.is_none()) {
        let topic = &input.topic;
        let configs = admin.topic(topic).await?.configs;
        if !plan.skips_copies_in(topic, configs.get("cleanup.policy")) {
            continue;
        }
        for (at, commit) in commits
            .offsets
            .iter()
            .filter(|(at, _)| *at.topic == **topic)
        {
            let end = admin.high_watermark(topic, at.partition).await?;
            if commit.offset < end {
                ranges.push(RereadRange {
                    topic: topic.clone(),
                    partition: at.partition,
                    start: commit.offset.0,
                    end: end.0,
                });
            }
        }
    }
    Ok(ranges)
}
