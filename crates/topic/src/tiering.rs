//! What a topic keeps in object storage, and what on the brokers' disks.

use crate::TopicConfig;

/// Kafka's value for a local limit that is the same as that of retention.
const AS_RETENTION: i64 = -2;

/// Kafka's topic configs for tiered storage. They act only in a cluster with a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tiering {
    /// `remote.storage.enable`; `None`: as the brokers' configuration says.
    pub is_enabled: Option<bool>,
    /// `remote.log.copy.disable`.
    pub is_copy_disabled: bool,
    /// `remote.log.delete.on.disable`.
    pub deletes_on_disable: bool,
    /// `local.retention.ms`; negative: records stay on the brokers while they are retained.
    pub local_ms: i64,
    /// `local.retention.bytes`, likewise.
    pub local_bytes: i64,
}

impl Default for Tiering {
    fn default() -> Self {
        Self {
            is_enabled: None,
            is_copy_disabled: false,
            deletes_on_disable: false,
            local_ms: AS_RETENTION,
            local_bytes: AS_RETENTION,
        }
    }
}

impl Tiering {
    /// Whether the topic asks for the bucket. `by_default` holds if it does not say.
    pub fn is_uploaded(&self, by_default: bool) -> bool {
        self.is_enabled.unwrap_or(by_default) && !self.is_copy_disabled
    }

    /// Whether a local limit is set.
    pub fn has_local_limit(&self) -> bool {
        self.local_ms >= 0 || self.local_bytes >= 0
    }
}

impl TopicConfig {
    /// Whether records are uploaded and may leave the brokers' disks. `by_default` holds for a
    /// topic that does not say.
    pub fn is_tiered(&self, by_default: bool) -> bool {
        self.tiering.is_uploaded(by_default) && !self.cleanup.compact
    }

    /// Whether points have its records. Unless it says otherwise, they have those of an app's
    /// topic: its state must fit the offsets of its group.
    pub fn is_backed_up(&self, by_default: bool) -> bool {
        self.tiering
            .is_uploaded(by_default || self.belongs_to_app())
    }

    /// The [local](Self::local) limits, if uploaded records beyond them are deleted instead of
    /// evicted.
    pub fn limits_of_uploaded(&self) -> Option<Self> {
        let trims = self.tiering.is_enabled == Some(false) && self.tiering.deletes_on_disable;
        (trims && self.cleanup.delete).then(|| self.local())
    }

    /// The same configuration with the local limits in place of those of retention.
    #[must_use]
    pub fn local(&self) -> Self {
        let mut local = self.clone();
        local.cleanup.delete = true;
        local.retention_ms = self.tiering.local_ms.try_into().ok();
        local.retention_bytes = self.tiering.local_bytes.try_into().ok();
        local
    }
}
