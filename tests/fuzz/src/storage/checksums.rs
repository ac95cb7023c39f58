//! Makes the checksums of stored bytes right, so that a fuzzer gets behind them. The layouts are
//! drawn where `highwater-storage` encodes them.

use highwater_storage::FrameKind;
use highwater_storage::frame::{BATCH_PREFIX_BYTES, HEADER_BYTES, MIN_BATCH_BYTES};

use crate::parts::find;

/// The salt of every file.
pub(super) const SALT: u64 = 0x5a17;
pub(super) const BLOCK_BYTES: usize = 4096;
pub(super) const GROUP_HEADER_BYTES: usize = 32;
pub(super) const CHECKPOINT_HEADER_BYTES: usize = 56;

pub(super) fn u32_at(bytes: &[u8], at: usize) -> usize {
    u32::from_le_bytes(*bytes[at..].first_chunk().expect("four bytes")) as usize
}

fn length(bytes: &[u8]) -> [u8; 4] {
    let length = u32::try_from(bytes.len()).expect("a small input");
    length.to_le_bytes()
}

fn crc(parts: &[&[u8]]) -> [u8; 4] {
    crc32fast::hash(&parts.concat()).to_le_bytes()
}

/// Seals each frame that begins anywhere in `bytes`.
pub(super) fn seal_frames(mut bytes: &mut [u8]) {
    while let Some(at) = find(bytes, b"HWF1")
        && let Some((header, rest)) = bytes[at..].split_at_mut_checked(HEADER_BYTES)
    {
        if let Some(payload) = rest.get_mut(..u32_at(header, 8)) {
            seal_payload(header, payload);
        }
        let checksum = crc(&[&SALT.to_le_bytes(), &header[..4], &header[8..]]);
        header[4..8].copy_from_slice(&checksum);
        bytes = rest;
    }
}

fn seal_payload(header: &mut [u8], payload: &mut [u8]) {
    let is_batch = header[52] == FrameKind::Batch.code() && payload.len() >= MIN_BATCH_BYTES;
    let covered_from = if is_batch { BATCH_PREFIX_BYTES } else { 0 };
    let checksum = crc_fast::crc32_iscsi(&payload[covered_from..]);
    header[12..16].copy_from_slice(&checksum.to_le_bytes());
    if is_batch {
        // Base offset and leader epoch repeat the frame's, in the other byte order.
        for (in_batch, in_header) in [(0..8, 32..40), (12..16, 24..28)] {
            payload[in_batch.clone()].copy_from_slice(&header[in_header]);
            payload[in_batch].reverse();
        }
        crate::batch::seal(payload);
    }
}

pub(super) fn sealed_group(group: &[u8]) -> Vec<u8> {
    let mut group = group.to_vec();
    if let Some((header, records)) = group.split_at_mut_checked(GROUP_HEADER_BYTES) {
        seal_frames(records);
        header[24..28].copy_from_slice(&length(records));
        let checksum = crc(&[&SALT.to_le_bytes(), &header[8..], records]);
        header[4..8].copy_from_slice(&checksum);
    }
    group
}

/// The file of a header and its sections.
pub(super) fn sealed_checkpoint(parts: &[&[u8]]) -> Vec<u8> {
    let mut file = parts[0].to_vec();
    if let Some(header) = file.get_mut(..CHECKPOINT_HEADER_BYTES) {
        let checksum = crc(&[&header[..12], &header[16..]]);
        header[12..16].copy_from_slice(&checksum);
    }
    for section in &parts[1..] {
        let mut section = section.to_vec();
        seal_frames(&mut section);
        file.extend([&length(&section)[..], &crc(&[&section]), &section].concat());
    }
    file
}
