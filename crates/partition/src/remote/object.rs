//! The name of an object, and the summary by which it is found without reading it.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use highwater_consensus::GroupId;
use highwater_proto::internal::v1 as wire;
use highwater_storage::frame::{HEADER_BYTES, frame_bytes};
use highwater_storage::{Frame, Offset, Term};

use super::Place;

/// More levels than any log reaches.
const MAX_LEVEL: u32 = 32;
/// No chunk and no footer is larger, whatever the configuration.
const MAX_BYTES: u64 = 1 << 30;

/// What makes an object's name unique. A name is used for one content, ever.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    /// `CLUSTER/topics/TOPIC/PARTITION`, of the cluster that wrote it.
    pub folder: Arc<str>,
    /// The group whose leader wrote it.
    pub group: GroupId,
    /// The term of that leader.
    pub term: Term,
    /// Counts the objects of that term.
    pub number: u64,
    /// Drawn for each attempt, so that a late or mangled repeat cannot replace a checked object.
    pub random: u64,
}

/// A chunk or a page. It is displayed as its path in the bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// Its name.
    pub name: Name,
    /// 0 for a chunk. A page lists objects of the level below its own.
    pub level: u32,
    /// The frames in it, or in the chunks below it.
    pub span: Span,
    /// The size of a chunk's frames, if an erasure has made it differ from that of the span.
    pub(super) frame_bytes: Option<u64>,
    pub(super) footer_bytes: u32,
    pub(super) footer_crc: u32,
}

/// A summary of frames whose offsets follow each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// Their offsets.
    pub offsets: Range<Offset>,
    /// The running total of the partition's uploaded bytes, before and after them. An erasure does
    /// not change that of an object, because later objects continue it.
    pub bytes: Range<u64>,
    /// The term of the first.
    pub first_term: Term,
    /// The term of the last.
    pub last_term: Term,
    /// Their largest timestamp.
    pub max_timestamp_ms: i64,
    /// How many they are.
    pub frames: u64,
}

impl Name {
    /// The group of the object at a path, and its term and number; `None` if it is no such path.
    pub fn in_path(path: &str) -> Option<(GroupId, (Term, u64))> {
        Self::of_path(path).map(|name| (name.group, (name.term, name.number)))
    }

    pub(super) fn of_path(path: &str) -> Option<Self> {
        let (folder, file) = path.rsplit_once('/')?;
        let (stem, kind) = file.split_once('.')?;
        let [first, group, term, number, random] = Vec::from_iter(stem.split('-'))[..] else {
            return None;
        };
        let is_object = ["chunk", "page"].contains(&kind) && first.parse::<u64>().is_ok();
        is_object.then_some(Self {
            folder: folder.into(),
            group: GroupId(group.parse().ok()?),
            term: Term(term.parse().ok()?),
            number: number.parse().ok()?,
            random: u64::from_str_radix(random, 16).ok()?,
        })
    }
}

impl Object {
    /// Where a block of this chunk is in it.
    pub fn range_of(&self, block: &Span) -> Range<u64> {
        let first = self.span.bytes.start;
        block.bytes.start - first..block.bytes.end - first
    }

    /// Where its footer is in it.
    pub fn footer_range(&self) -> Range<u64> {
        let start = match self.level {
            0 => self.frame_bytes.unwrap_or(self.span.size()),
            _ => 0,
        };
        start..start + u64::from(self.footer_bytes)
    }

    /// Its message.
    pub fn encode(&self) -> wire::RemoteObject {
        wire::RemoteObject {
            folder: self.name.folder.to_string(),
            group_id: self.name.group.0,
            term: self.name.term.0,
            number: self.name.number,
            random: self.name.random,
            level: self.level,
            span: Some(self.span.encode()),
            frame_bytes: self.frame_bytes,
            footer_bytes: self.footer_bytes,
            footer_crc: self.footer_crc,
        }
    }

    /// `before` is the object before it in a list.
    ///
    /// # Errors
    /// Why no object is like that.
    pub fn decode(wire: wire::RemoteObject, before: Option<&Self>) -> Result<Self, String> {
        let is_word = |word: &str| {
            !word.is_empty()
                && word
                    .bytes()
                    .all(|it| it.is_ascii_alphanumeric() || it == b'-')
        };
        let folder = match before {
            Some(before) if wire.folder.is_empty() => Arc::clone(&before.name.folder),
            _ if wire.folder.split('/').all(is_word) => wire.folder.into(),
            _ => return Err("an object has an invalid name".to_owned()),
        };
        let span = Span::decode(wire.span.ok_or("an object has no span")?)?;
        let is_possible = wire.level <= MAX_LEVEL
            && (1..=MAX_BYTES).contains(&wire.footer_bytes.into())
            && wire.frame_bytes.is_none_or(|bytes| bytes <= MAX_BYTES)
            && (wire.level > 0 || span.size() <= MAX_BYTES);
        if !is_possible {
            return Err("an object has an impossible size".to_owned());
        }
        Ok(Self {
            name: Name {
                folder,
                group: GroupId(wire.group_id),
                term: Term(wire.term),
                number: wire.number,
                random: wire.random,
            },
            level: wire.level,
            span,
            frame_bytes: wire.frame_bytes,
            footer_bytes: wire.footer_bytes,
            footer_crc: wire.footer_crc,
        })
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, first) = (&self.name, self.span.offsets.start.0);
        let (folder, number, random) = (&name.folder, name.number, name.random);
        let (group, term) = (name.group.0, name.term.0);
        let kind = if self.level == 0 { "chunk" } else { "page" };
        write!(
            f,
            "{folder}/{first:020}-{group}-{term}-{number}-{random:016x}.{kind}"
        )
    }
}

