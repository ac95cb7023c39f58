//! A `consume` with a filter and an end, which the leaders of the partitions carry out.

use futures::stream::{self, StreamExt as _};
use highwater_client::{Error, Search, SearchPage};
use highwater_commands::output_pipe::reader_gone;
use highwater_commands::positions::Position;
use highwater_formats::printer::Reader;
use highwater_proto::v1::SearchNotes;
use highwater_terminal::Progress;

use super::output::{self, Output};
use crate::last_value::LastValue;

const PARTITIONS_AT_ONCE: usize = 16;

/// The searches of all selected partitions.
pub(super) struct Searches<'a> {
    pub(super) partitions: Vec<PartitionSearch<'a>>,
    /// How many more records to print.
    pub(super) count: Option<u64>,
    /// With `--last`, the searches run backward and end at their first match.
    pub(super) last_value: Option<LastValue>,
    pub(super) notes: SearchNotes,
}

pub(super) struct PartitionSearch<'a> {
    search: Search,
    position: &'a Position,
    /// The most records that are left to search.
    records_left: u64,
    is_done: bool,
}

/// What one request has brought.
struct Step {
    page: SearchPage,
    notes: SearchNotes,
    searched_records: u64,
}

impl<'a> PartitionSearch<'a> {
    /// Searches from `position` to the end of the offsets that it holds.
    pub(super) fn new(search: Search, position: &'a Position) -> Self {
        let offsets = position.nearest_held()..position.held.end;
        Self {
            records_left: position.losses.records_in(offsets.clone()),
            is_done: offsets.is_empty(),
            search: search.offsets(offsets),
            position,
        }
    }

    async fn step(mut self, ends_at_match: bool) -> Result<Option<(Step, Self)>, Error> {
        if self.is_done {
            return Ok(None);
        }
        let Some(page) = self.search.next_page().await? else {
            return Ok(None);
        };
        self.is_done = ends_at_match && !page.records.is_empty();
        let mut records_left = 0;
        if !self.is_done {
            records_left = self.position.losses.records_in(page.left.clone());
        }
        let step = Step {
            page,
            notes: self.search.take_notes(),
            searched_records: self.records_left.saturating_sub(records_left),
        };
        self.records_left = records_left;
        Ok(Some((step, self)))
    }
}

impl Searches<'_> {
    /// Prints the matches as they come. The caller flushes the rest.
    pub(super) async fn print_all(
        &mut self,
        output: &mut Output<'_>,
        progress: &Progress,
    ) -> Result<(), output::Error> {
        let ends_at_match = self.last_value.is_some();
        let steps_of = |partition| {
            let step = |partition| PartitionSearch::step(partition, ends_at_match);
            Box::pin(stream::try_unfold(partition, step))
        };
        let partitions = stream::iter(std::mem::take(&mut self.partitions));
        let mut steps = partitions.flat_map_unordered(PARTITIONS_AT_ONCE, steps_of);
        let mut reader_gone = std::pin::pin!(reader_gone());
        while self.count != Some(0) {
            let step = tokio::select! {
                step = steps.next() => step,
                () = &mut reader_gone => return Ok(()),
            };
            let Some(step) = step.transpose().map_err(output::Error::Read)? else {
                break;
            };
            progress.advance(step.searched_records);
            self.notes.extend(step.notes);
            if self.print(step.page, output).await? == Reader::Gone {
                return Ok(());
            }
        }
        match self.last_value.take() {
            Some(last_value) => output.print_last(last_value).await,
            None => Ok(()),
        }
    }

    async fn print(
        &mut self,
        page: SearchPage,
        output: &mut Output<'_>,
    ) -> Result<Reader, output::Error> {
        for record in page.records {
            match &mut self.count {
                Some(0) => break,
                Some(count) => *count -= 1,
                None => {}
            }
            if let Some(last_value) = &mut self.last_value {
                last_value.offer(record);
            } else if output.print(record).await? == Reader::Gone {
                return Ok(Reader::Gone);
            }
        }
        output.flush()
    }
}
