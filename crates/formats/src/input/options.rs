//! The options of `produce` that say how its input is read.

use clap::{Args, ValueEnum};
use highwater_terminal::parse_count;

use crate::Format;
use crate::separator::Separator;

/// How the input becomes records.
#[derive(Debug, Clone, Default, Args)]
pub struct InputOptions {
    /// Split each line into key and value at the first SEP, such as '\t'. Without this option, the
    /// whole line is the value
    #[arg(short = 'K', long, value_name = "SEP", conflicts_with = "key")]
    pub(super) key_separator: Option<Separator>,

    /// Use this key for all records
    #[arg(short, long)]
    pub(super) key: Option<String>,

    /// Send empty values as null
    #[arg(short = 'Z', long)]
    pub(super) empty_as_null: bool,

    /// For text input: remove a byte-order mark, convert UTF-16 to UTF-8, and accept \r\n and \r as
    /// line endings
    #[arg(long)]
    pub(super) normalize: bool,

    /// For JSON, CSV and TSV: whether each object or row is a value or a whole record [default:
    /// detect, and reject ambiguous input]
    #[arg(long, value_name = "KIND")]
    pub(super) objects: Option<Objects>,

    /// For JSON, CSV and TSV: the field or column that holds the key
    #[arg(long, visible_alias = "key-field", value_name = "NAME")]
    pub(super) key_column: Option<String>,

    /// For JSON, CSV and TSV: the field or column that holds the value [default: all of them, as a
    /// JSON object]
    #[arg(long, visible_alias = "value-field", value_name = "NAME")]
    pub(super) value_column: Option<String>,

    /// For CSV and TSV: the column names, if the input has no header row
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub(super) columns: Vec<String>,

    /// Send each record to the partition that the input specifies, as in the output of `consume`
    #[arg(long)]
    pub(super) keep_partitions: bool,

    /// Skip this many lines at the start of the input, such as a title
    #[arg(long, value_name = "COUNT", default_value_t = 0, value_parser = parse_count)]
    pub(super) skip_lines: u64,

    /// Skip this many records at the start of the input, to resume after a failure
    #[arg(long, value_name = "COUNT", default_value_t = 0, value_parser = parse_count)]
    pub skip_records: u64,

    /// Whether each line of text is JSON, so that its encoding and blank lines mean nothing.
    #[arg(skip)]
    pub(super) is_json: bool,
}

/// What the objects or rows of the input are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Objects {
    /// Store each object or row as the value of a record
    Values,
    /// Read a record's key, value, headers and timestamp from each object or row
    Records,
}

/// Options that do not go with the format.
#[derive(Debug, Clone, Copy)]
pub struct Misuse {
    /// What is wrong.
    pub why: &'static str,
    /// What to type instead.
    pub remedy: &'static str,
}

impl InputOptions {
    /// The options `--key`, `--key-field` and `--keep-partitions`, and no others.
    pub fn of_keys(key: Option<String>, key_field: Option<String>, keep_partitions: bool) -> Self {
        Self {
            key,
            key_column: key_field,
            keep_partitions,
            ..Self::default()
        }
    }

    /// The same with the option `--objects`.
    #[must_use]
    pub fn with_objects(self, objects: Option<Objects>) -> Self {
        Self { objects, ..self }
    }

    /// The same for values that are JSON, if they are.
    #[must_use]
    pub fn for_json(self, is_json: bool) -> Self {
        Self {
            normalize: self.normalize || is_json,
            is_json,
            ..self
        }
    }

    /// Refuses options that mean nothing in `format`.
    pub fn check(&self, format: Format) -> Result<(), Misuse> {
        let is_text = format == Format::Text;
        let (why, remedy) = if !is_text && (self.key.is_some() || self.key_separator.is_some()) {
            (
                "-k and -K are for text",
                "name where the key is: --key-column NAME",
            )
        } else if is_text && (self.names_fields() || self.keep_partitions) {
            (
                "text has no columns, fields or partitions",
                "add --format csv, tsv or json",
            )
        } else if is_text && self.objects.is_some() {
            ("text has no objects", "add --format json, csv or tsv")
        } else if self.objects == Some(Objects::Records) && self.names_fields() {
            (
                "records have their own key and value",
                "leave out --objects records, or --key-field and --value-field",
            )
        } else if format.delimiter().is_none() && !self.columns.is_empty() {
            (
                "--columns is for tables",
                "use --format csv or --format tsv",
            )
        } else {
            return Ok(());
        };
        Err(Misuse { why, remedy })
    }

    /// Whether the user says where key or value are.
    fn names_fields(&self) -> bool {
        self.key_column.is_some() || self.value_column.is_some()
    }

    /// What the user has said that the objects or rows are, if anything.
    pub(super) fn stated_objects(&self) -> Option<Objects> {
        if self.names_fields() {
            return Some(Objects::Values);
        }
        self.objects
    }

    /// Whether each line is sent whole, from the first line on.
    pub fn sends_whole_lines(&self, format: Format) -> bool {
        self.takes_any_line(format) && self.skip_lines == 0 && self.skip_records == 0
    }

    /// Whether every line is a record, whatever it holds.
    pub(super) fn takes_any_line(&self, format: Format) -> bool {
        format == Format::Text && self.key_separator.is_none()
    }
}
