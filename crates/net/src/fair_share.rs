//! How a limit is divided among users, so that none can keep all others out.

/// The most that one user gets of what the others have `left`: three quarters, or the last one.
pub fn fair_share(left: u64) -> u64 {
    (left - left.div_ceil(4)).max(left.min(1))
}
