//! Reports a loss whose extent is not known.
//!
//! A bucket that has lost its identity or the root of a point is being emptied, or has a lifecycle
//! rule. Either takes other objects too, so no point is trusted, and every partition is checked.

use highwater_controller::Feature;
use highwater_controller::backup::{BackupCommand, Damage};
use highwater_proto::CollectTree as _;
use tracing::warn;

use super::Parts;

impl Parts {
    /// Returns whether the controller has recorded the report, which needs feature level 10.
    pub(super) async fn report_wide_loss(&self, sign: &str) -> bool {
        let image = self.cluster.image();
        if !image.has_feature(Feature::SafeDefaults) {
            return false;
        }
        warn!(
            sign,
            "the bucket loses objects, so all partitions check theirs"
        );
        let partitions = image.client_topics().flat_map(|it| &it.partitions);
        let damage = Damage {
            points: image.backup().kept.iter().map(|it| it.id.number).collect(),
            groups: partitions.map(|it| it.group).collect_tree(),
            reads: false,
        };
        let command = BackupCommand::ReportDamage(damage);
        self.controller.ask(command.into()).await.is_ok()
    }
}
