//! The version of a plan, and its stored form.
//!
//! Version 1 is stored as a number, and later versions as text. An instance of version 1 compares
//! versions only when it plans. When it rejoins its group with the plan that it has, it only parses
//! the stored one. So that must fail, or the instance would run on state that it cannot read. Its
//! error quotes the text, which therefore says what is needed.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serializer};

/// The version of [`Plan`](crate::Plan) and of the records in an app's other topics.
pub const VERSION: u32 = 2;

/// The [`Plan::version`](crate::Plan::version) while an app is reset or a savepoint is restored. No
/// program starts on it.
pub const UNFINISHED: u32 = u32::MAX;

#[derive(Deserialize)]
#[serde(untagged)]
enum Stored {
    Number(u32),
    Text(String),
}

pub(crate) fn serialize<S: Serializer>(version: &u32, serializer: S) -> Result<S::Ok, S::Error> {
    match *version {
        0 | 1 | UNFINISHED => serializer.serialize_u32(*version),
        _ => serializer.collect_str(&format_args!("{version} (needs Highwater 0.2 or later)")),
    }
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u32, D::Error> {
    match Stored::deserialize(deserializer)? {
        Stored::Number(version) => Ok(version),
        Stored::Text(text) => {
            let number = text.split(' ').next().unwrap_or_default();
            let invalid = |_| D::Error::custom(format_args!("{text:?} is not a version"));
            number.parse().map_err(invalid)
        }
    }
}
