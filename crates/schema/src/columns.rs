//! Rows of a table as JSON that fits a schema. A cell is only text, so the type of the field with
//! its column's name decides what it means.

#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::ops::BitOr;

use jiff::civil::Date;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::InvalidData;

/// What R, spreadsheets, databases and Python write for a missing value.
const MISSING: [&str; 6] = ["NA", "N/A", "#N/A", "null", r"\N", "None"];

/// The set of things that a field accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Accepts(u16);

impl Accepts {
    pub(crate) const NOTHING: Self = Self(0);
    pub(crate) const NULL: Self = Self(1);
    /// The field may be left out.
    pub(crate) const ABSENCE: Self = Self(1 << 1);
    pub(crate) const BOOLEAN: Self = Self(1 << 2);
    pub(crate) const INTEGER: Self = Self(1 << 3);
    pub(crate) const NUMBER: Self = Self(1 << 4);
    /// Any string, including the empty one.
    pub(crate) const TEXT: Self = Self(1 << 5);
    /// A string that may be any word: the symbol of an enum, or bytes in base64.
    pub(crate) const WORD: Self = Self(1 << 6);
    /// A string in a fixed notation, such as a time, a decimal or `NaN`.
    pub(crate) const NOTATION: Self = Self(1 << 7);
    /// An object or an array, which the cell holds as JSON.
    pub(crate) const STRUCTURE: Self = Self(1 << 8);
    /// A date as a string. Unlike JSON, a cell cannot give it as a number of days, because
    /// spreadsheets count those from another day than Avro.
    pub(crate) const DATE: Self = Self(1 << 9);

