//! The four codecs, framed as Kafka's Java client frames them.
//!
//! - gzip: RFC 1952, members may follow one another.
//! - snappy: the stream format of xerial's snappy-java. A 16-byte head, then blocks of at most 32
//!   KiB, each with its compressed length in 4 big-endian bytes. A bare snappy block is read too;
//!   some clients write it.
//! - lz4: frame format with independent blocks of 64 KiB, no content checksum. One frame only.
//! - zstd: RFC 8878 frames.

use std::fmt;
use std::io::{self, Read, Write};

use bytes::{BufMut, Bytes, BytesMut};

use super::Error;
#[cfg(feature = "libzstd")]
use super::zstd_c as zstd;
#[cfg(not(feature = "libzstd"))]
use super::zstd_rust as zstd;

/// How the records of a batch are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Compression {
    /// Not at all.
    #[default]
    None,
    /// gzip, default level.
    Gzip,
    /// snappy in xerial framing.
    Snappy,
    /// lz4 frames.
    Lz4,
    /// zstd, level 3, or about level 1 without the feature `libzstd`.
    Zstd,
}

impl Compression {
    /// All codecs, in the order of their bits.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// The codec bits of the batch attributes.
    pub(super) fn bits(self) -> u16 {
        match self {
            Self::None => 0,
            Self::Gzip => 1,
            Self::Snappy => 2,
            Self::Lz4 => 3,
            Self::Zstd => 4,
        }
    }

    pub(super) fn from_bits(bits: u16) -> Result<Self, Error> {
        Self::ALL
            .get(usize::from(bits))
            .copied()
            .ok_or(Error::Codec { found: bits })
    }

    /// The name used in topic configs and on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An unknown codec name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown compression {0:?}: use none, gzip, snappy, lz4 or zstd")]
pub struct UnknownCompression(String);

impl std::str::FromStr for Compression {
    type Err = UnknownCompression;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Self::ALL
            .into_iter()
            .find(|codec| codec.name() == name)
            .ok_or_else(|| UnknownCompression(name.to_owned()))
    }
}

const XERIAL_HEAD: [u8; 16] = *b"\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01";
const XERIAL_MAGIC_BYTES: usize = 8;
const XERIAL_BLOCK_BYTES: usize = 32 * 1024;
/// A snappy copy element makes at most 64 bytes of 3, so a block that claims more lies.
const SNAPPY_MAX_RATIO: usize = 22;
/// The first bytes of an lz4 frame, and of one in the legacy format.
const LZ4_MAGICS: [&[u8]; 2] = [b"\x04\x22\x4d\x18", b"\x02\x21\x4c\x18"];
/// The window every zstd decoder should support (RFC 8878, 3.1.1.1.2), as a power of two.
const ZSTD_MIN_WINDOW_LOG: u32 = 23;
const ZSTD_MAX_WINDOW_LOG: u32 = 27;

/// Compresses batches with one codec, one after the other, and keeps the codec's memory between
/// them: about a MiB for zstd. One serves any number of [`BatchBuilder`](super::BatchBuilder)s.
pub struct Compressor {
    codec: Compression,
    level: Option<i32>,
    snappy: Option<Box<snap::raw::Encoder>>,
    zstd: zstd::Encoder,
    block: Vec<u8>,
}

impl fmt::Debug for Compressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Compressor({})", self.codec)
    }
}

impl Compressor {
    /// A compressor for a codec. Memory is taken when it is first used.
    #[must_use]
    pub fn new(codec: Compression) -> Self {
        Self {
            codec,
            level: None,
            snappy: None,
            zstd: zstd::Encoder::default(),
            block: Vec::new(),
        }
    }

    /// As [`Compressor::new`], with a level for gzip, or for zstd with the feature `libzstd`.
    #[must_use]
    pub fn with_level(codec: Compression, level: i32) -> Self {
        Self {
            level: Some(level),
            ..Self::new(codec)
        }
    }

    /// The codec.
    #[must_use]
    pub fn codec(&self) -> Compression {
        self.codec
    }

