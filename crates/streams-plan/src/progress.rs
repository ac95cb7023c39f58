//! The metadata that an app commits with each offset.
//!
//! ```text
//! w1 <the task's watermark> <the partition's watermark> <whether the partition is live>
//! ```
//!
//! Any of these words may follow. A reader skips those that it does not know.
//!
//! ```text
//! s<ms>                          the partition's stream time: its greatest event time
//! r<ms>                          the later stream time that the clock or its writers imply
//! d<ms>                          the delay of a live partition
//! loading                        old events are being written to it
//! h<ms>                          the clock when the last such event was
//! e<epoch>                       the last upgrade whose new steps the task has filled
//! f<offset>,<watermark>,<epoch>  how far it has filled those of a later one
//! ```

use std::fmt;

/// What an app commits beside an offset. Times are milliseconds since 1970, and `i64::MIN` stands
/// for none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metadata {
    /// The task's watermark.
    pub task_watermark_ms: i64,
    /// The partition's watermark.
    pub watermark_ms: i64,
    /// The greatest event time in the partition.
    pub stream_time_ms: i64,
    /// A later stream time that the clock or the partition's writers imply.
    pub reached_ms: i64,
    /// If the partition is live, how far its events are behind the clock.
    pub delay_ms: Option<u64>,
    /// Old events are being written to it.
    pub is_loading: bool,
    /// The clock when the last such event was.
    pub loaded_at_ms: i64,
    /// That of the last [`Fill`](crate::Fill) that the task has finished.
    pub epoch: u64,
    /// How far it is in a later one.
    pub fill: Option<FillPlace>,
}

/// How far a task has read a partition once more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FillPlace {
    /// That of the [`Fill`](crate::Fill). The place says nothing about any other. Without one, it
    /// is in whichever fill comes next.
    pub epoch: Option<u64>,
    /// The offset of the next record.
    pub offset: u64,
    /// The partition's watermark there.
    pub watermark_ms: i64,
}

impl Metadata {
    /// That of a partition about which nothing is known.
    pub const NOTHING: Self = Self {
        task_watermark_ms: i64::MIN,
        watermark_ms: i64::MIN,
        stream_time_ms: i64::MIN,
        reached_ms: i64::MIN,
        delay_ms: None,
        is_loading: false,
        loaded_at_ms: i64::MIN,
        epoch: 0,
        fill: None,
    };

    /// `None` unless an app has written the text.
    pub fn parse(text: &str) -> Option<Self> {
        let mut words = text.strip_prefix("w1 ")?.split(' ');
        let mut all = Self {
            task_watermark_ms: words.next()?.parse().ok()?,
            watermark_ms: words.next()?.parse().ok()?,
            delay_ms: words.next()?.parse::<bool>().ok()?.then_some(0),
            ..Self::NOTHING
        };
        for word in words {
            match word.split_at_checked(1)? {
                ("d", ms) => all.delay_ms = Some(ms.parse().ok()?),
                ("s", ms) => all.stream_time_ms = ms.parse().ok()?,
                ("r", ms) => all.reached_ms = ms.parse().ok()?,
                ("h", ms) => all.loaded_at_ms = ms.parse().ok()?,
                ("e", epoch) => all.epoch = epoch.parse().ok()?,
                ("f", place) => {
                    let mut parts = place.split(',');
                    all.fill = Some(FillPlace {
                        offset: parts.next()?.parse().ok()?,
                        watermark_ms: parts.next()?.parse().ok()?,
                        epoch: parts.next().map(str::parse).transpose().ok()?,
                    });
                }
                _ => all.is_loading |= word == "loading",
            }
        }
        Some(all)
    }
}

impl fmt::Display for Metadata {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "w1 {} {}", self.task_watermark_ms, self.watermark_ms)?;
        match self.delay_ms {
            Some(ms) => write!(f, " true d{ms}")?,
            None if self.is_loading => f.write_str(" false loading")?,
            None => f.write_str(" false")?,
        }
        if self.stream_time_ms > i64::MIN {
            write!(f, " s{}", self.stream_time_ms)?;
        }
        if self.reached_ms > i64::MIN {
            write!(f, " r{}", self.reached_ms)?;
        }
        if self.loaded_at_ms > i64::MIN {
            write!(f, " h{}", self.loaded_at_ms)?;
        }
        if self.epoch > 0 {
            write!(f, " e{}", self.epoch)?;
        }
        if let Some(place) = self.fill {
            write!(f, " f{},{}", place.offset, place.watermark_ms)?;
            if let Some(epoch) = place.epoch {
                write!(f, ",{epoch}")?;
            }
        }
        Ok(())
    }
}

/// The metadata for an offset that a tool sets in place of one with `metadata`. Time begins anew,
/// and a fill goes on. It is empty unless an app has committed the old offset.
pub fn after_seek(metadata: &str) -> String {
    let kept = Metadata::parse(metadata).map(|old| Metadata {
        epoch: old.epoch,
        fill: old.fill,
        ..Metadata::NOTHING
    });
    kept.map(|kept| kept.to_string()).unwrap_or_default()
}

/// The epoch of the last fill that the task has finished. `None` unless an app has committed it.
pub fn filled_epoch(metadata: &str) -> Option<u64> {
    Some(Metadata::parse(metadata)?.epoch)
}
