//! Conditions and select lists on records, in a subset of SQL. Pure.
//!
//! A [`Filter`] decides which records are wanted, and a [`Projection`] builds new keys and values
//! from their fields. Both expect that keys and values with a schema id have been decoded to JSON.
//!
//! A record passes a filter only if the condition is true. Whatever cannot be judged, such as a
//! comparison of a word with a number, is NULL and is counted in a note.
//!
//! `docs/reference/filters.md` describes the language.

mod evaluation;
mod fields;
mod filter;
mod hints;
mod notes;
mod parser;
mod projection;
mod record;
#[cfg(test)]
mod tests;
mod tree;
mod value;

pub use filter::{Filter, InvalidFilter};
pub use hints::{Hints, key_hash};
pub use notes::Unreadable;
pub use parser::SyntaxError;
pub use projection::{Projected, Projection};
pub use record::{Content, Part, Record};
