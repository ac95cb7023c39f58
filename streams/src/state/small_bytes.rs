//! Bytes that need no allocation if they are few, as in most keys and values of state.

use std::borrow::Borrow;
use std::hash::{Hash, Hasher};
use std::ops::Deref;

/// With the length and the variant's tag, that makes 40 bytes.
const INLINE_BYTES: usize = 38;

/// It compares and hashes as its slice does.
pub(crate) enum SmallBytes {
    Inline {
        length: u8,
        bytes: [u8; INLINE_BYTES],
    },
    Boxed(Box<[u8]>),
}

impl From<&[u8]> for SmallBytes {
    #[inline]
    fn from(slice: &[u8]) -> Self {
        match u8::try_from(slice.len()) {
            Ok(length) if slice.len() <= INLINE_BYTES => {
                let mut bytes = [0; INLINE_BYTES];
                bytes[..slice.len()].copy_from_slice(slice);
                Self::Inline { length, bytes }
            }
            _ => Self::Boxed(slice.into()),
        }
    }
}

impl From<SmallBytes> for Box<[u8]> {
    fn from(small: SmallBytes) -> Self {
        match small {
            SmallBytes::Inline { .. } => Self::from(&*small),
            SmallBytes::Boxed(boxed) => boxed,
        }
    }
}

impl Deref for SmallBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Inline { length, bytes } => &bytes[..usize::from(*length)],
            Self::Boxed(boxed) => boxed,
        }
    }
}

impl Borrow<[u8]> for SmallBytes {
    #[inline]
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl PartialEq for SmallBytes {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for SmallBytes {}

impl Hash for SmallBytes {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn bytes_of_any_length_are_found_by_their_slice() {
        let slices = [0, 1, INLINE_BYTES, INLINE_BYTES + 1, 256].map(|length| vec![0; length]);
        let all = slices.iter().map(|slice| SmallBytes::from(&slice[..]));
        let mut set = HashSet::<SmallBytes>::from_iter(all);
        for slice in &slices {
            let found = set.take(&slice[..]).unwrap();
            assert_eq!(Box::<[u8]>::from(found)[..], slice[..]);
        }
    }
}
