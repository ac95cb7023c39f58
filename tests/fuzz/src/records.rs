//! What `highwater produce` reads, and whether it reads back what `highwater consume` prints.

use std::io::{self, Read};
use std::sync::LazyLock;

use bytes::Bytes;
use clap::{Args, Command, FromArgMatches};
use highwater_formats::input::{InputOptions, Reader};
use highwater_formats::printer::Printer;
use highwater_formats::{Format, InputRecord, Record};
use highwater_proto::batch::Header;

use crate::parts;

const WAYS: [(Format, &str); 10] = [
    (Format::Json, "--keep-partitions"),
    (Format::Csv, "--keep-partitions"),
    (Format::Tsv, "--keep-partitions"),
    (Format::Text, ""),
    (Format::Text, "-K \\t -Z --normalize"),
    (Format::Text, "-K :: --skip-lines 1"),
    (Format::Json, "--key-field key"),
    (Format::Json, "--key-field key --value-field value"),
    (Format::Csv, "--key-column key --skip-records 1"),
    (Format::Tsv, "--columns key,value --value-column value"),
];

static OPTIONS: LazyLock<[InputOptions; WAYS.len()]> = LazyLock::new(|| {
    WAYS.map(|(_, arguments)| {
        let command = InputOptions::augment_args(Command::new("produce").no_binary_name(true));
        let matches = command.try_get_matches_from(arguments.split_whitespace());
        InputOptions::from_arg_matches(&matches.expect("known options")).expect("valid values")
    })
});

/// A pipe that gives so many bytes at a time.
struct Pipe<'a>(&'a [u8], u64);

impl Read for Pipe<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        (&mut self.0).take(self.1).read(buffer)
    }
}

/// The records with the numbers of their lines; `None` if the input is refused.
fn read(way: usize, source: impl Read) -> Option<Vec<(u64, InputRecord)>> {
    let mut records = Vec::new();
    for chunk in Reader::new(source, &OPTIONS[way], WAYS[way].0) {
        if chunk.error.is_some() {
            return None;
        }
        records.extend(chunk.records);
    }
    Some(records)
}

/// The input is a choice of options, the bytes that a pipe gives at a time, and the text.
pub(crate) fn record_input(input: &[u8]) -> bool {
    let [way, piece_bytes, text @ ..] = input else {
        return false;
    };
    let way = usize::from(*way) % WAYS.len();
    let whole = read(way, text);
    let piped = read(way, Pipe(text, u64::from(*piece_bytes) + 1));
    assert_eq!(whole, piped, "a pipe gives other records than a file");
    whole.is_some_and(|records| {
        assert!(records.is_sorted_by_key(|(line, _)| *line));
        !records.is_empty()
    })
}

fn print(format: Format, records: &[InputRecord]) -> Vec<u8> {
    let mut text = Vec::new();
    let mut printer = Printer::new(&mut text, format.into());
    for (offset, record) in (0..).zip(records) {
        let printed = printer.print(&Record {
            topic: "t",
            partition: record.partition.unwrap_or_default(),
            offset,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &record.headers,
            timestamp_ms: record.timestamp_ms.unwrap_or_default(),
        });
        printed.expect("memory takes it");
    }
    printer.flush().expect("memory takes it");
    text
}

fn record_of(input: &[u8]) -> InputRecord {
    let parts = parts::split(input);
    let bytes = |part: Option<&&[u8]>| part.map(|part| Bytes::copy_from_slice(part));
    let header = |pair: &[&[u8]]| Header {
        key: String::from_utf8_lossy(pair[0]).into_owned(),
        value: bytes(pair.get(1)),
    };
    let headers = parts.get(2..).unwrap_or_default();
    InputRecord {
        value: bytes(parts.first()).filter(|value| value != "-"),
        key: bytes(parts.get(1)),
        headers: headers.chunks(2).map(header).collect(),
        timestamp_ms: Some(1_700_000_000_000),
        partition: Some(3),
        messages: None,
    }
}

/// The parts of the input are the value (`-` for null), the key and the headers of a record.
pub(crate) fn record_output(input: &[u8]) -> bool {
    let records = [record_of(input), record_of(input)];
    for (way, (format, _)) in WAYS[..3].iter().enumerate() {
        let text = print(*format, &records);
        let read = read(way, &text[..]).expect("our own output");
        let read: Vec<_> = read.into_iter().map(|(_, record)| record).collect();
        assert_eq!(read, records, "as {format:?}");
    }
    true
}

pub(crate) fn output_seeds() -> Vec<Vec<u8>> {
    vec![
        parts::join(["{\"a\":{\"b\":1}}", "'=k\t,\"", "h", "é\r\n", "null"]),
        parts::join([&b"\xff\0"[..], b"", b"h", b"\xfe"]),
        b"-".to_vec(),
    ]
}

pub(crate) fn input_seeds() -> Vec<Vec<u8>> {
    let records: Vec<_> = output_seeds().iter().map(|seed| record_of(seed)).collect();
    let printed = (0..3).map(|way| (way, print(WAYS[usize::from(way)].0, &records)));
    let written: [(u8, &[u8]); 9] = [
        (
            0,
            br#"{"value":"v","timestamp":"2026-01-01T00:00:00Z","headers":{"h":"1"}}"#,
        ),
        (1, b"a;b\r\n1;\"x\"\"\r\ny\"\r\n"),
        (3, b"\xef\xbb\xbfone\r\n\ntwo"),
        (4, b"\xff\xfek\0\t\0v\0\r\0k\0\t\0"),
        (5, b"title\nk::v\n"),
        (
            6,
            b"[\n{\"key\": 1, \"x\": [\"\\u00e9]\"]},\n{\"key\": null}\n]\n",
        ),
        (7, b"{\"a\":{\"b\":\"k\"},\"key\":1,\n\"value\":{}}\n"),
        (8, b"key,n\na,1\n\nb,\"2\"\n"),
        (9, b"k\tv\n"),
    ];
    let all = printed.chain(written.map(|(way, text)| (way, text.to_vec())));
    all.map(|(way, text)| [vec![way, 2], text].concat())
        .collect()
}
