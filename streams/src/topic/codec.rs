//! Values and their bytes.

use std::sync::Arc;

use bytes::Bytes;

use crate::{BoxError, Stored};

/// Reads and writes the values of a topic. See [`Topic::with_codec`](crate::Topic::with_codec).
pub trait Codec<V>: Send + Sync + 'static {
    /// Reads a value. Slicing `bytes` copies nothing. It shares the memory of its batch, unless the
    /// value goes to a table or an operator with state.
    fn decode(&self, bytes: &Bytes) -> Result<V, BoxError>;

    /// Appends a value to `out`.
    fn encode(&self, value: &V, out: &mut Vec<u8>) -> Result<(), BoxError>;

    /// Fetches what [`Codec::decode`] lacked for these bytes, such as a schema, and keeps it for
    /// the next call. The task waits for the future, without holding its worker, and decodes the
    /// value once more. An error of the future ends the app. `None` if there is nothing to fetch.
    ///
    /// [`App::table_everywhere`](crate::App::table_everywhere) does not call it.
    #[allow(unused_variables)]
    fn fetch(&self, bytes: &Bytes) -> Option<Fetch> {
        None
    }
}

/// See [`Codec::fetch`].
pub type Fetch = std::pin::Pin<Box<dyn Future<Output = Result<(), BoxError>> + Send>>;

/// The fast check does not say where the text is invalid, so the standard one makes the error.
#[inline]
fn text(bytes: &[u8]) -> Result<&str, std::str::Utf8Error> {
    simdutf8::basic::from_utf8(bytes).or_else(|_| str::from_utf8(bytes))
}

pub(super) struct Text;

impl Codec<String> for Text {
    fn decode(&self, bytes: &Bytes) -> Result<String, BoxError> {
        Ok(text(bytes)?.to_owned())
    }

    fn encode(&self, value: &String, out: &mut Vec<u8>) -> Result<(), BoxError> {
        out.extend_from_slice(value.as_bytes());
        Ok(())
    }
}

pub(super) struct Raw;

impl Codec<Bytes> for Raw {
    fn decode(&self, bytes: &Bytes) -> Result<Bytes, BoxError> {
        Ok(bytes.clone())
    }

    fn encode(&self, value: &Bytes, out: &mut Vec<u8>) -> Result<(), BoxError> {
        out.extend_from_slice(value);
        Ok(())
    }
}

/// Gives another codec a copy of each value.
pub(super) struct Copied<V>(pub(super) Arc<dyn Codec<V>>);

impl<V: 'static> Codec<V> for Copied<V> {
    fn decode(&self, bytes: &Bytes) -> Result<V, BoxError> {
        self.0.decode(&Bytes::copy_from_slice(bytes))
    }

    fn encode(&self, value: &V, out: &mut Vec<u8>) -> Result<(), BoxError> {
        self.0.encode(value, out)
    }

    fn fetch(&self, bytes: &Bytes) -> Option<Fetch> {
        self.0.fetch(bytes)
    }
}

pub(super) struct Json;

impl<V: Stored> Codec<V> for Json {
    fn decode(&self, bytes: &Bytes) -> Result<V, BoxError> {
        // One check of the whole text spares the parser a check of each string.
        Ok(serde_json::from_str(text(bytes)?)?)
    }

    fn encode(&self, value: &V, out: &mut Vec<u8>) -> Result<(), BoxError> {
        Ok(serde_json::to_writer(out, value)?)
    }
}
