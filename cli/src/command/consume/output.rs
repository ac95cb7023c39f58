//! Prints the wanted records of `consume` without a group.

use std::io::{self, IsTerminal};

use futures::FutureExt;
use highwater_client::{ConsumedRecord, Consumer, Header};
use highwater_commands::context::tell;
use highwater_commands::failure::Failure;
use highwater_commands::output_pipe::{is_stdout_a_file, reader_gone};
use highwater_formats::filtering::RecordFilter;
use highwater_formats::printer::{Printer, Reader};
use highwater_formats::schemas::Decoding;
use highwater_terminal::{Progress, counted};

use crate::command::printing::{check_printable, decode, explain_reading, print_record};
use crate::consume_limits::ConsumeLimits;
use crate::key_table::KeyTable;
use crate::last_value::LastValue;

/// At most this many buffered records are handled between two checks of signals and progress.
const RECORDS_PER_TURN: u64 = 1024;

/// Why printing failed.
pub(super) enum Error {
    Read(highwater_client::Error),
    Write(io::Error),
    Unprintable(Failure),
    /// So many rows of a table were gone when their turn came.
    RowsRemoved(usize),
}

impl Error {
    pub(super) fn explain(self, what: String) -> Failure {
        match self {
            Self::Read(error) => explain_reading(what, &error),
            Self::Write(error) => Failure::new("cannot write to stdout", error),
            Self::Unprintable(failure) => failure,
            Self::RowsRemoved(rows) => {
                let keys = counted(rows as u64, "key");
                let why = format!("the table lacks {keys}, compacted away while it was printed");
                Failure::new(what, why).remedy("try again, or leave out -e to get new values too")
            }
        }
    }
}

/// Which of the records that are read get printed.
pub(super) struct Selection {
    pub(super) limits: ConsumeLimits,
    pub(super) table: Option<KeyTable>,
    pub(super) filter: Option<RecordFilter>,
    /// With `--last`, records are not printed as they come.
    pub(super) last_value: Option<LastValue>,
}

impl Selection {
    /// The progress of the reading, and whether it has a total. A search counts the records that it
    /// has scanned. Nothing is shown beside a pipe, whose records may reach the terminal.
    pub(super) fn progress(&self) -> (Progress, bool) {
        let total = match self.filter {
            Some(_) => self.limits.records_before_end(),
            None => self.limits.total(),
        };
        let is_search = self.filter.is_some() && total.is_some();
        let is_shown = is_stdout_a_file() || (is_search && io::stdout().is_terminal());
        let progress = match total {
            _ if !is_shown => Progress::hidden(),
            Some(records) => Progress::of_items(records),
            None => Progress::open_ended(),
        };
        (progress, total.is_some())
    }

    async fn takes(&mut self, record: &ConsumedRecord, progress: &Progress) -> Result<bool, Error> {
        let is_hidden = self
            .table
            .as_mut()
            .is_some_and(|table| !table.shows(record));
        let is_in_limits = self.limits.admit(record.partition, record.offset);
        if is_hidden || !is_in_limits {
            return Ok(false);
        }
        progress.advance(1);
        if let Some(filter) = &self.filter
            && !filter.passes(record).await.map_err(Error::Read)?
        {
            return Ok(false);
        }
        self.limits.count_one();
        Ok(true)
    }

    /// A reading with an end keeps its notes until then, so that they can count the records.
    fn tell_new_notes(&self, progress: &Progress) {
        if let Some(filter) = &self.filter
            && !self.limits.has_end()
        {
            for note in filter.take_new_notes() {
                progress.aside(|| tell(&format!("{note}\n")));
            }
        }
    }
}

/// Formats records and writes them to stdout.
pub(super) struct Output<'a> {
    printer: Printer<io::StdoutLock<'static>>,
    decoding: Option<Decoding>,
    progress: &'a Progress,
    /// Whether each record is written at once, because it shares the terminal with a progress bar.
    is_unbuffered: bool,
    headers: Vec<Header>,
}

impl<'a> Output<'a> {
    pub(super) fn new(
        printer: Printer<io::StdoutLock<'static>>,
        decoding: Option<Decoding>,
        selection: &Selection,
        progress: &'a Progress,
    ) -> Self {
        Self {
            printer,
            decoding,
            progress,
            is_unbuffered: selection.filter.is_some() && io::stdout().is_terminal(),
            headers: Vec::new(),
        }
    }

    pub(super) fn flush(&mut self) -> Result<Reader, Error> {
        self.printer.flush().map_err(Error::Write)
    }

    /// Prints the selected records. Output is buffered while more records are ready, and written
    /// when none is. The caller flushes the rest.
    pub(super) async fn print_all(
        &mut self,
        mut consumer: Consumer,
        topic: &str,
        selection: &mut Selection,
    ) -> Result<(), Error> {
        let mut reader_gone = std::pin::pin!(reader_gone());
        let mut received_records: u64 = 0;
        while !selection.limits.is_satisfied() {
            let received = match consumer.recv_or_gap().now_or_never() {
                Some(received) => received,
                None => {
                    if self.flush()? == Reader::Gone {
                        return Ok(());
                    }
                    selection.tell_new_notes(self.progress);
                    tokio::select! {
                        received = consumer.recv_or_gap() => received,
                        () = &mut reader_gone => return Ok(()),
                    }
                }
            };
            let Some(record) = received.map_err(Error::Read)? else {
                let position = |partition| Some(consumer.position(topic, partition)?.0);
                selection.limits.reach_all(position);
                continue;
            };
            if selection.takes(&record, self.progress).await? {
                if let Some(last_value) = &mut selection.last_value {
                    last_value.offer(record);
                } else if self.print(record).await? == Reader::Gone {
                    return Ok(());
                }
            }
            received_records += 1;
            if received_records.is_multiple_of(RECORDS_PER_TURN) {
                // A rare match must not wait in the buffer for the end of a long search.
                if selection.filter.is_some() && self.flush()? == Reader::Gone {
                    return Ok(());
                }
                selection.tell_new_notes(self.progress);
                tokio::task::yield_now().await;
            }
        }
        self.finish(selection).await
    }

    async fn finish(&mut self, selection: &mut Selection) -> Result<(), Error> {
        if let Some(last_value) = selection.last_value.take() {
            self.print_last(last_value).await?;
        }
        match selection.table.as_ref().map_or(0, KeyTable::rows_left) {
            rows @ 1.. if selection.limits.is_at_end() => Err(Error::RowsRemoved(rows)),
            _ => Ok(()),
        }
    }

    pub(super) async fn print_last(&mut self, last_value: LastValue) -> Result<(), Error> {
        match last_value.into_record() {
            Ok(record) => {
                self.print(record).await?;
            }
            Err(note) => self.progress.aside(|| tell(&format!("{note}\n"))),
        }
        Ok(())
    }

    pub(super) async fn print(&mut self, mut record: ConsumedRecord) -> Result<Reader, Error> {
        if let Some(decoding) = &self.decoding {
            decode(decoding, &mut record).await.map_err(Error::Read)?;
        }
        check_printable(&record, &self.printer).map_err(Error::Unprintable)?;
        if !self.is_unbuffered {
            let printed = print_record(&record, &mut self.headers, &mut self.printer);
            return printed.map_err(Error::Write);
        }
        let printed = self.progress.aside(|| {
            print_record(&record, &mut self.headers, &mut self.printer)?;
            self.printer.flush()
        });
        printed.map_err(Error::Write)
    }
}
