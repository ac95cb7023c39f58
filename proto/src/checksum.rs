//! The checksum of record batches and of the stored formats.

/// CRC-32C (Castagnoli). `crc_fast` compiles its code for all processors in each crate that calls
/// it, so the crates above this one call this function instead.
#[inline(never)]
#[must_use]
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}