    /// Appends `records`, compressed, to `out`.
    pub(super) fn compress(&mut self, records: &[u8], out: &mut BytesMut) -> io::Result<()> {
        match self.codec {
            Compression::None => out.extend_from_slice(records),
            Compression::Gzip => {
                let level = self
                    .level
                    .and_then(|level| u32::try_from(level.min(9)).ok());
                let level = level.map(flate2::Compression::new).unwrap_or_default();
                let mut encoder = flate2::write::GzEncoder::new(out.writer(), level);
                encoder.write_all(records)?;
                encoder.finish()?;
            }
            Compression::Snappy => self.snappy(records, out)?,
            Compression::Lz4 => {
                let info = lz4_flex::frame::FrameInfo::new()
                    .block_size(lz4_flex::frame::BlockSize::Max64KB)
                    .block_mode(lz4_flex::frame::BlockMode::Independent);
                let mut encoder =
                    lz4_flex::frame::FrameEncoder::with_frame_info(info, out.writer());
                encoder.write_all(records)?;
                encoder.finish().map_err(io::Error::other)?;
            }
            Compression::Zstd => self.zstd.compress(records, self.level, out)?,
        }
        Ok(())
    }

    fn snappy(&mut self, records: &[u8], out: &mut BytesMut) -> io::Result<()> {
        let encoder = self
            .snappy
            .get_or_insert_with(|| Box::new(snap::raw::Encoder::new()));
        self.block
            .resize(snap::raw::max_compress_len(XERIAL_BLOCK_BYTES), 0);
        out.extend_from_slice(&XERIAL_HEAD);
        for block in records.chunks(XERIAL_BLOCK_BYTES) {
            let len = encoder.compress(block, &mut self.block)?;
            out.put_u32(u32::try_from(len).map_err(io::Error::other)?);
            out.extend_from_slice(&self.block[..len]);
        }
        Ok(())
    }
}

/// Decompresses the records of a batch, giving up once they take more than `max_bytes`.
pub(super) fn decompress(
    codec: Compression,
    compressed: &Bytes,
    max_bytes: usize,
) -> Result<Bytes, Error> {
    let decompressed = match codec {
        Compression::None if compressed.len() <= max_bytes => return Ok(compressed.clone()),
        Compression::None => Ok(None),
        Compression::Gzip => read_bounded(
            flate2::read::MultiGzDecoder::new(&compressed[..]),
            compressed.len(),
            max_bytes,
        ),
        Compression::Snappy => decompress_snappy(compressed, max_bytes),
        Compression::Lz4 => read_bounded(
            lz4_flex::frame::FrameDecoder::new(&compressed[..]),
            compressed.len(),
            max_bytes,
        ),
        Compression::Zstd => decompress_zstd(compressed, max_bytes),
    };
    match decompressed {
        Ok(Some(bytes)) => Ok(Bytes::from(bytes)),
        Ok(None) => Err(Error::DecompressedTooLarge {
            codec,
            most: max_bytes as u64,
        }),
        Err(source) => Err(Error::Decompress { codec, source }),
    }
}

/// Reads to the end; `None` when there is more than `max_bytes`. Memory grows with what was really
/// decompressed.
fn read_bounded(
    decoder: impl Read,
    compressed_bytes: usize,
    max_bytes: usize,
) -> io::Result<Option<Vec<u8>>> {
    let mut out = Vec::with_capacity(max_bytes.min(compressed_bytes.saturating_mul(4)));
    let one_too_many = (max_bytes as u64).saturating_add(1);
    decoder.take(one_too_many).read_to_end(&mut out)?;
    Ok((out.len() <= max_bytes).then_some(out))
}

fn decompress_zstd(compressed: &[u8], max_bytes: usize) -> io::Result<Option<Vec<u8>>> {
    read_bounded(
        zstd_decoder(compressed, max_bytes)?,
        compressed.len(),
        max_bytes,
    )
}

fn zstd_decoder(compressed: &[u8], max_bytes: usize) -> io::Result<impl Read> {
    // A frame names the window its decoder must keep. More than the output limit is never needed,
    // except that small batches are often written with the default window of their level.
    let limit_log = max_bytes.max(1).ilog2() + 1;
    zstd::decoder(
        compressed,
        limit_log.clamp(ZSTD_MIN_WINDOW_LOG, ZSTD_MAX_WINDOW_LOG),
    )
}

/// Decompresses the records of a batch piece by piece, to the same bytes as [`decompress`].
pub(super) struct Pieces<'a> {
    codec: Compression,
    source: Source<'a>,
    given: usize,
    most: usize,
}

