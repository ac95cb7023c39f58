//! Records as text, JSON, CSV and TSV: what `highwater produce` reads and `highwater consume`
//! prints.

mod csv_record;
pub mod encoding;
mod escape;
pub mod filtering;
mod format;
pub mod format_string;
pub mod input;
pub mod json_record;
mod json_text;
pub mod lines;
pub mod printer;
mod record;
pub mod schemas;
mod separator;
pub mod time_spec;

pub use format::Format;
pub use record::{InputRecord, Messages, Record};
