//! Which names topics may have: Kafka's rules.

/// Longest name in bytes: Kafka's, which comes from file names.
const MAX_NAME_BYTES: usize = 249;

/// Whether a topic could have this name, reserved or not.
#[must_use]
pub fn is_topic_name(name: &str) -> bool {
    topic_name_problem(name).is_none()
}

/// The rule that a name breaks, if any.
#[must_use]
pub fn topic_name_problem(name: &str) -> Option<&'static str> {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    match name {
        "" => Some("it is empty"),
        "." | ".." => Some("`.` and `..` are not allowed"),
        _ if name.len() > MAX_NAME_BYTES => Some("it is longer than 249 bytes"),
        _ if name.bytes().all(is_legal) => None,
        _ => Some("only a-z, A-Z, 0-9, `.`, `_` and `-` are allowed"),
    }
}
