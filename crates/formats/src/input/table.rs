//! Rows of a CSV or TSV file as records. The first row names the columns.

use std::collections::HashSet;

use bytes::Bytes;
use highwater_client::schemas::Columns as ColumnTypes;
use highwater_terminal::counted;
use serde_json::json;

use super::options::{InputOptions, Objects};
use super::reader::{Chunk, Decoder, Error, utf8};
use super::rows::{Row, RowParser};
use crate::lines::Line;
use crate::record::InputRecord;
use crate::schemas::{Encoding, unfit_value};
use crate::{csv_record, encoding};

/// What spreadsheets put between cells, whatever they call the file.
const DELIMITERS: [char; 4] = ['\t', ';', ',', '|'];

/// What helps if the first row is not the header.
const NO_HEADER: &str = "--skip-lines N skips a title, --columns LIST replaces a missing header";

/// A row is a record.
pub(super) struct TableDecoder<'a> {
    parser: RowParser,
    table: Table<'a>,
}

/// Makes records of parsed rows.
struct Table<'a> {
    options: &'a InputOptions,
    encoding: &'a Encoding,
    /// The line in which the present row began; 0 before the first.
    row_line: u64,
    columns: Option<Columns>,
    has_noted_odd_row: bool,
}

impl<'a> TableDecoder<'a> {
    pub(super) fn new(options: &'a InputOptions, encoding: &'a Encoding, delimiter: char) -> Self {
        let mut parser = RowParser::default();
        parser.delimiter = delimiter;
        let table = Table {
            options,
            encoding,
            row_line: 0,
            columns: None,
            has_noted_odd_row: false,
        };
        Self { parser, table }
    }

    /// Finds the delimiter in the first line. Whether the line only declares it, as for Excel.
    fn detect_delimiter(&mut self, line: &str) -> bool {
        let parser = &mut self.parser;
        if let Some(Ok(declared)) = line.strip_prefix("sep=").map(str::parse) {
            parser.delimiter = declared;
            return true;
        }
        let unquoted: String = line.split('"').step_by(2).collect();
        let mut candidates = [parser.delimiter].into_iter().chain(DELIMITERS);
        if let Some(found) = candidates.find(|candidate| unquoted.contains(*candidate)) {
            parser.delimiter = found;
            parser.is_spaced = unquoted
                .split(found)
                .skip(1)
                .all(|cell| cell.starts_with(' '));
        }
        false
    }
}

impl Table<'_> {
    fn take(&mut self, row: &Row<'_>, chunk: &mut Chunk) -> Result<(), String> {
        if are_blank(row) {
            chunk.blank_lines += 1;
            return Ok(());
        }
        if self.columns.is_none() && !self.options.columns.is_empty() {
            self.columns = Some(Columns::new(
                &self.options.columns,
                self.options,
                self.encoding,
            )?);
        }
        if let Some(columns) = &self.columns {
            if !self.has_noted_odd_row && !columns.are_printed_records && is_odd(row) {
                self.has_noted_odd_row = true;
                let doubt = "may hold units or totals, and is taken as a record like any row";
                chunk.notes.push(format!("line {} {doubt}", self.row_line));
            }
            chunk.records.push((self.row_line, columns.record(row)?));
            return Ok(());
        }
        let names = Vec::from_iter(row.iter().map(|name| name.unwrap_or_default().to_owned()));
        let columns = Columns::new(&names, self.options, self.encoding)?;
        if !columns.are_printed_records && columns.key.or(columns.value).is_none() {
            // Nothing confirms that this row is not data.
            let (line, names) = (self.row_line, &columns.names);
            chunk
                .notes
                .push(format!("line {line} is taken as the header: {names:?}"));
        }
        self.columns = Some(columns);
        Ok(())
    }
}

impl Decoder for TableDecoder<'_> {
    fn decode(&mut self, line: Line, line_end: &str, chunk: &mut Chunk) -> Result<(), Error> {
        let text = utf8(&line)?;
        if !self.parser.is_open() && !text.trim().is_empty() {
            let is_first = std::mem::replace(&mut self.table.row_line, line.number) == 0;
            if is_first && self.detect_delimiter(text) {
                return Ok(());
            }
        }
        let taken = match self.parser.push(text, line_end) {
            Ok(Some(row)) => self.table.take(&row, chunk),
            Ok(None) => Ok(()),
            Err(why) => Err(why.to_owned()),
        };
        taken.map_err(|why| Error::Line(self.table.row_line, why))
    }

    fn finish(&self) -> Result<(), Error> {
        if self.parser.is_open() {
            let why = "a quote is never closed".into();
            return Err(Error::Line(self.table.row_line, why));
        }
        Ok(())
    }
}

