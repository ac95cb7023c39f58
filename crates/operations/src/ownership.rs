//! Topics with the config `owner`. This guards an app's state against mistakes; it is not access
//! control, since any request may override it.

use highwater_proto::{ApiError, Reason};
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
        topic: &str,
        config: &TopicConfig,
        group: Option<&str>,
    ) -> Result<(), ApiError> {
        match config.owner.as_deref() {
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
