//! zstd through the C library.

use std::io::{self, Read};

use bytes::BytesMut;

const LEVEL: i32 = 3;

/// Keeps its memory between batches.
#[derive(Default)]
pub(super) struct Encoder {
    context: Option<zstd::bulk::Compressor<'static>>,
    frame: Vec<u8>,
}

impl Encoder {
    pub(super) fn compress(
        &mut self,
        records: &[u8],
        level: Option<i32>,
        out: &mut BytesMut,
    ) -> io::Result<()> {
        let context = match &mut self.context {
            Some(context) => context,
            none => none.insert(zstd::bulk::Compressor::new(level.unwrap_or(LEVEL))?),
        };
        self.frame
            .resize(zstd::zstd_safe::compress_bound(records.len()), 0);
        let len = context.compress_to_buffer(records, &mut self.frame)?;
        out.extend_from_slice(&self.frame[..len]);
        Ok(())
    }
}

pub(super) fn decoder(compressed: &[u8], max_window_log: u32) -> io::Result<impl Read> {
    let mut decoder = zstd::stream::read::Decoder::with_buffer(compressed)?;
    decoder.window_log_max(max_window_log)?;
    Ok(decoder)
}
