//! What the manual promises. Each record has a value of its own, and later ones have higher values.

use std::collections::{BTreeMap, BTreeSet};

use super::site::{Log, Site};

/// A broken promise.
pub(crate) type Verdict = Result<(), String>;

#[derive(Default)]
pub(crate) struct Oracle {
    /// What each group has read in each partition, or found deleted.
    pub(crate) read: BTreeMap<(String, u32), BTreeSet<u64>>,
    /// The groups that a drill has moved ahead in the standby.
    pub(crate) drilled: BTreeSet<String>,
    /// Records of which a note has said that no copy takes them.
    left_out: BTreeSet<u64>,
}

fn values(log: Option<&Log>) -> Vec<u64> {
    let records = log.map(Log::records).unwrap_or_default();
    records.into_iter().map(|(_, value)| value).collect()
}

impl Oracle {
    /// Takes in a note of a copy from `source` to `target`.
    pub(crate) fn hear(&mut self, note: &str, source: &Site, target: &Site) {
        let numbers = note.split(|it: char| !it.is_ascii_digit());
        let numbers = Vec::from_iter(numbers.filter_map(|it| it.parse::<u64>().ok()));
        let (site, index, offsets) = match numbers[..] {
            [index, first, last] if note.contains("They stay") => (target, index, first..last + 1),
            [index, first, last] if note.contains("were not replicated") => {
                (source, index, first..last + 1)
            }
            _ => return,
        };
        let log = &site.logs()[usize::try_from(index).unwrap()];
        let named = (log.records().into_iter()).filter(|(at, _)| offsets.contains(at));
        self.left_out.extend(named.map(|(_, value)| value));
    }

    /// At any time: no record is there twice, and no group is past one that it has not read.
    pub(crate) fn check_site(&self, site: &Site, is_active: bool) -> Verdict {
        let logs = site.logs();
        for (index, log) in logs.iter().enumerate() {
            let all = values(Some(log));
            if BTreeSet::from_iter(&all).len() < all.len() {
                return Err(format!("doubled: partition {index} has {all:?}"));
            }
        }
        for (group, commits) in &site.data.borrow().groups {
            if !is_active && self.drilled.contains(group) {
                continue;
            }
            for (name, commit) in commits {
                let index = name.partition as usize;
                let read = self.read.get(&(group.clone(), name.partition));
                for (offset, value) in logs[index].readable() {
                    if offset < commit.offset && !read.is_some_and(|read| read.contains(&value)) {
                        return Err(format!("skipped: group {group} is past record {value}"));
                    }
                }
                if commit.offset > logs[index].end {
                    return Err(format!("skipped: group {group} is past the end of {index}"));
                }
            }
        }
        Ok(())
    }

    /// After a copy that exits with 0: the target has the source's records, in their order.
    pub(crate) fn check_copy(&self, source: &Site, target: &Site) -> Verdict {
        let copies = target.logs();
        for (index, log) in source.logs().iter().enumerate() {
            let (copies, mut before) = (values(copies.get(index)), None);
            for (_, value) in log.readable() {
                match copies.iter().position(|it| *it == value) {
                    None if self.left_out.contains(&value) => {}
                    None => return Err(format!("missing: record {value} of partition {index}")),
                    at if at < before => return Err(format!("reordered: record {value}")),
                    at => before = at,
                }
            }
        }
        Ok(())
    }

    /// After such a copy, where both sides have had the same records: no group reads one again.
    pub(crate) fn check_groups(&self, source: &Site, target: &Site) -> Verdict {
        let (originals, copies) = (source.logs(), target.logs());
        for (group, commits) in &source.data.borrow().groups {
            for (name, commit) in commits {
                let (data, index) = (target.data.borrow(), name.partition as usize);
                let Some(copy) = data.groups.get(group).and_then(|it| it.get(name)) else {
                    return Err(format!("forgotten: group {group} in partition {index}"));
                };
                let before = |log: &Log, offset| log.records().partition_point(|it| it.0 < offset);
                let (from, to) = (&originals[index], &copies[index]);
                // A group that was raised to the start has read only up to where it was before.
                let raised_from = commit.metadata.rsplit_once(" from ");
                let read = raised_from.map_or(commit.offset, |(_, it)| it.parse().unwrap());
                // That is only an upper bound once the checkpoints of deleted copies are trimmed.
                let all_read = self.read.get(&(group.clone(), name.partition));
                let mut ahead = to.records().into_iter().filter(|it| it.0 >= copy.offset);
                // Records that once stayed behind hold a group back, even if copied later.
                let last = target.checkpoint(index);
                if values(Some(from)) == values(Some(to))
                    && last.is_some_and(|last| last.history.unshared.is_empty())
                    && ahead.any(|it| all_read.is_some_and(|all| all.contains(&it.1)))
                    && commit.offset >= from.start
                    && before(to, copy.offset.max(to.start)) < before(from, read)
                {
                    return Err(format!("rewound: group {group} in partition {index}"));
                }
            }
        }
        Ok(())
    }

    /// Between two Highwater clusters, unless somebody has asked for other offsets: a record has
    /// the same offset in both.
    pub(crate) fn check_offsets(east: &Site, west: &Site) -> Verdict {
        for (ours, theirs) in east.logs().iter().zip(west.logs()) {
            let theirs = theirs.records();
            for (offset, value) in ours.records() {
                if theirs.iter().any(|it| it.1 == value && it.0 != offset) {
                    return Err(format!("moved: record {value} has another offset"));
                }
            }
        }
        Ok(())
    }

    /// After a promotion of such a cluster: no reader with an offset from the `former` cluster
    /// skips a new record.
    pub(crate) fn check_promoted(former: &Site, promoted: &Site) -> Verdict {
        for (index, (old, new)) in former.logs().iter().zip(promoted.logs()).enumerate() {
            let last = old.records().pop();
            if last.is_some_and(|(offset, _)| offset >= new.end) {
                return Err(format!(
                    "reused: partition {index} continues at {}",
                    new.end
                ));
            }
        }
        Ok(())
    }
}
