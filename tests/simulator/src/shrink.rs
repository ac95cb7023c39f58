//! Finds the few perils that a red seed needs.
//!
//! Each peril of a run has a number and draws of its own, so any can be left out without changing
//! what the others are. Ever smaller parts of them are left out while the same promise breaks.

use super::violation::Failure;

/// Runs after which the shortest failure so far is good enough.
const MOST_RUNS: usize = 200;

/// The same promise broken by as few of the seed's perils as can be found.
#[must_use]
pub fn shrink(mut failure: Box<Failure>) -> Box<Failure> {
    let (seed, check) = (failure.seed, failure.violation.check);
    let numbers = |failure: &Failure| Vec::from_iter(failure.perils.iter().map(|it| it.number));
    minimize(numbers(&failure), |only| {
        let mut options = failure.options.clone();
        (options.only_perils, options.prints) = (Some(only.to_vec()), false);
        failure = (super::run(seed, &options).err()).filter(|it| it.violation.check == check)?;
        // Those behind the violation did not happen.
        Some(numbers(&failure))
    });
    failure
}

/// Delta debugging. If the items given to `fails` still fail, it answers those that took part.
fn minimize(mut needed: Vec<u32>, mut fails: impl FnMut(&[u32]) -> Option<Vec<u32>>) -> Vec<u32> {
    let (mut part, mut runs) = (needed.len(), 0);
    while part > 0 {
        let (mut from, before) = (0, needed.len());
        while from < needed.len() && runs < MOST_RUNS {
            runs += 1;
            let rest = [&needed[..from], &needed[needed.len().min(from + part)..]].concat();
            match fails(&rest) {
                Some(fewer) => needed = fewer,
                None => from += part,
            }
        }
        // Without one item, an earlier one may have become needless.
        if part > 1 || needed.len() == before {
            part /= 2;
        }
    }
    needed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_failure_needs_is_left() {
        for needed in [vec![], vec![0], vec![3, 4, 77], vec![0, 50, 99]] {
            let fails = |items: &[u32]| {
                let has_all = needed.iter().all(|item| items.contains(item));
                has_all.then(|| items.to_vec())
            };
            assert_eq!(minimize((0..100).collect(), fails), needed);
        }
    }
}
