//! Which records are wanted. A filter is data: nothing in it is run.

use std::cell::{Cell, RefCell};
use std::cmp::Ordering;

use highwater_client::ConsumedRecord;
use highwater_formats::schemas::Decoded;
use highwater_formats::{json_field, raw_json_field};
use memchr::memmem::Finder;

use super::decoding::may_have_schema_id;
use crate::error::Error;
use crate::parameters::Parameters;

/// Each step of a path reads the value again.
const MAX_STEPS: usize = 16;

const ENCODED: &str = "some keys or values begin like a schema id, and were searched as bytes: to \
                       search them as JSON, add decode=true";
const NOT_JSON: &str = "some values are not JSON, so `field` cannot match them";
const NOT_A_NUMBER: &str = "the field is a number in some values, and the wanted text is not; \
                            `field` only tests for equality";
const STRUCTURE: &str = "the field is an object or an array in some values: name a part of it, as \
                         in items.0.id=42";

/// A record must pass all of these.
pub(super) struct Filter {
    key: Option<String>,
    /// A name, and the value if one is asked for.
    header: Option<(String, Option<String>)>,
    contains: Option<Finder<'static>>,
    /// A path into a value that is JSON, and the text to be found there.
    field: Option<(Vec<String>, String)>,
    /// Whether the request asks for decoding, which has notes of its own.
    decodes: bool,
    /// Why records could not be judged, each once, and how many of these reasons were taken.
    doubts: RefCell<Vec<&'static str>>,
    taken_doubts: Cell<usize>,
    /// Whether a value had the field. `None` until a value that is JSON is looked at.
    has_seen_field: Cell<Option<bool>>,
}

impl Filter {
    pub(super) fn of(parameters: &Parameters) -> Result<Self, Error> {
        let header = |text: String| match text.split_once(':') {
            Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
            None => (text, None),
        };
        let contains = parameters.text("contains")?;
        Ok(Self {
            key: parameters.text("key")?,
            header: parameters.text("header")?.map(header),
            contains: contains.map(|text| Finder::new(&text).into_owned()),
            field: parameters
                .text("field")?
                .as_deref()
                .map(parse_field)
                .transpose()?,
            decodes: parameters.flag("decode")?,
            doubts: RefCell::default(),
            taken_doubts: Cell::new(0),
            has_seen_field: Cell::new(None),
        })
    }

    /// Whether every record passes.
    pub(super) fn is_empty(&self) -> bool {
        self.key.is_none()
            && self.header.is_none()
            && self.contains.is_none()
            && self.field.is_none()
    }

    /// The reasons why records could not be judged, without those of earlier calls.
    pub(super) fn take_notes(&self) -> Vec<String> {
        let doubts = self.doubts.borrow();
        let new = &doubts[self.taken_doubts.replace(doubts.len())..];
        new.iter().map(|doubt| (*doubt).to_owned()).collect()
    }

    /// A note if none of the values so far has the field, which is likely to be misspelled.
    pub(super) fn unknown_field(&self) -> Option<String> {
        let (path, _) = self.field.as_ref()?;
        let path = path.join(".");
        let note = format!("none of the values that this page searched has the field `{path:.80}`");
        (self.has_seen_field.get() == Some(false)).then_some(note)
    }

    fn doubt(&self, why: &'static str) {
        let mut doubts = self.doubts.borrow_mut();
        if !doubts.contains(&why) {
            doubts.push(why);
        }
    }

    /// Notes that a key or value did not match, if that may be because it was not decoded.
    fn doubt_if_encoded(&self, bytes: Option<&[u8]>) {
        if !self.decodes && may_have_schema_id(bytes) {
            self.doubt(ENCODED);
        }
    }

