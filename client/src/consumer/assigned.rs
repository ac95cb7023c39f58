//! The partitions of a consumer as its caller sees them, in the order of the core's.

use std::collections::{BTreeSet, HashMap};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use highwater_proto::Offset;

pub(super) struct Assigned {
    pub(super) topic: Arc<str>,
    pub(super) partition: u32,
    /// Next offset to receive; `None` until something was received, or offsets without records were
    /// passed.
    pub(super) position: Option<Offset>,
    /// No longer read. The entry stays because the core identifies partitions by index.
    pub(super) is_released: bool,
}

#[derive(Default)]
pub(super) struct AssignedPartitions {
    all: Vec<Assigned>,
    /// By topic, each partition with its index in `all`. Those of a recreated topic repeat.
    places: HashMap<Arc<str>, BTreeSet<(u32, usize)>>,
}

impl AssignedPartitions {
    /// Starts to read a partition at `place`: its own earlier one, or the next.
    pub(super) fn set(&mut self, place: usize, topic: Arc<str>, partition: u32) {
        let of_topic = self.places.entry(Arc::clone(&topic)).or_default();
        of_topic.insert((partition, place));
        let assigned = Assigned {
            topic,
            partition,
            position: None,
            is_released: false,
        };
        match self.all.get_mut(place) {
            Some(earlier) => *earlier = assigned,
            None => self.all.push(assigned),
        }
    }

    pub(super) fn push(&mut self, topic: Arc<str>, partition: u32) {
        self.set(self.all.len(), topic, partition);
    }

    /// The index of a partition that is read.
    pub(super) fn place(&self, topic: &str, partition: u32) -> Option<usize> {
        let named = (self.places.get(topic)?).range((partition, 0)..=(partition, usize::MAX));
        let mut places = named.map(|(_, place)| *place);
        places.find(|place| !self.all[*place].is_released)
    }
}

impl Deref for AssignedPartitions {
    type Target = [Assigned];

    fn deref(&self) -> &[Assigned] {
        &self.all
    }
}

impl DerefMut for AssignedPartitions {
    fn deref_mut(&mut self) -> &mut [Assigned] {
        &mut self.all
    }
}
