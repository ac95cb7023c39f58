//! Numbers of any size, without rounding.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;

/// Significant digits of a divisor, so that ten times a remainder fits 128 bits.
pub(super) const MAX_DIVISOR_DIGITS: usize = 36;
/// Larger exponents count as this one, which leaves room to add a number's length.
const MAX_EXPONENT: i64 = 1 << 60;

/// `0.digits` times ten to the `point`.
///
/// Equal numbers have equal fields: the digits neither start nor end with 0, and zero has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Decimal<'a> {
    is_negative: bool,
    digits: Cow<'a, str>,
    point: i64,
}

impl<'a> Decimal<'a> {
    /// `text` is a number of JSON.
    pub(super) fn new(text: &'a str) -> Self {
        let unsigned = text.trim_start_matches('-');
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let (whole, fraction) = (
            whole.trim_start_matches('0'),
            fraction.trim_end_matches('0'),
        );
        let (digits, point) = match (whole, fraction) {
            ("", "") => return Self::default(),
            (_, "") => (whole.trim_end_matches('0').into(), whole.len() as i64),
            ("", _) => {
                let digits = fraction.trim_start_matches('0');
                (digits.into(), digits.len() as i64 - fraction.len() as i64)
            }
            _ => ([whole, fraction].concat().into(), whole.len() as i64),
        };
        let overflow = if exponent.starts_with('-') {
            i64::MIN
        } else {
            i64::MAX
        };
        let exponent = exponent.parse().unwrap_or(overflow);
        Self {
            is_negative: text.starts_with('-'),
            digits,
            point: point + exponent.clamp(-MAX_EXPONENT, MAX_EXPONENT),
        }
    }

    pub(super) fn into_owned(self) -> Decimal<'static> {
        Decimal {
            digits: self.digits.into_owned().into(),
            ..self
        }
    }

    pub(super) fn borrowed(&self) -> Decimal<'_> {
        Decimal {
            digits: Cow::Borrowed(&self.digits),
            ..*self
        }
    }

    pub(super) fn digit_count(&self) -> usize {
        self.digits.len()
    }

    pub(super) fn is_integer(&self) -> bool {
        self.trailing_zeros() >= 0
    }

    /// None for fractions, and for integers of more than 21 digits.
    pub(super) fn to_integer(&self) -> Option<i128> {
        (self.digits.len() <= 21).then(|| self.to_string().parse().ok())?
    }

    /// `divisor` has at most [`MAX_DIVISOR_DIGITS`].
    pub(super) fn is_multiple_of(&self, divisor: &Decimal<'_>) -> bool {
        let zeros = self.trailing_zeros() - divisor.trailing_zeros();
        let (Ok(zeros), Ok(divisor)) = (u64::try_from(zeros), divisor.digits.parse::<u128>())
        else {
            return self.digits.is_empty();
        };
        // Zeros only help against the divisor's twos and fives, of which it has fewer than bits.
        let zeros = zeros.min(divisor.ilog2().into());
        let digits = self.digits.bytes().map(|digit| u128::from(digit - b'0'));
        let digits = digits.chain((0..zeros).map(|_| 0));
        digits.fold(0, |rest, digit| (rest * 10 + digit) % divisor) == 0
    }

    /// Negative for a fraction.
    fn trailing_zeros(&self) -> i64 {
        self.point - self.digits.len() as i64
    }
}

impl Ord for Decimal<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        let sign = |number: &Self| (!number.is_negative, !number.digits.is_empty());
        let size = (self.point, &self.digits).cmp(&(other.point, &other.digits));
        let signed = if self.is_negative {
            size.reverse()
        } else {
            size
        };
        sign(self).cmp(&sign(other)).then(signed)
    }
}

impl PartialOrd for Decimal<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// One spelling for each number: with an exponent only where JavaScript would write one.
impl fmt::Display for Decimal<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, digits) = (if self.is_negative { "-" } else { "" }, &*self.digits);
        let places = usize::try_from(self.point.unsigned_abs()).unwrap_or(usize::MAX);
        match self.point {
            _ if digits.is_empty() => f.write_str("0"),
            1..=21 if self.is_integer() => write!(f, "{sign}{digits:0<places$}"),
            1..=21 => write!(f, "{sign}{}.{}", &digits[..places], &digits[places..]),
            -5..=0 => write!(f, "{sign}0.{}{digits}", "0".repeat(places)),
            point => {
                let (first, rest) = digits.split_at(1);
                let dot = if rest.is_empty() { "" } else { "." };
                let exponent = (point - 1).clamp(-MAX_EXPONENT, MAX_EXPONENT);
                write!(f, "{sign}{first}{dot}{rest}e{exponent}")
            }
        }
    }
}
