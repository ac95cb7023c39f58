//! Records as text, JSON, CSV and TSV: what `highwater produce` reads and `highwater consume`
//! prints.
//!
//! This is the command line's work for each byte. Release builds optimise it for speed, and the
//! rest of the command line for size.

mod csv_record;
pub mod encoding;
mod escape;
mod format;
pub mod format_string;
pub mod input;
mod json_record;
mod json_text;
pub mod lines;
pub mod printer;
mod record;
mod separator;
pub mod time_spec;

pub use format::Format;
pub use record::{InputRecord, Record};
