//! The configs that groups set. They belong to an id: they may be set before its group exists, and
//! outlive it.

use std::sync::{Arc, LazyLock};

use highwater_topic::ShareConfig;
use highwater_topic::config_keys::{Configuration as _, Overrides};

use super::shared_map::SharedMap;

/// Upper bound on the tags and lengths of a group, or of one config, in a snapshot.
const FRAME_BYTES: usize = 9;

/// A change of a group's configs, all or none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterGroupConfigs {
    /// The group's id.
    pub group: String,
    /// Configs to set.
    pub set: Overrides,
    /// Configs to return to their default, unless they are in `set`.
    pub unset: Vec<String>,
    /// Check only.
    pub validate_only: bool,
}

/// The groups that set at least one config.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct GroupConfigs {
    by_id: SharedMap<String, Arc<ConfiguredGroup>>,
    pub(super) count: usize,
    /// Upper bound on their size in a snapshot.
    pub(super) bytes: usize,
}

#[derive(Debug, PartialEq, Eq)]
struct ConfiguredGroup {
    id: String,
    overrides: Overrides,
    share: Arc<ShareConfig>,
}

impl GroupConfigs {
    pub(super) fn overrides(&self, group: &str) -> Option<&Overrides> {
        self.by_id.get(group).map(|it| &it.overrides)
    }

    pub(super) fn share(&self, group: &str) -> Arc<ShareConfig> {
        static DEFAULT: LazyLock<Arc<ShareConfig>> = LazyLock::new(Arc::default);
        Arc::clone(self.by_id.get(group).map_or(&*DEFAULT, |it| &it.share))
    }

    /// Each group's id and configs. Equal values give the same order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&String, &Overrides)> {
        self.by_id.values().map(|it| (&it.id, &it.overrides))
    }

    /// Replaces all configs of a group.
    pub(super) fn set(&mut self, group: &str, overrides: &Overrides) {
        let id = group.to_owned();
        if let Some(before) = self.by_id.remove(&id) {
            self.count -= 1;
            self.bytes -= before.bytes();
        }
        if overrides.is_empty() {
            return;
        }
        let configured = ConfiguredGroup {
            id: id.clone(),
            overrides: overrides.clone(),
            share: Arc::new(ShareConfig::resolve(overrides)),
        };
        self.count += 1;
        self.bytes += configured.bytes();
        self.by_id.insert(id, Arc::new(configured));
    }
}

impl ConfiguredGroup {
    fn bytes(&self) -> usize {
        let configs = self.overrides.iter();
        let configs = configs.map(|(name, value)| FRAME_BYTES + name.len() + value.len());
        FRAME_BYTES + self.id.len() + configs.sum::<usize>()
    }
}
