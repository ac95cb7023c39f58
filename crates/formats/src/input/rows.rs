//! Cuts the lines of a CSV or TSV file into cells, by RFC 4180.
//!
//! Unlike the `csv` crate it refuses misplaced quotes instead of guessing, and tells `""` from an
//! empty cell, which is how empty values differ from null.

use crate::lines::LINE_BYTES_MAX;

/// Spreadsheets have no more columns than this.
const CELLS_MAX: usize = 16_384;

/// The cells of a row. `None` is an empty cell without quotes.
pub(super) type Row = Vec<Option<String>>;

/// Collects a row, which may span lines.
#[derive(Default)]
pub(super) struct RowParser {
    pub(super) delimiter: char,
    /// Whether a space follows each delimiter, as in `a, b`.
    pub(super) is_spaced: bool,
    cells: Row,
    /// The quoted cell in which the last line ended.
    open: Option<String>,
    bytes: usize,
}

impl RowParser {
    /// Whether the last line ended inside quotes.
    pub(super) fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Takes a line, and returns the row if the line completes it.
    pub(super) fn push(&mut self, line: &str, line_end: &str) -> Result<Option<Row>, &'static str> {
        self.bytes += line.len() + line_end.len();
        let mut rest = line;
        while self.bytes <= LINE_BYTES_MAX && self.cells.len() < CELLS_MAX {
            if !self.is_open()
                && let Some(inside) = rest.trim_start_matches(' ').strip_prefix('"')
            {
                (self.open, rest) = (Some(String::new()), inside);
            }
            if let Some(cell) = &mut self.open {
                let Some(after) = read_quoted(rest, cell) else {
                    cell.push_str(line_end);
                    return Ok(None);
                };
                rest = after.trim_start_matches(' ');
                self.cells.push(self.open.take());
            } else {
                let (cell, after) = rest.split_at(rest.find(self.delimiter).unwrap_or(rest.len()));
                self.cells.push((!cell.is_empty()).then(|| cell.to_owned()));
                rest = after;
            }
            if rest.is_empty() {
                self.bytes = 0;
                return Ok(Some(std::mem::take(&mut self.cells)));
            }
            let next = rest.strip_prefix(self.delimiter);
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
