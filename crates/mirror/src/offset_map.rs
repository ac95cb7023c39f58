//! The relation between offsets in the source and in the target.

/// A record whose offsets in both partitions are stated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Anchor {
    pub(crate) source: u64,
    pub(crate) target: u64,
}

impl Anchor {
    /// A record that has kept its offset.
    pub(crate) fn same(offset: u64) -> Self {
        Self {
            source: offset,
            target: offset,
        }
    }
}

/// Maps offsets from its first anchor on. After an anchor both offsets rise in step, until the next
/// anchor skips a gap in the source. The last run has no end.
///
/// Invariant: there is at least one anchor, target offsets rise, and source offsets rise faster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OffsetMap {
    anchors: Vec<Anchor>,
}

impl OffsetMap {
    pub(crate) fn new(first: Anchor) -> Self {
        Self {
            anchors: vec![first],
        }
    }

    /// `None` if the anchors violate the invariant.
    pub(crate) fn from_anchors(anchors: Vec<Anchor>) -> Option<Self> {
        let skips_a_gap = |a: &Anchor, b: &Anchor| {
            a.target < b.target && b.source.saturating_sub(a.source) > b.target - a.target
        };
        (!anchors.is_empty() && anchors.is_sorted_by(skips_a_gap)).then_some(Self { anchors })
    }

    pub(crate) fn anchors(&self) -> &[Anchor] {
        &self.anchors
    }

    pub(crate) fn first(&self) -> Anchor {
        self.anchors[0]
    }

    /// The part from the offset `target` on, which is not before the first anchor.
    pub(crate) fn starting_at(&self, target: u64) -> Self {
        let source = self.to_source(target);
        let later = self.anchors.iter().filter(|at| at.target > target);
        let mut anchors = vec![Anchor { source, target }];
        anchors.extend(later);
        Self { anchors }
    }

    /// Adds the next record.
    pub(crate) fn push(&mut self, record: Anchor) {
        if self.to_source(record.target) != record.source {
            self.anchors.push(record);
        }
    }

    /// The source offset of the record at `target`, or of the first anchor if that is later.
    pub(crate) fn to_source(&self, target: u64) -> u64 {
        let after = self.anchors.partition_point(|at| at.target <= target);
        let Some(anchor) = self.anchors[..after].last() else {
            return self.first().source;
        };
        anchor.source.saturating_add(target - anchor.target)
    }

    /// The target offset of the first record at or after `source`.
    pub(crate) fn to_target(&self, source: u64) -> u64 {
        let after = self.anchors.partition_point(|at| at.source <= source);
        let Some(anchor) = self.anchors[..after].last() else {
            return self.first().target;
        };
        let run_end = self.anchors.get(after).map_or(u64::MAX, |next| next.target);
        run_end.min(anchor.target.saturating_add(source - anchor.source))
    }

    /// Whether this map says the same as `later` about all its records before the target offset
    /// `end`.
    pub(crate) fn agrees_with(&self, later: &Self, end: u64) -> bool {
        let records = later.first().target..end;
        let anchors = self.anchors.iter().chain(&later.anchors);
        anchors
            .filter(|anchor| records.contains(&anchor.target))
            .all(|anchor| self.to_source(anchor.target) == later.to_source(anchor.target))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(first_target: u64, sources: &[u64]) -> OffsetMap {
        let records = sources.iter().zip(first_target..);
        let mut records = records.map(|(&source, target)| Anchor { source, target });
        let mut map = OffsetMap::new(records.next().unwrap());
        records.for_each(|record| map.push(record));
        map
    }

    #[test]
    fn an_offset_in_a_gap_translates_to_the_next_record() {
        let map = map(0, &[10, 11, 15, 17, 18]);
        assert_eq!(map.anchors().len(), 3);
        let targets: Vec<_> = (9..20).map(|source| map.to_target(source)).collect();
        assert_eq!(targets, [0, 0, 1, 2, 2, 2, 2, 3, 3, 4, 5]);
    }

    #[test]
    fn maps_agree_only_if_neither_has_a_gap_of_its_own() {
        let stored = map(0, &[10, 11, 15]);
        assert!(stored.agrees_with(&map(1, &[11]), 2));
        assert!(stored.agrees_with(&map(1, &[11, 15, 16]), 4));
        assert!(!stored.agrees_with(&map(1, &[11, 12]), 3));
        assert!(!stored.agrees_with(&map(2, &[15, 17]), 4));
    }
}
