//! Which of the records that arrive are wanted, and when there are no more to wait for.

use highwater_commands::positions::Position;

/// The remaining limits on reading a topic.
#[derive(Debug)]
pub(crate) struct ConsumeLimits {
    /// Records still to come (`-n`); none: any number.
    remaining: Option<u64>,
    /// By the number of the partition, since this is looked at for each record; none: not asked
    /// for.
    partitions: Vec<Option<Range>>,
    /// Partitions whose end is not reached; only counted down if there is an end (`-e`).
    open_partitions: usize,
    /// Whether partitions that were not named are wanted, too: they were made later.
    wants_new: bool,
}

/// The offsets wanted of a partition.
#[derive(Debug)]
struct Range {
    from: u64,
    /// First offset that is not wanted any more; none: all to come.
    end: Option<u64>,
    /// The most records between the two.
    records: Option<u64>,
    /// Whether more records are expected from it.
    is_open: bool,
}

impl ConsumeLimits {
    /// Reads from `positions`, at most `count` records. With `until_end`, stops at the ends seen
    /// when the positions were looked up.
    pub(crate) fn new(positions: &[Position], count: Option<u64>, until_end: bool) -> Self {
        let range = |position: &Position| {
            // Do not wait for an end if all records before it are deleted.
            let from = position.offset.max(position.held.start);
            let end = until_end.then_some(position.held.end);
            let is_open = end.is_none_or(|end| from < end);
            let records = end.map(|end| position.losses.records_in(from..end));
            Range {
                from,
                end,
                records,
                is_open,
            }
        };
        let mut partitions = Vec::new();
        for position in positions {
            let place = position.partition as usize;
            if partitions.len() <= place {
                partitions.resize_with(place + 1, || None);
            }
            partitions[place] = Some(range(position));
        }
        Self {
            remaining: count,
            open_partitions: partitions
                .iter()
                .flatten()
                .filter(|range| range.is_open)
                .count(),
            partitions,
            wants_new: false,
        }
    }

    /// Wants all of the partitions that are made later, too.
    pub(crate) fn and_new_partitions(mut self) -> Self {
        self.wants_new = true;
        self
    }

    /// The maximum number of records to read; `None` if unbounded.
    pub(crate) fn total(&self) -> Option<u64> {
        match (self.remaining, self.records_before_end()) {
            (Some(remaining), Some(held)) => Some(remaining.min(held)),
            (remaining, held) => remaining.or(held),
        }
    }

    /// The most records between the positions and the ends; `None` if there is no end.
    pub(crate) fn records_before_end(&self) -> Option<u64> {
        let mut ranges = self.partitions.iter().flatten();
        ranges.try_fold(0_u64, |held, range| {
            Some(held.saturating_add(range.records?))
        })
    }

    /// Whether reading stops at the ends of the partitions.
    pub(crate) fn has_end(&self) -> bool {
        let mut ranges = self.partitions.iter().flatten();
        ranges.next().is_some_and(|range| range.end.is_some())
    }

    /// Whether nothing more is wanted.
    pub(crate) fn is_satisfied(&self) -> bool {
        self.remaining == Some(0) || self.is_at_end()
    }

    /// Whether every partition was read to its end.
    pub(crate) fn is_at_end(&self) -> bool {
        self.open_partitions == 0
    }

    /// Whether anything is wanted of `partition`.
    pub(crate) fn reads(&self, partition: u32) -> bool {
        self.range(partition).is_some_and(|range| range.is_open)
    }

    /// Whether the record at `offset` of `partition` is within the limits.
    fn wants(&self, partition: u32, offset: u64) -> bool {
        if self.remaining == Some(0) {
            return false;
        }
        match self.range(partition) {
            Some(range) => offset >= range.from && range.end.is_none_or(|end| offset < end),
            None => self.wants_new,
        }
    }

    /// The same, and notes that the record was read. Records of a partition are shown in order.
    pub(crate) fn admit(&mut self, partition: u32, offset: u64) -> bool {
        let is_wanted = self.wants(partition, offset);
        self.reach(partition, offset + 1);
        is_wanted
    }

    /// Counts an admitted record towards `-n`.
    pub(crate) fn count_one(&mut self) {
        if let Some(remaining) = &mut self.remaining {
            *remaining -= 1;
        }
    }

    /// Admits and counts a record.
    pub(crate) fn take(&mut self, partition: u32, offset: u64) -> bool {
        let is_wanted = self.admit(partition, offset);
        if is_wanted {
            self.count_one();
        }
        is_wanted
    }

    /// Reading has come to `position(partition)` in each partition, whether by a record or not: the
    /// last offsets need not hold one.
    pub(crate) fn reach_all(&mut self, position: impl Fn(u32) -> Option<u64>) {
        for partition in (0..).take(self.partitions.len()) {
            let awaits_end = |range: &Range| range.is_open && range.end.is_some();
            if self.range(partition).is_some_and(awaits_end)
                && let Some(position) = position(partition)
            {
                self.reach(partition, position);
            }
        }
    }

