//! Messages that chance makes up. For tests.

use std::fmt::Debug;

use bytes::Bytes;
use uuid::Uuid;

use crate::decode::Decode;
use crate::encode::Encode;
pub use crate::messages::visit_all;
use crate::schema::Field;
use crate::{ErrorCode, RecordBatches, Request};

/// A message that both sides can write and read.
pub trait TwoWay: Encode + Decode + MadeUp + Clone + Debug + PartialEq {}

impl<T: Encode + Decode + MadeUp + Clone + Debug + PartialEq> TwoWay for T {}

/// Something to do with every request. See [`visit_all`].
pub trait Visitor {
    /// Does it with one.
    fn visit<R: Request<Response: TwoWay> + TwoWay>(&mut self);
}

/// Random numbers that a seed repeats, and the version that messages are made up for.
#[derive(Clone, Debug)]
pub struct Chance {
    state: u64,
    version: i16,
    may_be_null: bool,
}

impl Chance {
    /// Begins with `seed`.
    pub fn new(seed: u64) -> Self {
        Self {
            state: seed,
            version: 0,
            may_be_null: false,
        }
    }

    /// A message that `version` can carry.
    pub fn message<T: MadeUp>(&mut self, version: i16) -> T {
        self.version = version;
        T::made_up(self)
    }

    /// Any number (SplitMix64).
    pub fn number(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number below `limit`.
    pub fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.number() >> 32).expect("32 bits") % limit
    }

    pub(crate) fn field<T: MadeUp>(&mut self, field: &Field, absent: T) -> T {
        if !field.is_in(self.version) {
            return absent;
        }
        self.may_be_null = field.may_be_null_in(self.version);
        T::made_up(self)
    }
}

/// What chance can make up.
pub trait MadeUp: Sized {
    /// A value for the version of `chance`.
    fn made_up(chance: &mut Chance) -> Self;
}

macro_rules! numbers {
    ($($type:ty)*) => { $(
        impl MadeUp for $type {
            fn made_up(chance: &mut Chance) -> Self {
                let bytes = chance.number().to_le_bytes();
                Self::from_le_bytes(bytes[..size_of::<Self>()].try_into().expect("as many"))
            }
        }
    )* };
}

numbers! { i8 i16 u16 i32 i64 }

impl MadeUp for f64 {
    fn made_up(chance: &mut Chance) -> Self {
        Self::from(i32::made_up(chance)) / 8.0
    }
}

impl MadeUp for bool {
    fn made_up(chance: &mut Chance) -> Self {
        chance.below(2) == 0
    }
}

impl MadeUp for ErrorCode {
    fn made_up(chance: &mut Chance) -> Self {
        Self::ALL[chance.below(Self::ALL.len())]
    }
}

impl MadeUp for Uuid {
    fn made_up(chance: &mut Chance) -> Self {
        Self::from_u64_pair(chance.number(), chance.number())
    }
}

impl MadeUp for String {
    fn made_up(chance: &mut Chance) -> Self {
        let letters = ['a', 'Z', '7', '-', 'é', '漢', '🦀'];
        let length = chance.below(9);
        (0..length)
            .map(|_| letters[chance.below(letters.len())])
            .collect()
    }
}

impl MadeUp for Bytes {
    fn made_up(chance: &mut Chance) -> Self {
        // Some are long enough to be passed on as slices, and need lengths of more than one byte.
        let length = if chance.below(16) == 0 {
            5000
        } else {
            chance.below(20)
        };
        (0..length).map(|_| u8::made_up(chance)).collect()
    }
}

impl MadeUp for u8 {
    fn made_up(chance: &mut Chance) -> Self {
        chance.number().to_le_bytes()[0]
    }
}

impl MadeUp for RecordBatches {
    fn made_up(chance: &mut Chance) -> Self {
        Self(Vec::made_up(chance))
    }
}

impl<T: MadeUp> MadeUp for Vec<T> {
    fn made_up(chance: &mut Chance) -> Self {
        let length = chance.below(3);
        (0..length).map(|_| T::made_up(chance)).collect()
    }
}

impl<T: MadeUp> MadeUp for Option<T> {
    fn made_up(chance: &mut Chance) -> Self {
        let is_null = chance.may_be_null && chance.below(3) == 0;
        (!is_null).then(|| T::made_up(chance))
    }
}

#[cfg(test)]
mod tests;
