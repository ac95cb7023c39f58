//! The text of a schema: JSON, with the comments that Java's parser allows.

use serde_json::Value;

/// Refuses 128 levels of brackets, which bounds all recursion over the result.
pub(super) fn read(text: &str) -> Result<Value, String> {
    serde_json::from_slice(&without_comments(text)).map_err(|error| {
        let word = text.trim();
        if error.to_string().starts_with("recursion limit") {
            too_deep()
        } else if !word.is_empty() && word.chars().all(|c| c.is_alphabetic() || c == '.') {
            "it is not JSON: put the name of a type in double quotes".to_owned()
        } else {
            format!("it is not JSON: {error}")
        }
    })
}

pub(super) fn too_deep() -> String {
    "it is nested too deeply: define inner types in schemas of their own, and refer to them".into()
}

/// Comments become spaces, so that errors keep their line and column.
fn without_comments(text: &str) -> Vec<u8> {
    let mut bytes = text.as_bytes().to_vec();
    let (mut at, mut is_in_string) = (0, false);
    while at < bytes.len() {
        let comment_bytes = match (&bytes[at..], is_in_string) {
            ([b'/', b'/', ..], false) => text[at..].find(['\n', '\r']).unwrap_or(text.len() - at),
            ([b'/', b'*', ..], false) => match text[at + 2..].find("*/") {
                Some(inner_bytes) => inner_bytes + 4,
                None => break,
            },
            ([b'\\', ..], true) => {
                at += 2;
                continue;
            }
            (rest, _) => {
                is_in_string ^= rest[0] == b'"';
                at += 1;
                continue;
            }
        };
        let comment = bytes[at..at + comment_bytes].iter_mut();
        comment
            .filter(|byte| **byte != b'\n')
            .for_each(|byte| *byte = b' ');
        at += comment_bytes;
    }
    bytes
}
