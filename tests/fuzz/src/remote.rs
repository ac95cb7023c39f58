//! Chunks, pages and points, as a bucket gives them.

use bytes::Bytes;
use highwater_backup::{Entry, Root, Seed};
use highwater_controller::backup::PointId;
use highwater_partition::PartitionMachine;
use highwater_partition::remote::{Footer, Object, SimBucket, decode_block};
use highwater_proto::internal::v1 as wire;
use highwater_storage::{FrameKind, NewFrame, Offset, RaftIndex, Term, frame};
use prost::Message;
use uuid::Uuid;

use crate::parts;

/// The object as a state holds it.
fn recorded(object: wire::RemoteObject) -> Option<Object> {
    let span = object.span?;
    let snapshot = wire::PartitionSnapshot {
        version: 3,
        log_start: span.start_offset,
        next_offset: span.end_offset,
        remote: Some(wire::RemoteLog {
            objects: vec![object],
            ..Default::default()
        }),
        ..Default::default()
    };
    let machine = PartitionMachine::new(&snapshot.encode_to_vec(), Default::default()).ok()?;
    machine.state().remote.objects().first().cloned()
}

/// The parts of the input are what the log says of an object, its footer, and its frames. What is
/// taken holds exactly the offsets that the log says.
pub(crate) fn bucket_object(input: &[u8]) -> bool {
    let [named, footer, frames] = parts::first(input);
    let size = u32::try_from(footer.len()).expect("small").to_le_bytes();
    let crc = crc_fast::crc32_iscsi(footer).to_le_bytes();
    let file = Bytes::from([frames, footer, &size[..], &crc[..], &b"HWR1"[..]].concat());
    // As `inspect` reads it, with no log that says what it is.
    if let Ok((object, start)) = Object::at_end_of(&file) {
        drop(object.open(&file.slice(start..)));
    }
    let Some(object) = wire::RemoteObject::decode(named).ok().and_then(|named| {
        recorded(wire::RemoteObject {
            footer_bytes: footer.len().try_into().ok()?,
            footer_crc: crc_fast::crc32_iscsi(footer),
            ..named
        })
    }) else {
        return false;
    };
    let bytes = Bytes::from([frames, footer].concat());
    let is_whole = object.verify(&bytes).is_ok();
    let Some(footer) = Footer::decode(&object, footer).ok().filter(|_| is_whole) else {
        return false;
    };
    let mut held = Vec::from_iter(footer.objects.iter().map(|it| it.span.offsets.clone()));
    for block in &footer.blocks {
        let range = object.range_of(block);
        let [start, end] = [range.start, range.end].map(|it| usize::try_from(it).expect("small"));
        let frames = decode_block(&object, block, bytes.slice(start..end)).expect("verified");
        held.extend(frames.iter().map(|it| it.base_offset..it.next_offset()));
    }
    let offsets = &object.span.offsets;
    let end = (held.iter()).try_fold(offsets.start, |at, it| (it.start == at).then_some(it.end));
    assert_eq!(end, Some(offsets.end));
    true
}

/// A chunk with the offsets 0 and 1.
pub(crate) fn chunk() -> wire::RemoteObject {
    let span = wire::RemoteSpan {
        end_offset: 2,
        end_bytes: frame::HEADER_BYTES as u64,
        first_term: 1,
        last_term: 1,
        frames: 1,
        ..Default::default()
    };
    wire::RemoteObject {
        folder: "a/b".to_owned(),
        term: 1,
        span: Some(span),
        footer_bytes: 1,
        ..Default::default()
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let lost = NewFrame {
        index: RaftIndex(1),
        term: Term(1),
        kind: FrameKind::Lost,
        offset_count: 2,
        max_timestamp_ms: 0,
        payload: Bytes::new(),
    };
    let frames = frame::encode(&lost, Offset(0), 0).expect("a frame");
    let seed = |level, footer, frames: Vec<u8>| {
        let object = wire::RemoteObject { level, ..chunk() };
        let footer = wire::RemoteFooter {
            version: 1,
            path: recorded(object.clone()).expect("an object").to_string(),
            ..footer
        };
        parts::join([object.encode_to_vec(), footer.encode_to_vec(), frames])
    };
    let of_chunk = wire::RemoteFooter {
        blocks: Vec::from_iter(chunk().span),
        ..Default::default()
    };
    let of_page = wire::RemoteFooter {
        objects: vec![chunk()],
        ..Default::default()
    };
    vec![
        seed(0, of_chunk, frames.parts().concat()),
        seed(1, of_page, Vec::new()),
    ]
}

/// The parts of the input are the message of a root, and an entry. A restore from an entry that is
/// taken ends with a state that a partition takes, or with an error.
pub(crate) fn point(input: &[u8]) -> bool {
    let [root, entry] = parts::first(input);
    let crc = crc_fast::crc32_iscsi(root).to_le_bytes();
    let is_root = Root::decode(&[root, &crc, b"HWP1"].concat()).is_ok();
    let entry = wire::PointEntry::decode(entry).map_err(|error| error.to_string());
    let Ok(entry) = entry.and_then(Entry::decode) else {
        return false;
    };
    let seed = Seed::of(Some(&entry));
    let mut end = seed.begins().offset;
    let sown = seed.sow(&SimBucket::default(), None, |frames| {
        end = (frames.iter()).fold(end, |end, frame| end.plus(frame.offset_count));
        Ok(())
    });
    if let (Ok(sown), Some(records)) = (sown, entry.records()) {
        let machine = PartitionMachine::new(&sown.snapshot, Default::default());
        assert_eq!(machine.expect("a state").state().next_offset, end);
        std::hint::black_box(records.bytes());
    }
    is_root
}

pub(crate) fn point_seeds() -> Vec<Vec<u8>> {
    let id = PointId {
        cluster: Uuid::nil(),
        number: 1,
        tenure: 2,
    };
    let part = wire::PointPart {
        path: format!("{}/points/000000000001-0000000000000002/image", id.cluster),
        bytes: 1,
        crc: 0,
    };
    let root = wire::PointRoot {
        version: 1,
        id: Some(id.into()),
        image: Some(part.clone()),
        parts: vec![part],
        ..Default::default()
    };
    let remote = wire::RemoteLog {
        objects: vec![chunk()],
        ..Default::default()
    };
    let piece = wire::PointPiece {
        chunk: Some(chunk()),
        ..Default::default()
    };
    let seed = |next_offset, remote, pieces: Vec<_>| {
        let state = wire::PartitionSnapshot {
            version: 3,
            next_offset,
            remote,
            ..Default::default()
        };
        let entry = wire::PointEntry {
            topic_id: vec![1; 16].into(),
            term: 1,
            state: state.encode_to_vec().into(),
            is_left_out: pieces.is_empty(),
            pieces,
            ..Default::default()
        };
        parts::join([root.encode_to_vec(), entry.encode_to_vec()])
    };
    vec![
        seed(2, None, vec![piece]),
        seed(9, Some(remote), Vec::new()),
    ]
}
