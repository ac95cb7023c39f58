//! What is committed for an input partition: its offset, and watermarks as the offset's metadata.
//!
//! ```text
//! w1 <the task's watermark> <the partition's watermark> <whether the partition is live>
//! ```

use crate::Time;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) offset: u64,
    pub(super) task_watermark: Time,
    pub(super) watermark: Time,
    pub(super) is_live: bool,
}

impl Progress {
    pub(crate) fn start(offset: u64) -> Self {
        Self {
            offset,
            task_watermark: Time::MIN,
            watermark: Time::MIN,
            is_live: false,
        }
    }

    /// An offset that a tool has set has no watermarks, so time begins again there.
    pub(crate) fn parse(offset: u64, metadata: &str) -> Self {
        let parsed = || {
            let mut words = metadata.strip_prefix("w1 ")?.split(' ');
            Some(Self {
                offset,
                task_watermark: Time::from_millis(words.next()?.parse().ok()?),
                watermark: Time::from_millis(words.next()?.parse().ok()?),
                is_live: words.next()?.parse().ok()?,
            })
        };
        parsed().unwrap_or(Self::start(offset))
    }

    pub(crate) fn metadata(&self) -> String {
        let (task, own) = (self.task_watermark.as_millis(), self.watermark.as_millis());
        format!("w1 {task} {own} {}", self.is_live)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_is_stable_and_foreign_metadata_is_ignored() {
        assert_eq!(
            Progress::parse(7, "w1 -5 9 true").metadata(),
            "w1 -5 9 true"
        );
        assert_eq!(Progress::parse(7, "set by hand"), Progress::start(7));
    }
}
