//! The end of an object.
//!
//! ```text
//!   +----------------------+--------------+--------------+---------+--------+
//!   | frames, in blocks;   | footer:      | footer bytes | its     | "HWR1" |
//!   | none in a page       | RemoteFooter | u32          | CRC-32C |        |
//!   +----------------------+--------------+--------------+---------+--------+
//! ```
//!
//! Numbers are little-endian. Brokers take the footer's place and CRC from what lists the object;
//! the last 12 bytes let a tool read an object by itself.

use std::sync::Arc;

use bytes::Bytes;
use highwater_proto::crc32c;
use highwater_proto::internal::v1 as wire;
use prost::Message;

use super::object::{self, Name, Object, Span};
use crate::AbortedIndex;

const VERSION: u32 = 1;
const MAGIC: [u8; 4] = *b"HWR1";
const TOO_SHORT: &str = "it is too short";

/// What an object says of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Footer {
    /// Of a chunk: the runs of its frames that are loaded together.
    pub blocks: Vec<Span>,
    /// Of a chunk: the aborted transactions that overlap it.
    pub aborted: Arc<AbortedIndex>,
    /// Of a page: the objects that it lists.
    pub objects: Vec<Object>,
    /// Of a chunk that an erasure has changed: the running total at which the original ended.
    pub end_bytes: Option<u64>,
}

/// The page that lists a run of objects, and its bytes.
///
/// # Panics
/// Unless the run is from [`Remote::full_run`](super::Remote::full_run).
pub fn page(name: Name, run: &[Object]) -> (Object, Bytes) {
    let footer = Footer {
        objects: run.to_vec(),
        ..Footer::default()
    };
    footer.finish(name, Vec::new())
}

impl Object {
    /// The object with which these bytes end, by its own footer, and where it begins in them.
    ///
    /// # Errors
    /// Why they do not end with a footer. The frames are not checked.
    pub fn at_end_of(bytes: &[u8]) -> Result<(Self, usize), String> {
        let (object, frames_end) = Self::with_footer_at_end_of(bytes)?;
        let frame_bytes = usize::try_from(object.footer_range().start).ok();
        let start = frame_bytes.and_then(|size| frames_end.checked_sub(size));
        Ok((object, start.ok_or(TOO_SHORT)?))
    }

    /// The object with whose footer these bytes end, and where the footer begins in them. They
    /// need not include the frames.
    ///
    /// # Errors
    /// Why they do not end with a footer.
    pub fn with_footer_at_end_of(bytes: &[u8]) -> Result<(Self, usize), String> {
        const NO_FOOTER: &str = "it does not end with a footer";
        let rest = bytes.strip_suffix(&MAGIC).ok_or(NO_FOOTER)?;
        let (rest, crc) = rest.split_last_chunk::<4>().ok_or(NO_FOOTER)?;
        let (rest, size) = rest.split_last_chunk::<4>().ok_or(NO_FOOTER)?;
        let (footer_bytes, footer_crc) = (u32::from_le_bytes(*size), u32::from_le_bytes(*crc));
        let frames_end = rest.len().checked_sub(footer_bytes as usize);
        let frames_end = frames_end.ok_or(TOO_SHORT)?;
        let (path, footer) = Footer::parse(&rest[frames_end..], footer_crc)?;
        let named = Name::of_path(&path).zip(footer.summary());
        let (name, (level, span)) = named.ok_or("its footer is that of no object")?;
        let object = Self {
            name,
            level,
            span,
            frame_bytes: footer.frame_bytes(),
            footer_bytes,
            footer_crc,
        };
        Ok((object, frames_end))
    }
}

impl Footer {
    /// Reads the bytes at [`Object::footer_range`].
    ///
    /// # Errors
    /// Why they are not that object's footer.
    pub fn decode(object: &Object, bytes: &[u8]) -> Result<Self, String> {
        let (path, footer) = Self::parse(bytes, object.footer_crc)?;
        let is_own = path == object.to_string()
            && footer.frame_bytes() == object.frame_bytes
            && footer.summary() == Some((object.level, object.span.clone()));
        match is_own {
            true => Ok(footer),
            false => Err("its footer is that of another object".to_owned()),
        }
    }

    /// Also returns the path that it gives its object.
    fn parse(bytes: &[u8], crc: u32) -> Result<(String, Self), String> {
        if crc32c(bytes) != crc {
            return Err("its footer does not match its CRC".to_owned());
        }
        let wire = wire::RemoteFooter::decode(bytes).map_err(|error| error.to_string())?;
        if wire.version != VERSION {
            return Err(format!("version {} is not known", wire.version));
        }
        let blocks = wire.blocks.into_iter().map(Span::decode);
        let footer = Self {
            blocks: blocks.collect::<Result<_, _>>()?,
            aborted: Arc::new(AbortedIndex::decode(&wire.aborted)?),
            objects: object::decode_list(wire.objects)?,
            end_bytes: wire.end_bytes,
        };
        Ok((wire.path, footer))
    }

    /// The level and the span of its object; `None` if no object has such a footer.
    fn summary(&self) -> Option<(u32, Span)> {
        let Some(first) = self.objects.first() else {
            let mut span = Span::of_all(&self.blocks)?;
            span.bytes.end = self.end_bytes.unwrap_or(span.bytes.end);
            return (!span.bytes.is_empty()).then_some((0, span));
        };
        let span = Span::of_all(self.objects.iter().map(|it| &it.span))?;
        let is_even = self.objects.iter().all(|it| it.level == first.level);
        (is_even && self.blocks.is_empty()).then_some((first.level + 1, span))
    }

    /// As [`Object::frame_bytes`].
    fn frame_bytes(&self) -> Option<u64> {
        self.end_bytes?;
        Some(Span::of_all(&self.blocks)?.size())
    }

    /// Appends itself to the `frames` of its blocks.
    pub(super) fn finish(&self, name: Name, mut frames: Vec<u8>) -> (Object, Bytes) {
        let (level, span) = self.summary().expect("its parts follow each other");
        let mut object = Object {
            name,
            level,
            span,
            frame_bytes: self.frame_bytes(),
            footer_bytes: 0,
            footer_crc: 0,
        };
        let footer = wire::RemoteFooter {
            version: VERSION,
            path: object.to_string(),
            blocks: self.blocks.iter().map(Span::encode).collect(),
            aborted: self.aborted.encode(),
            objects: object::encode_list(&self.objects),
            end_bytes: self.end_bytes,
        };
        let footer = footer.encode_to_vec();
        object.footer_bytes = u32::try_from(footer.len()).expect("it is smaller than the state");
        object.footer_crc = crc32c(&footer);
        let numbers = [object.footer_bytes, object.footer_crc].map(u32::to_le_bytes);
        for part in [&footer[..], numbers.as_flattened(), &MAGIC] {
            frames.extend_from_slice(part);
        }
        (object, frames.into())
    }
}
