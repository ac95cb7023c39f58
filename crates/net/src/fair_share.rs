//! How a limit is divided among users, so that none can keep all others out.

/// The most that one user gets of what the others have `left`: three quarters, or the last one.
pub fn fair_share(left: u64) -> u64 {
    (left - left.div_ceil(4)).max(left.min(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_rounded_down_so_that_it_leaves_something_of_two_or_more() {
        let shares = [0, 1, 2, 3, 4, 10, 200].map(fair_share);
        assert_eq!(shares, [0, 1, 1, 2, 3, 7, 150]);
    }
}
