//! What `consume` does with one record or one failed read, with and without a group.

use std::io;

use highwater_client::{ConsumedRecord, Header, Reason};
use highwater_commands::context::tell;
use highwater_commands::explain::explain;
use highwater_commands::failure::Failure;
use highwater_filter::{Filter, InvalidFilter};
use highwater_formats::Record;
use highwater_formats::printer::{Printer, Reader};
use highwater_formats::schemas::Decoding;
use highwater_proto::v1::SearchFilter;

/// The most headers of one record that are printed. Each takes up to 200 bytes of memory for that.
const MAX_PRINTED_HEADERS: usize = 1 << 20;

/// The remedy for records that were deleted before they were read.
pub(super) const SKIP_DELETED: &str = "to read the records that are left: add --skip-deleted";

/// Explains a read failure, and how to continue if a bad batch or deleted records caused it.
pub(super) fn explain_reading(what: String, error: &highwater_client::Error) -> Failure {
    let failure = explain(what, error);
    match error.reason() {
        Reason::DataLoss if is_bad_batch(error) => failure
            .remedy(
                "if a disk has corrupted the batch, this command repairs it: highwater cluster \
                 scrub TOPIC",
            )
            .remedy("later records can be read: add --skip-unreadable to skip such batches"),
        Reason::OffsetOutOfRange => failure.remedy(SKIP_DELETED),
        Reason::Unsupported => failure.remedy("searches need version 0.2: upgrade the brokers"),
        _ => failure,
    }
}

/// A consumer finds a bad batch itself. For a search, the leader does.
fn is_bad_batch(error: &highwater_client::Error) -> bool {
    match error {
        highwater_client::Error::Partition { source, .. } => {
            source.metadata.contains_key("record_offset")
        }
        _ => error.unreadable().is_some(),
    }
}

/// The filter of the options `--where` and `--key`.
pub(super) fn parse_where(tests: &SearchFilter) -> Result<Filter, Failure> {
    Filter::try_from(tests).map_err(|invalid| {
        let why = match invalid {
            InvalidFilter::Condition(error) => error.to_string(),
            other => other.to_string(),
        };
        Failure::misuse("cannot use --where", why)
            .remedy("write the condition as in SQL: --where \"region = 'EU' AND total > 100\"")
    })
}

/// Reports a skipped batch to the user.
pub(super) fn tell_of_skipped(error: &highwater_client::Error) {
    tell(&format!("skipped: {error}\n"));
}

/// Replaces what names a schema by JSON, and tells the user of what cannot be decoded.
pub(super) async fn decode(
    decoding: &Decoding,
    record: &mut ConsumedRecord,
) -> Result<(), highwater_client::Error> {
    decoding.apply(record).await?;
    for note in decoding.take_notes() {
        tell(&format!("{note}\n"));
    }
    Ok(())
}

/// Refuses a record whose headers would take too much memory to print.
pub(super) fn check_printable(
    record: &ConsumedRecord,
    printer: &Printer<impl io::Write>,
) -> Result<(), Failure> {
    let count = record.headers.len();
    if count <= MAX_PRINTED_HEADERS || !printer.shows_headers() {
        return Ok(());
    }
    let (topic, partition, offset) = (&record.topic, record.partition, record.offset);
    let what = format!("cannot print the record at offset {offset} of {topic}/{partition}");
    let why = format!("it has {count} headers, and at most {MAX_PRINTED_HEADERS} can be printed");
    Err(Failure::new(what, why).remedy(r"print records without their headers: -f '%k\t%v\n'"))
}

/// Prints one record that has passed [`check_printable`]. `headers` is a reusable buffer.
pub(super) fn print_record(
    received: &ConsumedRecord,
    headers: &mut Vec<Header>,
    printer: &mut Printer<impl io::Write>,
) -> io::Result<Reader> {
    headers.clear();
    if printer.shows_headers() {
        headers.extend(received.headers.iter());
    }
    let reader = printer.print(&Record {
        topic: &received.topic,
        partition: received.partition,
        offset: received.offset,
        key: received.key.as_deref(),
        value: received.value.as_deref(),
        headers,
        timestamp_ms: received.timestamp_ms,
    });
    if let Some(note) = printer.take_note() {
        tell(&format!("{note}\n"));
    }
    reader
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_client::Offset;
    use highwater_proto::batch;

    use super::*;

    #[test]
    fn a_batch_that_cannot_be_read_is_told_with_the_way_on() {
        let problem = batch::Error::Empty { found: 0 };
        let error = highwater_client::Error::BadBatch {
            topic: "t".into(),
            partition: 3,
            offset: Offset(7),
            problem: Arc::new(batch::Error::unreadable(Offset(7), Offset(9), problem)),
        };
        let told = explain_reading("cannot consume topic \"t\"".into(), &error).to_string();
        for part in [
            "partition 3 of topic t cannot be read at offset 7",
            "begins at offset 7, what follows it at offset 9",
            "highwater cluster scrub",
            "--skip-unreadable",
        ] {
            assert!(told.contains(part), "{told}");
        }
    }
}
