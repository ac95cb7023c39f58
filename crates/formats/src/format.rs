//! The choices of `--format`.

use clap::ValueEnum;

/// Form of the output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable text.
    Text,
    /// JSON, as described in docs/reference/json.md.
    Json,
    /// Records as comma-separated rows.
    Csv,
    /// Records as tab-separated rows.
    Tsv,
}

impl Format {
    /// The cell delimiter, if the format has rows.
    pub fn delimiter(self) -> Option<char> {
        match self {
            Self::Text | Self::Json => None,
            Self::Csv => Some(','),
            Self::Tsv => Some('\t'),
        }
    }
}