    /// The JSON at `path`. Notes why there is none.
    fn find_field<'a>(&self, value: &'a [u8], path: &[String]) -> Option<&'a str> {
        let found = raw_json_field(value, path);
        if found.is_some() {
            self.has_seen_field.set(Some(true));
        } else if raw_json_field(value, &[]).is_some() {
            self.has_seen_field.update(|seen| seen.or(Some(false)));
        } else {
            self.doubt(NOT_JSON);
            self.doubt_if_encoded(Some(value));
        }
        found
    }

    /// Whether the JSON of a field is the text, number or word that the request wants.
    fn is_equal(&self, json: &str, wanted: &str) -> bool {
        if json.starts_with('"') {
            return json_field(json.as_bytes(), &[]).is_some_and(|text| text == wanted);
        }
        if json == wanted {
            return true;
        }
        if json.starts_with(['{', '[']) {
            self.doubt(STRUCTURE);
            return false;
        }
        let Ok(number) = json.parse::<f64>() else {
            return false;
        };
        let Ok(wanted_number) = wanted.parse::<f64>() else {
            if wanted != "null" {
                self.doubt(NOT_A_NUMBER);
            }
            return false;
        };
        // Whole numbers can have more digits than a float holds.
        match (json.parse::<i128>(), wanted.parse::<i128>()) {
            (Ok(whole), Ok(wanted_whole)) => whole == wanted_whole,
            _ => number
                .partial_cmp(&wanted_number)
                .is_some_and(Ordering::is_eq),
        }
    }

    pub(super) fn passes(&self, record: &ConsumedRecord, decoded: &Decoded) -> bool {
        let [is_key_decoded, _] = decoded.each_ref().map(Option::is_some);
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        let has_header = |(name, wanted): &(String, Option<String>)| {
            record.headers.exact().any(|(key, value)| {
                let is_it = |wanted: &String| value.is_some_and(|it| it == wanted.as_bytes());
                key == name.as_bytes() && wanted.as_ref().is_none_or(is_it)
            })
        };
        let contains = |finder: &Finder<'_>| {
            let is_in = |bytes: Option<&[u8]>| bytes.is_some_and(|it| finder.find(it).is_some());
            let mut headers = record.headers.exact();
            let is_found = is_in(value)
                || is_in(key)
                || headers.any(|(key, value)| is_in(Some(&key)) || is_in(value.as_deref()));
            if !is_found {
                self.doubt_if_encoded(key);
                self.doubt_if_encoded(value);
            }
            is_found
        };
        let has_field = |(path, wanted): &(Vec<String>, String)| {
            let found = value.and_then(|value| self.find_field(value, path));
            found.is_some_and(|found| self.is_equal(found, wanted))
        };
        let has_key = |wanted: &String| {
            let text = key
                .filter(|_| is_key_decoded)
                .and_then(|it| json_field(it, &[]));
            let is_found = key == Some(wanted.as_bytes()) || text.is_some_and(|it| it == *wanted);
            if !is_found {
                self.doubt_if_encoded(key);
            }
            is_found
        };
        self.key.as_ref().is_none_or(has_key)
            && self.header.as_ref().is_none_or(has_header)
            && self.contains.as_ref().is_none_or(contains)
            && self.field.as_ref().is_none_or(has_field)
    }
}

/// Reads `PATH=VALUE`. A comparison is refused: as a name and a value it would match nothing.
fn parse_field(text: &str) -> Result<(Vec<String>, String), Error> {
    let is_path = |path: &str| !path.is_empty() && path.split('.').count() <= MAX_STEPS;
    let Some((path, wanted)) = text.split_once('=').filter(|(path, _)| is_path(path)) else {
        return Err(Error::invalid(format!(
            "`field` must be PATH=VALUE, such as customer.id=42, with at most {MAX_STEPS} steps"
        )));
    };
    if path.contains(['<', '>']) || path.ends_with(['!', '~', ' ']) || wanted.starts_with('=') {
        return Err(Error::invalid(format!(
            "`field` only tests for equality, with one `=` and no space before it, as in \
             customer.id=42; `{text:.40}` has another form"
        )));
    }
    let steps = path.split('.').map(str::to_owned).collect();
    Ok((steps, wanted.to_owned()))
}