enum Source<'a> {
    Stream(Box<dyn Read + 'a>),
    /// The blocks that are left of xerial's stream.
    SnappyBlocks(&'a [u8]),
    BareSnappy(&'a [u8]),
}

impl<'a> Pieces<'a> {
    /// Bytes of a piece, about.
    pub(super) const BYTES: usize = 64 << 10;

    /// Of at most `max_bytes` in all.
    pub(super) fn new(
        codec: Compression,
        compressed: &'a [u8],
        max_bytes: usize,
    ) -> Result<Self, Error> {
        let stream = |stream: Box<dyn Read + 'a>| Ok(Source::Stream(stream));
        let source = match codec {
            Compression::None => stream(Box::new(compressed)),
            Compression::Gzip => stream(Box::new(flate2::read::MultiGzDecoder::new(compressed))),
            Compression::Lz4 => stream(Box::new(OneLz4Frame(lz4_flex::frame::FrameDecoder::new(
                compressed,
            )))),
            Compression::Zstd => {
                zstd_decoder(compressed, max_bytes).map(|decoder| Source::Stream(Box::new(decoder)))
            }
            Compression::Snappy if !compressed.starts_with(&XERIAL_HEAD[..XERIAL_MAGIC_BYTES]) => {
                Ok(Source::BareSnappy(compressed))
            }
            Compression::Snappy => compressed
                .get(XERIAL_HEAD.len()..)
                .map(Source::SnappyBlocks)
                .ok_or_else(cut_snappy),
        };
        Ok(Self {
            codec,
            source: source.map_err(|source| Error::Decompress { codec, source })?,
            given: 0,
            most: max_bytes,
        })
    }

    /// Appends the next piece to `out`; false at the end.
    ///
    /// # Errors
    /// What is wrong with the compressed bytes, or that they are too many by now.
    pub(super) fn append_next(&mut self, out: &mut Vec<u8>) -> Result<bool, Error> {
        let (codec, most, before) = (self.codec, self.most, out.len());
        let left = most - self.given;
        let piece = match &mut self.source {
            Source::Stream(stream) => {
                // One more than is left shows that there is too much.
                let wanted = Self::BYTES.min(left + 1);
                out.reserve(wanted);
                let read = stream.take(wanted as u64).read_to_end(out);
                read.map(|read| (read > 0).then_some(read <= left))
            }
            Source::SnappyBlocks([]) => Ok(None),
            Source::SnappyBlocks(rest) => take_snappy_block(rest)
                .and_then(|block| append_snappy_block(block, before.saturating_add(left), out))
                .map(Some),
            Source::BareSnappy(block) => {
                let fits = append_snappy_block(block, before.saturating_add(left), out);
                self.source = Source::SnappyBlocks(&[]);
                fits.map(Some)
            }
        };
        match piece {
            Ok(None) => Ok(false),
            Ok(Some(true)) => {
                self.given += out.len() - before;
                Ok(true)
            }
            Ok(Some(false)) => Err(Error::DecompressedTooLarge {
                codec,
                most: most as u64,
            }),
            Err(source) => Err(Error::Decompress { codec, source }),
        }
    }
}

/// The decoder reports an end after each frame and at each empty block, and goes on if it is asked
/// again. Consumers stop at the first, so records behind it must not be admitted.
struct OneLz4Frame<'a>(lz4_flex::frame::FrameDecoder<&'a [u8]>);

impl Read for OneLz4Frame<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.0.read(buffer)?;
        while read == 0 && !buffer.is_empty() && !self.0.get_ref().is_empty() {
            // The decoder must not see a second frame: it expects the block size of the first.
            let rest = self.0.get_ref();
            let is_frame = LZ4_MAGICS.iter().any(|magic| rest.starts_with(magic));
            if is_frame || self.0.read(buffer)? > 0 {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "the first lz4 frame is followed by another, or an empty block by records",
                ));
            }
        }
        Ok(read)
    }
}

/// Takes the next block of a xerial stream, and advances `rest` past it.
fn take_snappy_block<'a>(rest: &mut &'a [u8]) -> io::Result<&'a [u8]> {
    let (length, blocks) = rest.split_first_chunk::<4>().ok_or_else(cut_snappy)?;
    let length = u32::from_be_bytes(*length) as usize;
    let (block, after) = blocks.split_at_checked(length).ok_or_else(cut_snappy)?;
    *rest = after;
    Ok(block)
}

fn decompress_snappy(compressed: &[u8], max_bytes: usize) -> io::Result<Option<Vec<u8>>> {
    let mut out = Vec::new();
    if !compressed.starts_with(&XERIAL_HEAD[..XERIAL_MAGIC_BYTES]) {
        return Ok(append_snappy_block(compressed, max_bytes, &mut out)?.then_some(out));
    }
    let mut rest = compressed.get(XERIAL_HEAD.len()..).ok_or_else(cut_snappy)?;
    while !rest.is_empty() {
        let block = take_snappy_block(&mut rest)?;
        if !append_snappy_block(block, max_bytes, &mut out)? {
            return Ok(None);
        }
    }
    Ok(Some(out))
}

