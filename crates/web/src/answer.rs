//! The forms of answers.

use std::convert::Infallible;
use std::fmt::Write as _;

use bytes::Bytes;
use futures::stream::LocalBoxStream;
use futures::{Stream, StreamExt as _};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};
use http_body_util::{Either, Full, StreamBody};
use hyper::body::Frame;
use serde_json::Value;

pub(crate) const JSON: &str = "application/json";
/// Proxies refuse answers with large headers.
const MAX_NOTES_BYTES: usize = 2048;

type Events = StreamBody<LocalBoxStream<'static, Result<Frame<Bytes>, Infallible>>>;

pub(crate) type Answer = Response<Either<Full<Bytes>, Events>>;

/// JSON, with the notes that a command would print beside it.
#[derive(Debug, Default)]
pub(crate) struct Document {
    pub(crate) json: Vec<u8>,
    pub(crate) notes: Vec<String>,
    /// For a page of a list, the length of the whole.
    pub(crate) total: Option<usize>,
}

impl Document {
    pub(crate) fn new(value: &Value, notes: Vec<String>) -> Self {
        let mut json = value.to_string().into_bytes();
        json.push(b'\n');
        Self {
            json,
            notes,
            total: None,
        }
    }

    /// A text as it is.
    pub(crate) fn of_text(text: String) -> Self {
        Self {
            json: text.into_bytes(),
            ..Self::default()
        }
    }

    /// `hold` makes the body of its bytes.
    pub(crate) fn into_answer(self, hold: impl FnOnce(Vec<u8>) -> Bytes) -> Answer {
        let mut answer = whole(JSON, hold(self.json));
        let headers = answer.headers_mut();
        if let Some(total) = self.total {
            headers.insert("highwater-total", total.into());
        }
        if !self.notes.is_empty()
            && let Ok(notes) = HeaderValue::try_from(as_header(&self.notes))
        {
            headers.insert("highwater-notes", notes);
        }
        answer
    }
}

pub(crate) fn empty(status: StatusCode) -> Answer {
    let mut answer = Response::new(Either::Left(Full::default()));
    *answer.status_mut() = status;
    answer
}

pub(crate) fn whole(content_type: &'static str, body: Bytes) -> Answer {
    typed(content_type, Response::new(Either::Left(Full::new(body))))
}

/// Server-sent events.
pub(crate) fn events(events: impl Stream<Item = Bytes> + 'static) -> Answer {
    let frames = events.map(|bytes| Ok(Frame::data(bytes))).boxed_local();
    let body = Either::Right(StreamBody::new(frames));
    let mut answer = typed("text/event-stream", Response::new(body));
    // Or nginx would hold them back.
    let no = HeaderValue::from_static("no");
    answer.headers_mut().insert("x-accel-buffering", no);
    answer
}

fn typed(content_type: &'static str, mut answer: Answer) -> Answer {
    let content_type = HeaderValue::from_static(content_type);
    answer.headers_mut().insert(CONTENT_TYPE, content_type);
    answer
}

/// A JSON array in ASCII. Notes that do not fit are counted.
fn as_header(notes: &[String]) -> String {
    let mut header = String::new();
    for (number, note) in notes.iter().enumerate() {
        let mut text = String::new();
        for unit in Value::from(note.as_str()).to_string().encode_utf16() {
            match u8::try_from(unit) {
                Ok(byte @ b' '..=b'~') => text.push(byte.into()),
                _ => write!(text, "\\u{unit:04x}").expect("writing to a String cannot fail"),
            }
        }
        header.push(if number == 0 { '[' } else { ',' });
        if header.len() + text.len() > MAX_NOTES_BYTES {
            return format!("{header}\"and {} more notes\"]", notes.len() - number);
        }
        header.push_str(&text);
    }
    header + "]"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_are_ascii_json_of_a_bounded_size() {
        let mut notes = vec!["grüße \"🌊\"\r\n\u{7f}".to_owned()];
        let read = |notes: &[String]| -> Vec<String> {
            let header = HeaderValue::try_from(as_header(notes)).unwrap();
            serde_json::from_str(header.to_str().unwrap()).unwrap()
        };
        assert_eq!(read(&notes), notes);
        notes.extend(vec!["x".repeat(1500); 3]);
        assert_eq!(read(&notes)[2], "and 2 more notes");
    }
}