impl Span {
    /// Where it begins.
    pub fn start(&self) -> Place {
        let (offset, bytes) = (self.offsets.start, self.bytes.start);
        Place { offset, bytes }
    }

    /// Where the next begins.
    pub fn end(&self) -> Place {
        let (offset, bytes) = (self.offsets.end, self.bytes.end);
        Place { offset, bytes }
    }

    /// The bytes of its frames.
    pub fn size(&self) -> u64 {
        self.bytes.end - self.bytes.start
    }

    /// Whether it has one of these offsets.
    pub fn overlaps(&self, offsets: &Range<Offset>) -> bool {
        self.offsets.start.max(offsets.start) < self.offsets.end.min(offsets.end)
    }

    /// Its bytes from an offset on, if its records are all of one size.
    pub fn bytes_from(&self, from: Offset) -> u64 {
        let Range { start, end } = self.offsets;
        let count = end.0.saturating_sub(start.max(from).0);
        let bytes = u128::from(self.size()) * u128::from(count) / u128::from(end.0 - start.0);
        u64::try_from(bytes).expect("it is a part of the size")
    }

    /// The span of a frame that begins at the running total `bytes`.
    pub(super) fn of(frame: &Frame, bytes: u64) -> Self {
        Self {
            offsets: frame.base_offset..frame.next_offset(),
            bytes: bytes..bytes + size_of_frame(frame),
            first_term: frame.term,
            last_term: frame.term,
            max_timestamp_ms: frame.max_timestamp_ms,
            frames: 1,
        }
    }

    /// The span of several; `None` if there are none, or they do not follow each other.
    pub(super) fn of_all<'a>(spans: impl IntoIterator<Item = &'a Self>) -> Option<Self> {
        let mut spans = spans.into_iter();
        let first = spans.next()?.clone();
        spans.try_fold(first, Self::and)
    }

    /// Its span together with the next; `None` if that does not follow.
    pub(super) fn and(self, next: &Self) -> Option<Self> {
        (self.end() == next.start()).then(|| Self {
            offsets: self.offsets.start..next.offsets.end,
            bytes: self.bytes.start..next.bytes.end,
            first_term: self.first_term,
            last_term: next.last_term,
            max_timestamp_ms: self.max_timestamp_ms.max(next.max_timestamp_ms),
            frames: self.frames + next.frames,
        })
    }

    pub(super) fn encode(&self) -> wire::RemoteSpan {
        wire::RemoteSpan {
            start_offset: self.offsets.start.0,
            end_offset: self.offsets.end.0,
            start_bytes: self.bytes.start,
            end_bytes: self.bytes.end,
            first_term: self.first_term.0,
            last_term: self.last_term.0,
            max_timestamp_ms: self.max_timestamp_ms,
            frames: self.frames,
        }
    }

    pub(super) fn decode(wire: wire::RemoteSpan) -> Result<Self, String> {
        let most_frames = wire.end_bytes.saturating_sub(wire.start_bytes) / HEADER_BYTES as u64;
        let is_possible = wire.start_offset < wire.end_offset
            && i64::try_from(wire.end_offset.max(wire.end_bytes)).is_ok()
            && (1..=most_frames).contains(&wire.frames);
        if !is_possible {
            return Err("an object has an impossible span".to_owned());
        }
        Ok(Self {
            offsets: Offset(wire.start_offset)..Offset(wire.end_offset),
            bytes: wire.start_bytes..wire.end_bytes,
            first_term: Term(wire.first_term),
            last_term: Term(wire.last_term),
            max_timestamp_ms: wire.max_timestamp_ms,
            frames: wire.frames,
        })
    }
}

/// The bytes that a frame takes in a chunk.
pub(super) fn size_of_frame(frame: &Frame) -> u64 {
    frame_bytes(u32::try_from(frame.payload.len()).expect("it was read from a log"))
}

pub(super) fn encode_list(objects: &[Object]) -> Vec<wire::RemoteObject> {
    let mut encoded = Vec::from_iter(objects.iter().map(Object::encode));
    for (pair, later) in objects.windows(2).zip(encoded.iter_mut().skip(1)) {
        if pair[0].name.folder == pair[1].name.folder {
            later.folder.clear();
        }
    }
    encoded
}

/// Decodes objects that follow each other.
pub(super) fn decode_list(encoded: Vec<wire::RemoteObject>) -> Result<Vec<Object>, String> {
    let mut objects: Vec<Object> = Vec::new();
    for wire in encoded {
        let object = Object::decode(wire, objects.last())?;
        if objects
            .last()
            .is_some_and(|last| last.span.end() != object.span.start())
        {
            return Err("its objects do not follow each other".to_owned());
        }
        objects.push(object);
    }
    Ok(objects)
}