/// Decompresses one block to the end of `out`; false when that would take more than `max_bytes` in
/// all.
fn append_snappy_block(block: &[u8], max_bytes: usize, out: &mut Vec<u8>) -> io::Result<bool> {
    let length = snap::raw::decompress_len(block)?;
    if length > block.len().saturating_mul(SNAPPY_MAX_RATIO) {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "a snappy block claims more bytes than its own can hold",
        ));
    }
    let start = out.len();
    if length > max_bytes.saturating_sub(start) {
        return Ok(false);
    }
    out.resize(start + length, 0);
    snap::raw::Decoder::new().decompress(block, &mut out[start..])?;
    Ok(true)
}

fn cut_snappy() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "snappy stream is cut short")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn compress(codec: Compression, data: &[u8]) -> Bytes {
        let mut out = BytesMut::new();
        Compressor::new(codec).compress(data, &mut out).unwrap();
        out.freeze()
    }

    #[test]
    fn names_round_trip() {
        for codec in Compression::ALL {
            assert_eq!(codec.to_string().parse(), Ok(codec));
            assert_eq!(Compression::from_bits(codec.bits()).unwrap(), codec);
        }
        let unknown = "brotli".parse::<Compression>().unwrap_err();
        assert!(unknown.to_string().contains("use none, gzip"));
    }

    #[test]
    fn one_compressor_serves_many_batches_of_every_codec() {
        let mut compressors = Compression::ALL.map(Compressor::new);
        for length in [
            0,
            1,
            100,
            XERIAL_BLOCK_BYTES,
            XERIAL_BLOCK_BYTES + 1,
            300_000,
        ] {
            let data: Vec<u8> = (0..=250).cycle().take(length).collect();
            for compressor in &mut compressors {
                let codec = compressor.codec();
                let mut out = BytesMut::from(&b"before"[..]);
                compressor.compress(&data, &mut out).unwrap();
                let compressed = out.freeze().slice(6..);
                let back = decompress(codec, &compressed, data.len()).unwrap();
                assert_eq!(back, data, "{codec} {length}");
            }
        }
    }

    #[test]
    fn decompression_stops_at_the_limit() {
        let data = vec![7; 100_000];
        for codec in Compression::ALL {
            let compressed = compress(codec, &data);
            assert!(decompress(codec, &compressed, data.len()).is_ok());
            let error = decompress(codec, &compressed, data.len() - 1).unwrap_err();
            assert!(
                matches!(error, Error::DecompressedTooLarge { most: 99_999, .. }),
                "{codec}: {error}"
            );
        }
    }

    #[test]
    fn a_cut_stream_is_an_error() {
        let data: Vec<u8> = (0..100_000_u32)
            .map(|i| i.wrapping_mul(2_654_435_761).to_be_bytes()[0])
            .collect();
        for codec in &Compression::ALL[1..] {
            let compressed = compress(*codec, &data);
            let cut = compressed.slice(..compressed.len() - 9);
            let error = decompress(*codec, &cut, data.len()).unwrap_err();
            assert!(
                matches!(error, Error::Decompress { .. }),
                "{codec}: {error}"
            );
        }
    }

    #[test]
    fn a_bare_snappy_block_is_read() {
        let block = snap::raw::Encoder::new()
            .compress_vec(b"bare bare bare")
            .unwrap();
        let back = decompress(Compression::Snappy, &Bytes::from(block), 100).unwrap();
        assert_eq!(back, &b"bare bare bare"[..]);
    }

    #[test]
    fn a_snappy_block_that_claims_the_impossible_is_refused_before_it_is_believed() {
        let claims_four_gigabytes = Bytes::from_static(&[0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0]);
        let error = decompress(Compression::Snappy, &claims_four_gigabytes, usize::MAX);
        assert!(matches!(error, Err(Error::Decompress { .. })));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic_nor_exceed_the_limit(bytes: Vec<u8>, codec in 1_usize..5) {
            let bytes = Bytes::from(bytes);
            if let Ok(out) = decompress(Compression::ALL[codec], &bytes, 1_000) {
                prop_assert!(out.len() <= 1_000);
            }
        }

        #[test]
        fn mutated_streams_never_panic_nor_exceed_the_limit(
            data in proptest::collection::vec(0_u8..4, 0..5_000),
            codec in 1_usize..5,
            at: prop::sample::Index,
            byte: u8,
        ) {
            let codec = Compression::ALL[codec];
            let mut compressed = compress(codec, &data).to_vec();
            let at = at.index(compressed.len());
            compressed[at] = byte;
            if let Ok(out) = decompress(codec, &Bytes::from(compressed), 6_000) {
                prop_assert!(out.len() <= 6_000);
            }
        }
    }
}
