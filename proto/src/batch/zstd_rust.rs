//! zstd in Rust, for builds without the feature `libzstd`. It builds faster and runs slower.
//!
//! The optional checksum of a frame is not verified: the batch's checksum covers the frame.

use std::io::{self, Read};

use bytes::BytesMut;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};
use ruzstd::encoding::CompressionLevel;

#[derive(Default)]
pub(super) struct Encoder {
    frame: Vec<u8>,
}

impl Encoder {
    pub(super) fn compress(
        &mut self,
        records: &[u8],
        _level: Option<i32>,
        out: &mut BytesMut,
    ) -> io::Result<()> {
        self.frame.clear();
        ruzstd::encoding::compress(records, &mut self.frame, CompressionLevel::Fastest);
        out.extend_from_slice(&self.frame);
        Ok(())
    }
}

pub(super) fn decoder(compressed: &[u8], max_window_log: u32) -> io::Result<impl Read> {
    let mut frames = Frames {
        frame: FrameDecoder::new(),
        rest: compressed,
    };
    frames.frame.set_max_window_size(1 << max_window_log);
    frames.advance().map_err(io::Error::other)?;
    Ok(frames)
}

/// Reads consecutive frames. The library's own reader stops after the first.
struct Frames<'a> {
    frame: FrameDecoder,
    rest: &'a [u8],
}

impl Frames<'_> {
    /// Decodes the next block, or starts the next frame.
    fn advance(&mut self) -> Result<(), FrameDecoderError> {
        if !self.frame.is_finished() {
            let one = BlockDecodingStrategy::UptoBlocks(1);
            return self.frame.decode_blocks(&mut self.rest, one).map(|_| ());
        }
        match self.frame.init(&mut self.rest) {
            Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                length,
                ..
            })) => {
                let rest = self.rest.get(length as usize..);
                self.rest = rest.ok_or(FrameDecoderError::FailedToSkipFrame)?;
                Ok(())
            }
            started => started,
        }
    }
}

impl Read for Frames<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.frame.can_collect() == 0 {
            if self.frame.is_finished() && self.rest.is_empty() {
                return Ok(0);
            }
            self.advance().map_err(io::Error::other)?;
        }
        self.frame.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(compressed: &[u8], max_window_log: u32) -> io::Result<String> {
        io::read_to_string(decoder(compressed, max_window_log)?)
    }

    #[test]
    fn the_c_library_reads_what_it_writes() {
        let (mut encoder, mut frames) = (Encoder::default(), BytesMut::new());
        let text = "a record ".repeat(100);
        encoder
            .compress(text.as_bytes(), None, &mut frames)
            .unwrap();
        encoder
            .compress(text.as_bytes(), None, &mut frames)
            .unwrap();
        assert!(frames.len() < text.len());
        assert_eq!(
            zstd::decode_all(&frames[..]).unwrap(),
            text.repeat(2).as_bytes()
        );
    }

    #[test]
    fn it_reads_all_frames_of_the_c_library() {
        let text = "several blocks ".repeat(20_000);
        let frame = zstd::encode_all(text.as_bytes(), 3).unwrap();
        let skippable = b"\x50\x2a\x4d\x18\x02\0\0\0ab";
        let frames = [&skippable[..], &frame, skippable, &frame].concat();
        assert!(read(&frames, 23).unwrap() == text.repeat(2));
        let error = read(&frame, 10).unwrap_err().downcast().unwrap();
        assert!(
            matches!(error, FrameDecoderError::WindowSizeTooBig { .. }),
            "{error}"
        );
    }

    #[test]
    fn a_truncated_frame_is_an_error() {
        let frame = zstd::encode_all("a record ".repeat(9).as_bytes(), 3).unwrap();
        for length in 0..frame.len() {
            assert!(read(&frame[..length], 23).is_err(), "{length} bytes");
        }
    }
}
