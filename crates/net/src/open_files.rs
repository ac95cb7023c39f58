//! The limit on open files, and its reserve.
//!
//! Connections and the data directory share one limit on file handles. Many clients must not use up
//! the handles that a partition needs for its next file. So connections that would use the reserve
//! are closed at once, and their clients retry or go elsewhere. The storage keeps a few more in
//! reserve (`storage/src/fs/spares.rs`), because other code opens files without this check.

use std::os::fd::AsRawFd;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// File handles that connections must leave free. [`KEPT_PART`] lowers this for low limits.
const KEPT_FILES: u64 = 128;
/// The kept handles are at most the limit divided by this.
const KEPT_PART: u64 = 8;
/// Connections from other brokers must leave the kept handles divided by this.
const KEPT_FROM_BROKERS_PART: u64 = 4;

/// The kind of caller that asks for a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// A client, or a probe.
    Client,
    /// Another broker. Partitions stall without its connection.
    Broker,
}

/// Whether the connection that was just accepted leaves enough file handles over.
pub(crate) fn leaves_enough(accepted: &impl AsRawFd, claim: Claim) -> bool {
    let number = u64::try_from(accepted.as_raw_fd()).unwrap_or(0);
    let limit = getrlimit(Resource::Nofile).current;
    limit.is_none_or(|limit| may_have(number, limit, claim))
}

/// The system gives the lowest number that is free: all below `number` are in use.
fn may_have(number: u64, limit: u64, claim: Claim) -> bool {
    let kept = KEPT_FILES.min(limit / KEPT_PART);
    let kept = match claim {
        Claim::Client => kept,
        Claim::Broker => kept / KEPT_FROM_BROKERS_PART,
    };
    number < limit - kept
}

/// Raises the open file limit to the system's maximum. Shells default to 1024 for old programs that
/// use `select`. A broker needs one file per recently written partition and one per connection.
/// This is for broker programs; a program that embeds a broker decides for itself.
///
/// Returns the limit in force; `None`: none.
pub fn raise_open_file_limit() -> Option<u64> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    match setrlimit(Resource::Nofile, raised) {
        Ok(()) => maximum,
        Err(error) => {
            tracing::warn!(%error, ?current, "the limit of open files cannot be raised");
            current
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_the_last_handles_to_the_storage() {
        let most = |limit, claim| (0..limit).filter(|n| may_have(*n, limit, claim)).count();
        assert_eq!(most(1024, Claim::Client), 896);
        assert_eq!(most(1024, Claim::Broker), 992);
        assert_eq!(most(64, Claim::Client), 56);
        assert_eq!(most(64, Claim::Broker), 62);
        assert_eq!(most(4096, Claim::Client), 3968);
    }

    #[test]
    fn the_limit_is_the_most_that_is_allowed() {
        let allowed = getrlimit(Resource::Nofile).maximum;
        assert_eq!(raise_open_file_limit(), allowed);
        assert_eq!(getrlimit(Resource::Nofile).current, allowed);
    }
}
