//! How to run a seed.

use std::fmt;

use super::bug::Bug;

/// How to run a seed. It is displayed as the flags of `sim` that repeat the run.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Prints each event as it happens.
    pub prints: bool,
    /// A bug to plant.
    pub bug: Option<Bug>,
    /// Leaves out transactions, members of groups and compaction, for a seed that was red without
    /// them.
    pub is_plain: bool,
    /// Adds a cached partition and power losses, and leaves out failing and damaged disks.
    pub caches: bool,
    /// Adds processes that start on a copy of a running broker's disk.
    pub clones: bool,
    /// Runs the controller and its balancer, and leaves out failing and damaged disks.
    pub managed: bool,
    /// The numbers of the seed's perils that happen; `None`: all.
    pub only_perils: Option<Vec<u32>>,
}

impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flags = [
            (self.is_plain, " --plain"),
            (self.caches, " --cached"),
            (self.clones, " --cloned"),
            (self.managed, " --managed"),
        ];
        for (_, flag) in flags.into_iter().filter(|(is_set, _)| *is_set) {
            f.write_str(flag)?;
        }
        if let Some(bug) = self.bug {
            write!(f, " --bug {bug:?}")?;
        }
        match &self.only_perils {
            None => Ok(()),
            Some(only) if only.is_empty() => f.write_str(" --perils none"),
            Some(only) => {
                let numbers = Vec::from_iter(only.iter().map(u32::to_string));
                write!(f, " --perils {}", numbers.join(","))
            }
        }
    }
}
