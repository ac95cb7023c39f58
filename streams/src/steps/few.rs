//! A list that usually has one item, and needs no allocation then.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// It is stored like a `Vec`.
pub(super) enum Few<T> {
    One(T),
    Many(Vec<T>),
}

impl<T: Copy> Few<T> {
    pub(super) fn as_slice(&self) -> &[T] {
        match self {
            Self::One(item) => std::slice::from_ref(item),
            Self::Many(items) => items,
        }
    }

    /// Removes the items that `keep` rejects, and appends `new`.
    pub(super) fn retain_and_push(&mut self, keep: impl Fn(&T) -> bool, new: T) {
        match self {
            Self::One(item) if keep(item) => *self = Self::Many(vec![*item, new]),
            Self::One(item) => *item = new,
            Self::Many(items) => {
                items.retain(keep);
                items.push(new);
            }
        }
    }
}

impl<T: Copy> From<Vec<T>> for Few<T> {
    fn from(items: Vec<T>) -> Self {
        match items[..] {
            [item] => Self::One(item),
            _ => Self::Many(items),
        }
    }
}

impl<T: Copy + Serialize> Serialize for Few<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.as_slice().serialize(serializer)
    }
}

impl<'de, T: Copy + Deserialize<'de>> Deserialize<'de> for Few<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_stored_like_a_vector() {
        for items in [vec![], vec![1_u32], vec![1, 300]] {
            let stored = postcard::to_vec(&items).unwrap();
            let few: Few<u32> = postcard::from_bytes(&stored).unwrap();
            assert_eq!(few.as_slice(), items);
            assert_eq!(postcard::to_vec(&few).unwrap(), stored);
        }
    }
}
