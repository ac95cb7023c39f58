//! The objects that this broker has just read back from its bucket.
//!
//! That proves more than a read of their footers, so an eviction that follows soon needs none.

use std::collections::HashMap;
use std::time::Duration;

use highwater_partition::remote::Object;
use tokio::time::Instant;

/// Looks for which a read-back counts. A checked segment waits half as long for its checkpoint.
const LOOKS: u32 = 60;

/// When each was read back and what it lists, by its path.
pub(super) struct ReadBack {
    objects: HashMap<String, (Instant, Vec<Object>)>,
    lasts: Duration,
}

impl ReadBack {
    /// `period` is the interval between looks.
    pub(super) fn new(period: Duration) -> Self {
        Self {
            objects: HashMap::new(),
            lasts: period * LOOKS,
        }
    }

    /// `listed` is empty for a chunk.
    pub(super) fn note(&mut self, object: &Object, listed: Vec<Object>, now: Instant) {
        self.objects.insert(object.to_string(), (now, listed));
    }

    /// What an object lists, if its read-back counts.
    pub(super) fn listed_in(&self, object: &Object, now: Instant) -> Option<Vec<Object>> {
        let (at, listed) = self.objects.get(&object.to_string())?;
        (now < *at + self.lasts).then(|| listed.clone())
    }

    pub(super) fn forget_old(&mut self, now: Instant) {
        let lasts = self.lasts;
        self.objects.retain(|_, (at, _)| now < *at + lasts);
    }
}

#[cfg(test)]
mod tests {
    use highwater_proto::internal::v1 as wire;

    use super::*;

    fn object(level: u32, number: u64) -> Object {
        let span = wire::RemoteSpan {
            end_offset: 1,
            end_bytes: 1_000,
            frames: 1,
            ..Default::default()
        };
        let object = wire::RemoteObject {
            folder: "a".to_owned(),
            number,
            level,
            span: Some(span),
            footer_bytes: 1,
            ..Default::default()
        };
        Object::decode(object, None).unwrap()
    }

    #[test]
    fn a_read_back_counts_for_its_own_object_and_only_for_a_while() {
        let (period, start) = (Duration::from_secs(1), Instant::now());
        let (mut read_back, end) = (ReadBack::new(period), start + period * LOOKS);
        let (chunk, page) = (object(0, 0), object(1, 1));
        read_back.note(&page, vec![chunk.clone()], start);
        read_back.forget_old(end - period);
        assert_eq!(read_back.listed_in(&chunk, start), None);
        assert_eq!(read_back.listed_in(&page, end - period), Some(vec![chunk]));
        assert_eq!(read_back.listed_in(&page, end), None);
        read_back.forget_old(end);
        assert!(read_back.objects.is_empty());
    }
}
