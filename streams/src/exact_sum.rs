//! Sums of floats that a term can leave without a trace.
//!
//! Subtracting does not undo an addition: a NaN stays, and `1.0 + 1e30 - 1e30` is 0. So `regroup`
//! keeps the terms as integers beside the state of its aggregate, and rounds only for a result.

use std::any::Any;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Retract;

/// A bin takes the terms of this many exponents. One then has 84 bits, which leaves room for 2^43.
const EXPONENTS_PER_BIN: u64 = 32;
/// The bins that count what is not finite. Those of the finite terms are below them.
const NAN: u8 = 64;
const INFINITY: u8 = 65;
const NEG_INFINITY: u8 = 66;

/// `f32` or `f64`.
pub trait Float {
    /// Its value.
    fn get(&self) -> f64;
    /// Rounds `value` to this type.
    fn set(&mut self, value: f64);
}

impl Float for f64 {
    fn get(&self) -> f64 {
        *self
    }
    fn set(&mut self, value: f64) {
        *self = value;
    }
}

impl Float for f32 {
    fn get(&self) -> f64 {
        f64::from(*self)
    }
    #[expect(clippy::cast_possible_truncation, reason = "it is the rounding")]
    fn set(&mut self, value: f64) {
        *self = value as f32;
    }
}

pub(crate) fn as_float(number: &mut dyn Any) -> Option<&mut dyn Float> {
    match number.is::<f32>() {
        true => Some(number.downcast_mut::<f32>()?),
        false => Some(number.downcast_mut::<f64>()?),
    }
}

/// Gets a sum in the state of an aggregate, and the function that gives the term of a value.
pub(crate) type VisitSum<'a, V> = dyn FnMut(&mut dyn Float, &dyn Fn(&V) -> f64) + 'a;

/// One for each sum of floats in a state, unless its terms are lost. See [`terms_of`].
pub(crate) type ExactSums = Vec<Option<ExactSum>>;

pub(crate) fn has_sums<V>(aggregate: &impl Retract<V>) -> bool {
    let mut is_found = false;
    aggregate.visit_float_sums(&mut aggregate.start(), &mut |_, _| is_found = true);
    is_found
}

/// Follows `change`, which removes `old` from a state and inserts `new`, and corrects its sums.
pub(crate) fn correct<V, A: Retract<V>, T>(
    aggregate: &A,
    (state, sums): (&mut A::State, &mut ExactSums),
    (old, new): (Option<&V>, Option<&V>),
    change: impl FnOnce(&mut A::State) -> T,
) -> T {
    let mut stored = std::mem::take(sums).into_iter();
    aggregate.visit_float_sums(state, &mut |sum, term| {
        sums.push(terms_of(sum, stored.next().flatten()).map(|mut exact| {
            old.inspect(|old| exact.add(term(old), -1));
            new.inspect(|new| exact.add(term(new), 1));
            exact
        }));
    });
    let changed = change(state);
    let mut sums = sums.iter();
    aggregate.visit_float_sums(state, &mut |sum, _| {
        if let Some(Some(exact)) = sums.next() {
            sum.set(exact.total());
        }
    });
    changed
}

/// By bin, the sum of its terms in the bin's unit. In a state log it is in postcard.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct ExactSum(BTreeMap<u8, i128>);

impl ExactSum {
    fn add(&mut self, term: f64, times: i128) {
        let (bin, units) = split(term);
        let sum = self.0.entry(bin).or_default();
        *sum = sum.wrapping_add(units * times);
        if *sum == 0 {
            self.0.remove(&bin);
        }
    }

    fn total(&self) -> f64 {
        let value = |(bin, units): (&u8, &i128)| match *bin {
            NAN => f64::NAN,
            INFINITY => f64::INFINITY,
            NEG_INFINITY => f64::NEG_INFINITY,
            _ => *units as f64 * unit(*bin),
        };
        self.0.iter().map(value).fold(0.0, |sum, it| sum + it)
    }

    fn rounds_to(&self, sum: &mut dyn Float) -> bool {
        let written = sum.get();
        sum.set(self.total());
        let rounded = sum.get();
        sum.set(written);
        rounded == written || (rounded.is_nan() && written.is_nan())
    }
}

/// The terms of a sum. Without `stored` ones that fit, the sum itself becomes the only term. If it
/// is not finite, the others are lost in it, and there is no exact sum until the group is empty.
fn terms_of(sum: &mut dyn Float, stored: Option<ExactSum>) -> Option<ExactSum> {
    stored.filter(|it| it.rounds_to(sum)).or_else(|| {
        let mut begun = ExactSum::default();
        begun.add(sum.get(), 1);
        sum.get().is_finite().then_some(begun)
    })
}

/// A term's bin, and how many of its units the term has.
fn split(term: f64) -> (u8, i128) {
    let (exponent, fraction) = (term.abs().to_bits() >> 52, term.to_bits() & ((1 << 52) - 1));
    let (shift, digits) = match exponent {
        0x7ff if term.is_nan() => return (NAN, 1),
        0x7ff if term > 0.0 => return (INFINITY, 1),
        0x7ff => return (NEG_INFINITY, 1),
        0 => (0, fraction),
        _ => (exponent - 1, fraction | 1 << 52),
    };
    let units = i128::from(digits) << (shift % EXPONENTS_PER_BIN);
    let bin = u8::try_from(shift / EXPONENTS_PER_BIN).expect("an exponent has 11 bits");
    (bin, if term < 0.0 { -units } else { units })
}

/// That of the first bin is the smallest float.
fn unit(bin: u8) -> f64 {
    f64::from_bits(match u64::from(bin) * EXPONENTS_PER_BIN {
        subnormal @ ..52 => 1 << subnormal,
        shift => (shift - 51) << 52,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TERMS: [f64; 12] = [
        0.1,
        -7.0,
        1e30,
        1e-300,
        1e-310,
        5e-324,
        f64::MIN_POSITIVE,
        f64::MAX,
        f64::MIN,
        f64::INFINITY,
        f64::NEG_INFINITY,
        f64::NAN,
    ];

    fn of(terms: &[f64]) -> ExactSum {
        let mut sum = ExactSum::default();
        terms.iter().for_each(|term| sum.add(*term, 1));
        sum
    }

    #[test]
    fn two_terms_add_up_as_floats_do_whatever_has_come_and_gone() {
        for (one, other) in TERMS.into_iter().flat_map(|a| TERMS.map(|b| (a, b))) {
            let mut sum = of(&[&TERMS[..], &[one, other]].concat());
            TERMS.iter().for_each(|term| sum.add(*term, -1));
            assert_eq!(sum.total().to_string(), (one + other).to_string());
        }
    }

    #[test]
    fn a_sum_that_was_written_without_its_terms_goes_on() {
        let fit = |mut written: f64| Some(terms_of(&mut written, Some(of(&[1.0])))?.total());
        assert_eq!([fit(1.0), fit(2.5), fit(0.0)], [1.0, 2.5, 0.0].map(Some));
        assert_eq!([fit(f64::NAN), fit(f64::INFINITY)], [None, None]);
        let single = terms_of(&mut 0.1_f32, Some(of(&[0.1])));
        assert_eq!(single.unwrap().total(), 0.1);
    }

    #[test]
    fn the_bytes_are_stable() {
        let bytes = postcard::to_vec(&of(&[-5e-324, f64::NAN, 0.0])).unwrap();
        assert_eq!(bytes, [2, 0, 1, 64, 2]);
        assert_eq!(split(1.0), (31, 1 << 82));
    }
}