    pub(crate) fn any_of(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

impl BitOr for Accepts {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// The columns of a table, with the types that a schema gives them.
#[derive(Debug)]
pub struct Columns(Vec<(String, Option<Accepts>)>);

impl Columns {
    /// `field` is `None` for a name that the schema does not know.
    pub(crate) fn new(names: &[String], field: impl Fn(&str) -> Option<Accepts>) -> Self {
        let mut taken: HashSet<String> = names.iter().cloned().collect();
        let mut columns = Vec::new();
        for name in names {
            let mut column = (name.clone(), field(name));
            for spelling in other_cases(name) {
                if column.1.is_none()
                    && let Some(accepts) = field(&spelling)
                    && taken.insert(spelling.clone())
                {
                    column = (spelling, Some(accepts));
                }
            }
            columns.push(column);
        }
        Self(columns)
    }

    /// Whether the schema has a field for each column.
    pub fn are_all_fields(&self) -> bool {
        self.0.iter().all(|(_, accepts)| accepts.is_some())
    }

    /// The row as a JSON object. `None` is an empty cell without quotes.
    pub fn to_json(&self, cells: &[Option<&str>]) -> Result<String, InvalidData> {
        let mut members = Vec::new();
        for ((name, accepts), cell) in self.0.iter().zip(cells) {
            // An unknown column is text. Encoding the row decides whether that fits.
            let converted = convert(*cell, accepts.unwrap_or(Accepts::TEXT));
            if let Some(json) = converted.map_err(|error| error.in_field(name))? {
                members.push(format!("{}:{json}", quote(name)));
            }
        }
        Ok(format!("{{{}}}", members.join(",")))
    }
}

/// The names that a column's field may have: databases and spreadsheets change the case of names.
fn other_cases(name: &str) -> [String; 3] {
    let mut camel_case = name.to_owned();
    if let Some(initial) = camel_case.get_mut(..1) {
        initial.make_ascii_lowercase();
    }
    [camel_case, name.to_lowercase(), name.to_uppercase()]
}

/// The JSON of a cell, or `None` if its field is to be left out.
fn convert(cell: Option<&str>, accepts: Accepts) -> Result<Option<String>, InvalidData> {
    let text = cell.unwrap_or_default();
    let trimmed = text.trim();
    let is_missing = if accepts.any_of(Accepts::TEXT) {
        cell.is_none()
    } else if accepts.any_of(Accepts::WORD) {
        trimmed.is_empty()
    } else {
        trimmed.is_empty()
            || MISSING
                .iter()
                .any(|word| word.eq_ignore_ascii_case(trimmed))
    };
    if is_missing && accepts.any_of(Accepts::NULL) {
        return Ok(Some("null".to_owned()));
    }
    if is_missing && accepts.any_of(Accepts::ABSENCE) {
        return Ok(None);
    }
    if let Some(json) = typed(trimmed, accepts) {
        return Ok(Some(json));
    }
    if accepts.any_of(Accepts::TEXT) {
        return Ok(Some(quote(text)));
    }
    if accepts.any_of(Accepts::NUMBER)
        && accepts.any_of(Accepts::NOTATION)
        && let Some(name) = non_finite(trimmed)
    {
        return Ok(Some(quote(name)));
    }
    let is_date = accepts.any_of(Accepts::DATE) && trimmed.parse::<Date>().is_ok();
    if is_date || accepts.any_of(Accepts::WORD | Accepts::NOTATION) {
        return Ok(Some(quote(trimmed)));
    }
    let found = if trimmed.is_empty() {
        "an empty cell".to_owned()
    } else {
        format!("\"{text:.40}\"")
    };
    let expected = expected(accepts);
    Err(InvalidData::new(format!(
        "expected {expected}, not {found}"
    )))
}

/// The JSON of a cell that is a number, a boolean or a structure, if the field accepts that.
fn typed(text: &str, accepts: Accepts) -> Option<String> {
    // If the field also accepts text, `007` and `yes` would lose their spelling in another type.
    let is_strict = accepts.any_of(Accepts::TEXT | Accepts::WORD);
    let number = if accepts.any_of(Accepts::NUMBER) {
        number(text)
    } else if accepts.any_of(Accepts::INTEGER) {
        integer(text)
    } else {
        None
    };
    let json = number.or_else(|| boolean(text).filter(|_| accepts.any_of(Accepts::BOOLEAN)));
    if let Some(json) = json {
        return (!is_strict || json == text).then_some(json);
    }
    let is_structure = accepts.any_of(Accepts::STRUCTURE)
        && text.starts_with(['{', '['])
        && serde_json::from_str::<IgnoredAny>(text).is_ok();
    is_structure.then(|| text.to_owned())
}

/// A decimal number in JSON's spelling, with all its digits: `+007.50` becomes `7.50`.
fn number(text: &str) -> Option<String> {
    let sign = if text.starts_with('-') { "-" } else { "" };
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let starts_like_number = unsigned.starts_with(|c: char| c.is_ascii_digit() || c == '.');
    if !starts_like_number || unsigned.parse::<f64>().is_err() {
        return None;
    }
    let (digits, exponent) = unsigned.split_at(unsigned.find(['e', 'E']).unwrap_or(unsigned.len()));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let whole = match whole.trim_start_matches('0') {
        "" => "0",
        significant => significant,
    };
    let point = if fraction.is_empty() { "" } else { "." };
    Some(format!("{sign}{whole}{point}{fraction}{exponent}"))
}

/// A whole number, also as `12.0`, which pandas writes in a column with missing values. `1.000` is
/// refused, because it means a thousand in many countries.
fn integer(text: &str) -> Option<String> {
    let number = number(text)?;
    let (whole, fraction) = number.split_once('.').unwrap_or((&number, ""));
    let is_whole = fraction.len() != 3 && fraction.bytes().all(|digit| digit == b'0');
    if !is_whole || whole.contains(['e', 'E']) {
        return None;
    }
    Some(if whole == "-0" { "0" } else { whole }.to_owned())
}

/// JSON's name for a float that is not finite, which Python writes as `inf` or `nan`.
fn non_finite(text: &str) -> Option<&'static str> {
    match text.to_ascii_lowercase().as_str() {
        "nan" => Some("NaN"),
        "inf" | "+inf" | "infinity" | "+infinity" => Some("Infinity"),
        "-inf" | "-infinity" => Some("-Infinity"),
        _ => None,
    }
}

fn boolean(text: &str) -> Option<String> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "1" => Some("true".to_owned()),
        "false" | "f" | "no" | "n" | "0" => Some("false".to_owned()),
        _ => None,
    }
}

fn quote(text: &str) -> String {
    Value::from(text).to_string()
}

fn expected(accepts: Accepts) -> String {
    let number = if accepts.any_of(Accepts::NUMBER) {
        "a number such as 1200.5"
    } else {
        "a whole number such as 1200"
    };
    let descriptions = [
        (Accepts::INTEGER | Accepts::NUMBER, number),
        (Accepts::DATE, "a date such as 2024-12-31"),
        (Accepts::BOOLEAN, "true or false"),
        (Accepts::STRUCTURE, "a JSON object or array"),
    ];
    let mut accepted = Vec::new();
    for (kind, description) in descriptions {
        if accepts.any_of(kind) {
            accepted.push(description);
        }
    }
    if accepted.is_empty() {
        return "no value".to_owned();
    }
    accepted.join(" or ")
}
