//! Writes and reads MessagePack, which has one byte for `None` and for `Some` of a null value.
//!
//! A value that would lose such a `Some` is preceded by the [`depths`] of its nulls:
//!
//! ```text
//! 0xc1, which begins no MessagePack | the depths in postcard | the value
//! ```
//!
//! Values of 0.1.2 may be followed by a note instead, which covers only the value itself or the
//! elements of a list:
//!
//! ```text
//! the value | the indexes of those elements in postcard, or none for the value itself | 0xc1
//! ```

mod depths;
mod restoring;

use std::cell::Cell;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use self::restoring::Restoring;
use super::Stored;
use super::outline::Outline;
use crate::BoxError;

const NULL: u8 = 0xc0;
const NOTE: u8 = 0xc1;
/// Bounds the recursion that damaged bytes can cause.
const MAX_DEPTH: u32 = 64;

/// Appends a value without any note.
pub(super) fn write_plain(value: &impl Serialize, out: &mut Vec<u8>) -> Result<(), BoxError> {
    let serializer = rmp_serde::Serializer::new(out);
    Ok(value.serialize(&mut serializer.with_struct_map().with_human_readable())?)
}

/// Appends a value, with its depths if it needs them.
pub(super) fn write<T: Stored>(value: &T, out: &mut Vec<u8>) -> Result<(), BoxError> {
    let start = out.len();
    write_plain(value, out)?;
    if !out[start..].contains(&NULL) {
        return Ok(());
    }
    let depths = depths::of(value)?;
    // A `deserialize_with` may take a plain null for `Some(None)`, and would fail with the depths.
    if depths.iter().all(|depth| *depth == 0) || keeps_depths::<T>(&out[start..], &depths) {
        return Ok(());
    }
    let mut note = vec![NOTE];
    postcard::to_extend(&depths, &mut note)?;
    out.splice(start..start, note);
    if read::<T>(&out[start..]).is_err() {
        return Err("its type cannot read back the `Some(None)` that it has written".into());
    }
    Ok(())
}

fn keeps_depths<T: Stored>(bytes: &[u8], depths: &[u32]) -> bool {
    // A sum, because the entries of a hash table come back in another order.
    let total = |depths: &[u32]| depths.iter().sum::<u32>();
    let read = read::<T>(bytes).ok();
    let kept = read.and_then(|value| depths::of(&value).ok());
    kept.is_some_and(|kept| total(&kept) == total(depths))
}

pub(super) fn read<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Result<T, BoxError> {
    let (depths, value) = split(bytes)?;
    let reader = &mut rmp_serde::Deserializer::from_read_ref(value).with_human_readable();
    if depths.is_empty() {
        return Ok(T::deserialize(reader)?);
    }
    Ok(T::deserialize(Restoring::new(reader, &Cell::new(&depths)))?)
}

/// The depths, which are empty without a note, and the bytes that begin with the value.
fn split(bytes: &[u8]) -> Result<(Vec<u32>, &[u8]), BoxError> {
    if let Some(noted) = bytes.strip_prefix(&[NOTE]) {
        let (depths, value) = postcard::take_from_bytes::<Vec<u32>>(noted)?;
        if depths.iter().any(|depth| *depth > MAX_DEPTH) {
            return Err("its options are nested too deeply".into());
        }
        return Ok((depths, value));
    }
    let mut note = bytes;
    let has_note = bytes.ends_with(&[NOTE])
        && IgnoredAny::deserialize(&mut rmp_serde::Deserializer::new(&mut note)).is_ok()
        && !note.is_empty();
    if !has_note {
        return Ok((Vec::new(), bytes));
    }
    let indexes = postcard::from_bytes::<Vec<usize>>(note)?;
    Ok((depths_of_elements(bytes, &indexes)?, bytes))
}

/// The depths that a note of 0.1.2 stands for.
fn depths_of_elements(value: &[u8], indexes: &[usize]) -> Result<Vec<u32>, BoxError> {
    if indexes.is_empty() {
        return Ok(vec![1]);
    }
    let elements: Vec<Outline> = rmp_serde::from_slice(value)?;
    let mut depths = Vec::new();
    for (index, element) in elements.iter().enumerate() {
        let depth = u32::from(indexes.binary_search(&index).is_ok());
        depths.extend(std::iter::repeat_n(depth, element.nulls));
    }
    Ok(depths)
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;
    use std::fmt::Debug;

    use serde::Deserializer;
    use serde_json::Value::{self as Json, Null};

    use super::*;

    /// The bytes of a value, once they have been read back.
    fn stored<T: Stored + PartialEq + Debug>(value: &T) -> Vec<u8> {
        let mut bytes = Vec::new();
        write(value, &mut bytes).unwrap();
        assert_eq!(read::<T>(&bytes).unwrap(), *value);
        bytes
    }

    #[test]
    fn only_a_null_in_an_option_gets_a_note() {
        assert_eq!(stored(&None::<Json>), [0xc0]);
        assert_eq!(stored(&Some(Null)), [0xc1, 1, 1, 0xc0]);
        let exchange = (None::<Json>, Some(Null));
        assert_eq!(stored(&exchange), [0xc1, 2, 0, 1, 0x92, 0xc0, 0xc0]);
        assert_eq!(stored(&Some(Json::from(0xc1))), [0xcc, 0xc1]);
    }

    #[test]
    fn the_notes_of_the_last_release_are_read() {
        assert_eq!(read::<Option<Json>>(&[0xc0, 0, 0xc1]).unwrap(), Some(Null));
        let list = [0x93, 0xc0, 0x91, 0xc0, 0xc0, 1, 2, 0xc1];
        let expected = [None, Some(Json::Array(vec![Null])), Some(Null)];
        assert_eq!(read::<Vec<Option<Json>>>(&list).unwrap(), expected);
    }

    #[test]
    fn each_kind_of_null_is_read_back() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Wrapped(Json);

        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        #[serde(untagged)]
        enum Untagged {
            Nothing,
            List(Vec<Option<()>>),
        }

        stored(&Some(Wrapped(Null)));
        stored(&Some(Untagged::Nothing));
        stored(&vec![
            Some(None),
            None,
            Some(Some(Null)),
            Some(Some(1.into())),
        ]);
        stored(&Untagged::List(vec![Some(()), None]));
    }

    #[test]
    fn nested_options_in_fields_are_read_back() {
        type Change = Option<Option<u8>>;

        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        enum Part {
            Empty,
            One(Change),
            Pair(u128, Change),
            Named { change: Change },
        }

        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Patch {
            parts: Vec<Part>,
            #[serde(flatten)]
            rest: HashMap<String, Change>,
        }

        let change = Some(None);
        let parts = vec![
            Part::Empty,
            Part::One(change),
            Part::One(None),
            Part::Pair(u128::MAX, change),
            Part::Named { change },
        ];
        let rest = [("a".into(), None), ("b".into(), change)].into();
        stored(&Patch { parts, rest });
    }

    #[test]
    fn a_type_that_reads_a_null_as_some_gets_no_note() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Patch(#[serde(deserialize_with = "present")] Option<Option<u8>>);

        fn present<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Option<u8>>, D::Error> {
            Option::deserialize(field).map(Some)
        }

        assert_eq!(stored(&Patch(Some(None))), [0xc0]);
    }
}
