//! Finds records in stored batches, and keeps the index that says which batches need no reading.
//!
//! A [`Scanner`] tests the batches that it is given. An [`index::Lookup`] chooses those batches,
//! from the files that an [`index::Builder`] has made. Everything here is synchronous, and none of
//! it reads a log: `operations` does that, and calls this crate on threads that may block.

mod decoder;
pub mod index;
mod scanner;
#[cfg(test)]
mod testing;

pub use decoder::{KnownSchema, SchemaSource, StaleSchemas};
pub use scanner::{Interruption, ScanSettings, Scanner};