/// What the columns mean.
struct Columns {
    names: Vec<String>,
    /// The names as JSON strings, so that they are not escaped again for each row.
    json_names: Vec<String>,
    key: Option<usize>,
    /// None: the value is the whole row, as a JSON object.
    value: Option<usize>,
    /// Whether they are those that `consume` prints.
    are_printed_records: bool,
    /// The types that the schema of the values gives them. Without a schema, all are strings.
    types: Option<ColumnTypes>,
}

impl Columns {
    fn new(names: &[String], options: &InputOptions, encoding: &Encoding) -> Result<Self, String> {
        let mut names: Vec<String> = names.iter().map(|name| name.trim().to_owned()).collect();
        while names.pop_if(|name| name.is_empty()).is_some() {}
        if names.iter().any(|name| name.contains('\0')) {
            return Err(format!("it is {}", encoding::NOT_UTF8));
        }
        if let Some(index) = names.iter().position(String::is_empty) {
            return Err(format!("column {} has no name; {NO_HEADER}", index + 1));
        }
        let mut seen = HashSet::new();
        if let Some(name) = names.iter().find(|name| !seen.insert(*name)) {
            return Err(format!("two columns are named {name:?}; {NO_HEADER}"));
        }
        let find = |wanted: &str| {
            let exact = names.iter().position(|name| name == wanted);
            let found = exact.or_else(|| {
                names
                    .iter()
                    .position(|name| name.eq_ignore_ascii_case(wanted))
            });
            found.ok_or_else(|| format!("there is no column {wanted:?} in {names:?}; {NO_HEADER}"))
        };
        let types = encoding.columns(&names);
        let may_be_records = match options.stated_objects() {
            Some(objects) => objects == Objects::Records,
            // A schema with the fields `key` and `value` describes the whole row.
            None => names.len() != 2 || !types.as_ref().is_some_and(ColumnTypes::are_all_fields),
        };
        let (key, value) = match (find("key"), find("value")) {
            (Ok(key), Ok(value)) if names.len() == 2 && may_be_records => (Some(key), Some(value)),
            _ => (
                options.key_column.as_deref().map(find).transpose()?,
                options.value_column.as_deref().map(find).transpose()?,
            ),
        };
        let are_printed_records = names == csv_record::COLUMNS && may_be_records;
        if options.objects == Some(Objects::Records) && !are_printed_records && value.is_none() {
            return Err(format!(
                "records have the columns key and value, or those that `consume` prints, not \
                 {names:?}; to store each row whole, use --objects values"
            ));
        }
        Ok(Self {
            types,
            json_names: names.iter().map(|name| json!(name).to_string()).collect(),
            names,
            key,
            value,
            are_printed_records,
        })
    }

    fn record(&self, row: &Row<'_>) -> Result<InputRecord, String> {
        let width = self.names.len();
        if !row.get(width..).is_some_and(are_blank) {
            let cells = counted(row.len() as u64, "cell");
            return Err(format!(
                "it has {cells} and the header has {width}; {NO_HEADER}"
            ));
        }
        if self.are_printed_records
            && let Some(cells) = row.first_chunk()
        {
            return csv_record::read(cells.map(|cell| cell.map(str::to_owned)));
        }
        let key = self.key.and_then(|key| row[key]);
        // An empty cell is not null here: that would delete the key from a compacted topic.
        let value = match (self.value, &self.types) {
            (Some(value), _) => row[value].unwrap_or_default().into(),
            (None, Some(types)) => types.to_json(row).map_err(unfit_value)?.into_bytes(),
            (None, None) => self.object_of_strings(row),
        };
        Ok(InputRecord {
            key: key.map(|key| Bytes::copy_from_slice(key.as_bytes())),
            value: Some(value.into()),
            ..InputRecord::default()
        })
    }

    /// The row as a JSON object in which every cell is a string.
    fn object_of_strings(&self, row: &Row<'_>) -> Vec<u8> {
        let members = self.json_names.iter().zip(row);
        let members = members.map(|(name, cell)| (name, cell.unwrap_or_default()));
        let bytes = members.clone().map(|(name, cell)| name.len() + cell.len());
        let mut json = Vec::with_capacity(bytes.sum::<usize>() + r#":"","#.len() * row.len() + 1);
        json.push(b'{');
        for (number, (name, cell)) in members.enumerate() {
            if number > 0 {
                json.push(b',');
            }
            json.extend_from_slice(name.as_bytes());
            json.push(b':');
            serde_json::to_writer(&mut json, cell).expect("writing to a Vec cannot fail");
        }
        json.push(b'}');
        json
    }
}

/// Whether a row begins like those that spreadsheets have above and below their data.
fn is_odd(row: &Row<'_>) -> bool {
    let first = row.first().copied().flatten().unwrap_or_default().trim();
    ["", "total", "totals", "sum"]
        .iter()
        .any(|word| first.eq_ignore_ascii_case(word))
}

fn are_blank(cells: &Row<'_>) -> bool {
    cells.iter().flatten().all(|text| text.trim().is_empty())
}
