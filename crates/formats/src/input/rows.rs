//! Cuts the lines of a CSV or TSV file into cells, by RFC 4180.
//!
//! Unlike the `csv` crate it refuses misplaced quotes instead of guessing, and tells `""` from an
//! empty cell, which is how empty values differ from null.

use std::ops::Range;

use crate::lines::LINE_BYTES_MAX;

/// Spreadsheets have no more columns than this.
const CELLS_MAX: usize = 16_384;

/// The cells of a row. `None` is an empty cell without quotes.
pub(super) type Row<'a> = [Option<&'a str>];

/// Collects a row, which may span lines. All rows use the same buffers.
#[derive(Default)]
pub(super) struct RowParser {
    pub(super) delimiter: char,
    /// Whether a space follows each delimiter, as in `a, b`.
    pub(super) is_spaced: bool,
    /// The cells without their quotes, one after another.
    text: String,
    /// Where each complete cell is in `text`.
    cells: Vec<Option<Range<usize>>>,
    /// Where the quoted cell begins in which the last line ended.
    open: Option<usize>,
    bytes: usize,
}

impl RowParser {
    /// Whether the last line ended inside quotes.
    pub(super) fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Takes a line, and returns the row if the line completes it.
    pub(super) fn push(
        &mut self,
        line: &str,
        line_end: &str,
    ) -> Result<Option<Vec<Option<&str>>>, &'static str> {
        if !self.is_open() {
            self.text.clear();
            self.cells.clear();
            self.bytes = 0;
        }
        self.bytes += line.len() + line_end.len();
        // For short cells, a predicate is faster than a `char` pattern, which calls `memcmp`.
        let delimiter = self.delimiter;
        let is_delimiter = |character| character == delimiter;
        let mut rest = line;
        while self.bytes <= LINE_BYTES_MAX && self.cells.len() < CELLS_MAX {
            if !self.is_open()
                && let Some(inside) = rest.trim_start_matches(' ').strip_prefix('"')
            {
                (self.open, rest) = (Some(self.text.len()), inside);
            }
            if let Some(start) = self.open {
                let Some(after) = read_quoted(rest, &mut self.text) else {
                    self.text.push_str(line_end);
                    return Ok(None);
                };
                rest = after.trim_start_matches(' ');
                self.open = None;
                self.cells.push(Some(start..self.text.len()));
            } else {
                let (cell, after) = rest.split_at(rest.find(is_delimiter).unwrap_or(rest.len()));
                let range = self.text.len()..self.text.len() + cell.len();
                self.text.push_str(cell);
                self.cells.push((!cell.is_empty()).then_some(range));
                rest = after;
            }
            if rest.is_empty() {
                let text_of = |cell: &Option<Range<usize>>| Some(&self.text[cell.clone()?]);
                return Ok(Some(self.cells.iter().map(text_of).collect()));
            }
            let next = rest.strip_prefix(is_delimiter);
            rest = next.ok_or("text follows a closing quote; write a quote inside a cell twice")?;
            if self.is_spaced {
                rest = rest.strip_prefix(' ').unwrap_or(rest);
            }
        }
        Err("the row is too long: is a closing quote or a line end missing?")
    }
}

/// Adds `text` up to the closing quote to `cell`, and returns what follows that quote.
fn read_quoted<'a>(mut text: &'a str, cell: &mut String) -> Option<&'a str> {
    while let Some((before, after)) = text.split_once('"') {
        cell.push_str(before);
        let Some(rest) = after.strip_prefix('"') else {
            return Some(after);
        };
        cell.push('"');
        text = rest;
    }
    cell.push_str(text);
    None
}
