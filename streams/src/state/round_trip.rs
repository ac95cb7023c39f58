//! Finds types whose `Serialize` and `Deserialize` disagree, while their values are written.
//!
//! Otherwise that shows only when a value is read, and a field with a default hides it even then.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use serde_json::Value;

use super::{Format, Stored};
use crate::error::catch_panic;

/// By how much of itself a fraction may change: a type may scale it each way.
const ROUNDING: f64 = 1e-5;

/// The types that this process has warned of, each with a part that changes.
static CHANGING: Mutex<BTreeMap<&str, String>> = Mutex::new(BTreeMap::new());

/// Reads some of the written values back: the 1st, 2nd, 4th and so on, and those of a new length,
/// which a rare field or variant tends to have.
#[derive(Default)]
pub(crate) struct RoundTrips {
    written: u64,
    /// A bit for each length modulo 128.
    lengths: u128,
}

impl RoundTrips {
    /// Counts a value that `format` has written as `bytes`, and checks it if that is due. Fails
    /// if it cannot be read. A change only gets a warning: the program may not use that field.
    pub(crate) fn note<T: Stored>(
        &mut self,
        format: &Format<T>,
        value: &T,
        bytes: &[u8],
    ) -> Result<(), String> {
        let length = 1 << (bytes.len() % 128);
        self.written += 1;
        if self.lengths & length != 0 && !self.written.is_power_of_two() {
            return Ok(());
        }
        self.lengths |= length;
        let change = catch_panic(|| change_of(format, value, bytes)).flatten();
        let change = change.map_err(|error| {
            format!(
                "its type cannot read what it writes ({error}). `Serialize` and `Deserialize` must \
                 agree, so a `deserialize_with` needs a `serialize_with`"
            )
        })?;
        if let Some(path) = change {
            warn_once(std::any::type_name::<T>(), path);
        }
        Ok(())
    }
}

fn warn_once(name: &'static str, path: String) {
    let mut changing = CHANGING.lock().unwrap_or_else(PoisonError::into_inner);
    let message = format!(
        "results may be wrong: the type `{name}` reads `value{}` back as something else, so that \
         changes at each restart and move. Let each `rename`, `skip` and `with` of serde work both \
         ways, or map the events to a plain type first",
        path.escape_debug()
    );
    if changing.insert(name, path).is_none() {
        crate::warning::warn(None, message);
    }
}

/// The path to a part of `value` that differs when its `bytes` are read.
fn change_of<T: Stored>(
    format: &Format<T>,
    value: &T,
    bytes: &[u8],
) -> Result<Option<String>, String> {
    let read = format.read(bytes).map_err(|error| error.to_string())?;
    let mut again = Vec::with_capacity(bytes.len());
    if format.write(&read, &mut again).is_ok() && byte_counts(&again) == byte_counts(bytes) {
        return Ok(None);
    }
    // A type that writes a nonce or the time differs even from itself.
    Ok(match [value, &read, value].map(serde_json::to_value) {
        [Ok(written), Ok(read), Ok(repeated)] if difference(&written, &repeated).is_none() => {
            difference(&written, &read)
        }
        _ => None,
    })
}

/// The same for any order of a hash table's elements.
fn byte_counts(bytes: &[u8]) -> [usize; 256] {
    let mut counts = [0; 256];
    for byte in bytes {
        counts[usize::from(*byte)] += 1;
    }
    counts
}

/// The path to a part in which two values differ. The order of a list does not count.
fn difference(one: &Value, other: &Value) -> Option<String> {
    match (one, other) {
        (Value::Object(fields), Value::Object(others)) => {
            let added = others.keys().filter(|name| !fields.contains_key(*name));
            let mut names = fields.keys().chain(added);
            names.find_map(|name| Some(format!(".{name}{}", difference(&one[name], &other[name])?)))
        }
        (Value::Array(one), Value::Array(other)) if one.len() == other.len() => {
            let in_order = one.iter().zip(other).find_map(|(a, b)| difference(a, b))?;
            let [one, other] = [one, other].map(|list| {
                let mut sorted = Vec::from_iter(list);
                sorted.sort_by_cached_key(ToString::to_string);
                sorted
            });
            let differs = (one.iter().zip(other)).any(|(a, b)| difference(a, b).is_some());
            differs.then_some(in_order)
        }
        (Value::Number(one), Value::Number(other)) if one.is_f64() => {
            let (one, other) = (one.as_f64()?, other.as_f64()?);
            ((one - other).abs() > ROUNDING * one.abs()).then(String::new)
        }
        _ => (one != other).then(String::new),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use serde::{Deserialize, Deserializer, Serialize};
    use serde_json::json;

    use super::*;
    use crate::{App, Topic, at};

    fn warning_of<T>() -> Option<String> {
        CHANGING
            .lock()
            .unwrap()
            .get(std::any::type_name::<T>())
            .cloned()
    }

    fn write_all<T: Stored>(values: impl IntoIterator<Item = T>) -> Option<String> {
        let (format, mut trips) = (Format::new(&[]), RoundTrips::default());
        for value in values {
            let mut bytes = Vec::new();
            format.write(&value, &mut bytes).unwrap();
            trips.note(&format, &value, &bytes).unwrap();
        }
        warning_of::<T>()
    }

    #[test]
    fn a_field_that_is_lost_when_its_event_is_moved_is_named() {
        #[derive(Clone, Serialize, Deserialize)]
        #[serde(rename_all(deserialize = "camelCase"))]
        struct Row {
            #[serde(default)]
            credit_limit: u64,
        }
        let (app, input) = (App::new("limits"), Topic::<String, u64>::json("in"));
        let rows = app.stream(&input).map(|credit_limit| Row { credit_limit });
        let moved = rows.key_by(|_| "all".to_owned());
        moved.fold(0, |sum: &mut u64, row| *sum += row.credit_limit);
        app.test().input(&input).send("k".into(), 500, at("10:00"));
        assert_eq!(warning_of::<Row>().unwrap(), ".credit_limit");
    }

    #[test]
    fn a_rare_field_that_is_converted_on_each_read_is_named() {
        #[derive(Serialize, Deserialize)]
        struct Row {
            #[serde(deserialize_with = "to_millis")]
            ttl: Option<u64>,
        }
        fn to_millis<'de, D: Deserializer<'de>>(seconds: D) -> Result<Option<u64>, D::Error> {
            Ok(Option::<u64>::deserialize(seconds)?.map(|it| it * 1000))
        }
        let found = write_all([None, None, Some(5000)].map(|ttl| Row { ttl }));
        assert_eq!(found.unwrap(), ".ttl");
    }

    #[test]
    fn order_and_rounding_are_no_change() {
        assert_eq!(write_all([HashSet::<u64>::from_iter(0..999)]), None);
        let written = json!({"set": [1, 2], "price": 0.3, "note": null});
        let read = json!({"price": 0.1 + 0.2, "set": [2, 1]});
        assert_eq!(difference(&written, &read), None);
    }
}
