//! Topics with the config `owner`. This guards an app's state and a mirror's copies against
//! mistakes; it is not access control, since any request may override it. No request may change
//! the schema registry's topic.

use highwater_controller::SCHEMAS_TOPIC_ID;
use highwater_proto::{ApiError, Reason, TopicId};
use highwater_topic::TopicConfig;

/// Whether a request respects the owners of topics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Ownership {
    #[default]
    Respect,
    Override,
}

impl Ownership {
    pub fn overridden_if(is_overridden: bool) -> Self {
        if is_overridden {
            Self::Override
        } else {
            Self::Respect
        }
    }

    /// Refuses a change of a topic that belongs to another group than `group`.
    pub(super) fn check(
        self,
        (topic, id): (&str, TopicId),
        config: &TopicConfig,
        group: Option<&str>,
    ) -> Result<(), ApiError> {
        match config.owner.as_deref() {
            _ if id == SCHEMAS_TOPIC_ID => {
                let message = format!(
                    "topic {topic} holds the schema registry, and only its replicas can be \
                     changed: for its contents, see `highwater schema`"
                );
                Err(ApiError::new(Reason::PolicyViolation, message))
            }
            Some(owner) if self == Self::Respect && config.is_mirrored() => {
                let message = format!(
                    "topic {topic} is a copy that follows another cluster, so only `highwater \
                     import` may change it; to promote it, run `highwater import --finish \
                     {topic}`; to alter, trim or delete it anyway, use `--override-owner` \
                     (`override_owner`)"
                );
                Err(ApiError::new(Reason::PolicyViolation, message).with("owner", owner))
            }
            Some(owner) if self == Self::Respect && group != Some(owner) => {
                let message = format!(
                    "topic {topic} belongs to the app {owner}, and changing it can corrupt the \
                     app's state; to do it anyway, use `--override-owner` (`override_owner`)"
                );
                Err(ApiError::new(Reason::PolicyViolation, message).with("owner", owner))
            }
            _ => Ok(()),
        }
    }
}
