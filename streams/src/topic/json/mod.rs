//! Fast paths in front of `serde_json` for the usual event: a struct with text and numbers.
//!
//! They handle its field names, unescaped text and unsigned integers. Everything else, and every
//! error message, is left to `serde_json`, so the results are the same as with it alone.

mod read;
#[cfg(test)]
mod tests;
mod write;

pub(super) use self::read::read;
pub(super) use self::write::write;

#[inline]
fn needs_escape(byte: u8) -> bool {
    (byte < b' ') | (byte == b'"') | (byte == b'\\')
}
