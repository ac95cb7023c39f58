//! The topics for late events and dead letters.
//!
//! They may hold the only copy of a record, so they keep their records until somebody trims them.

use highwater_client::{ConfigChanges, NewTopic};
use highwater_streams_plan::topics;

use super::Instance;
use super::deployment::Catalog;
use super::written_topics::owned_topic;
use crate::error::Result;

/// The `retention.ms` that apps with a plan of version 1 give these topics: 7 days.
const EXPIRING_RETENTION_MS: &str = "604800000";

/// The late or the dead topic.
pub(super) fn new_topic(app: &str, name: &str) -> NewTopic {
    owned_topic(app, name)
        .partitions(1)
        .config("retention.ms", -1)
        .config("retention.bytes", -1)
}

/// Ends the expiry in topics that still have that retention. The app can run without this change,
/// so a refusal gets only a warning.
pub(super) async fn end_expiry(instance: &Instance, existing: &Catalog) {
    let app = &instance.settings.name;
    for name in [topics::late(app), topics::dead(app)] {
        if existing.contains_key(&name)
            && let Err(error) = end_expiry_of(instance, &name).await
        {
            let message = format!(
                "{name} may delete its records after 7 days, because the app cannot change that: \
                 {error}. Run `highwater topic alter {name} -c retention.ms=-1 --override-owner`"
            );
            instance.warn(&name, message);
        }
    }
}

async fn end_expiry_of(instance: &Instance, name: &str) -> Result<()> {
    let admin = instance.client.admin().override_owner();
    let configs = admin.topic_with_configs(name).await?.configs;
    let is_own = configs.get("owner") == Some(&instance.settings.name);
    let retention = configs.get("retention.ms");
    if is_own && retention.is_some_and(|ms| ms == EXPIRING_RETENTION_MS) {
        let changes = ConfigChanges::new().set("retention.ms", -1);
        admin.alter_topic(name, changes).await?;
    }
    Ok(())
}