    /// Records that a partition has been read up to `position`.
    pub(crate) fn reach(&mut self, partition: u32, position: u64) {
        let range = self.partitions.get_mut(partition as usize);
        if let Some(Some(range)) = range
            && range.is_open
            && range.end.is_some_and(|end| position >= end)
        {
            range.is_open = false;
            self.open_partitions -= 1;
        }
    }

    fn range(&self, partition: u32) -> Option<&Range> {
        self.partitions.get(partition as usize)?.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use highwater_commands::offset_spec::HeldOffsets;

    fn position(partition: u32, offset: u64, end: u64) -> Position {
        Position {
            partition,
            held: HeldOffsets { start: 0, end },
            losses: highwater_client::Losses::default(),
            offset,
        }
    }

    #[test]
    fn without_limits_it_is_never_satisfied() {
        let mut limits = ConsumeLimits::new(&[position(0, 5, 7)], None, false);
        assert!(limits.take(0, 5) && limits.take(0, 6) && limits.take(0, 7));
        assert!(!limits.is_satisfied());
    }

    #[test]
    fn a_count_is_over_all_partitions() {
        let mut limits =
            ConsumeLimits::new(&[position(0, 0, 9), position(1, 0, 9)], Some(2), false);
        assert!(limits.take(0, 0) && limits.take(1, 0));
        assert!(limits.is_satisfied());
        assert!(!limits.take(1, 1));
        assert!(ConsumeLimits::new(&[position(0, 0, 9)], Some(0), false).is_satisfied());
    }

    #[test]
    fn each_partition_has_its_end() {
        let mut limits = ConsumeLimits::new(&[position(0, 0, 2), position(1, 3, 4)], None, true);
        assert!(limits.take(0, 0) && limits.take(0, 1));
        assert!(!limits.is_satisfied());
        assert!(!limits.take(0, 2), "it came later");
        assert!(limits.take(1, 3));
        assert!(limits.is_satisfied());
    }

    #[test]
    fn an_end_without_a_record_before_it_is_reached_all_the_same() {
        let mut limits = ConsumeLimits::new(&[position(0, 0, 4), position(2, 0, 9)], None, true);
        assert!(limits.take(0, 0));
        limits.reach_all(|partition| (partition == 0).then_some(3));
        assert!(limits.reads(0) && limits.reads(2));
        limits.reach_all(|partition| (partition == 0).then_some(4));
        assert!(!limits.reads(0) && !limits.is_satisfied());
        assert!(!limits.take(2, 11), "a record behind the end is past it");
        assert!(limits.is_satisfied());
    }

    #[test]
    fn partitions_with_nothing_to_read_are_not_waited_for() {
        let nothing = [position(0, 0, 0), position(1, 7, 7), position(2, 9, 4)];
        assert!(ConsumeLimits::new(&nothing, None, true).is_satisfied());
        assert!(!ConsumeLimits::new(&nothing, None, true).reads(0));
        let all = ConsumeLimits::new(&nothing, None, false);
        assert!(all.reads(0) && !all.is_satisfied());
    }

    #[test]
    fn an_end_below_which_all_is_gone_is_not_waited_for() {
        let mut trimmed = position(0, 2, 7);
        trimmed.held.start = 7;
        assert!(ConsumeLimits::new(&[trimmed], None, true).is_satisfied());
    }

    #[test]
    fn the_total_is_known_where_there_is_a_count_or_an_end() {
        let held = [position(0, 0, 9), position(1, 4, 9)];
        assert_eq!(ConsumeLimits::new(&held, None, false).total(), None);
        assert_eq!(ConsumeLimits::new(&held, Some(20), false).total(), Some(20));
        assert_eq!(ConsumeLimits::new(&held, None, true).total(), Some(14));
        assert_eq!(ConsumeLimits::new(&held, Some(20), true).total(), Some(14));
        assert_eq!(ConsumeLimits::new(&held, Some(3), true).total(), Some(3));
    }

    #[test]
    fn what_is_made_later_is_wanted_whole_where_it_is_wanted_at_all() {
        let limits = || ConsumeLimits::new(&[position(0, 5, 7)], Some(2), false);
        assert!(!limits().take(1, 0));
        let mut limits = limits().and_new_partitions();
        assert!(limits.take(1, 0) && !limits.take(0, 4) && limits.take(3, 0));
        assert!(limits.is_satisfied());
    }

    #[test]
    fn what_stands_below_the_position_is_skipped() {
        let mut limits = ConsumeLimits::new(&[position(0, 9, 4)], None, false);
        assert!(!limits.take(0, 4));
        assert!(limits.take(0, 9));
        assert!(!limits.take(1, 9), "not asked for");
    }
}
