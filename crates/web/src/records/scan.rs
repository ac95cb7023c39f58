//! Reads partitions side by side, forward or backward, and merges what it finds by timestamp.
//!
//! Each partition is a lane, which is read a window of offsets at a time. A record is taken when
//! no other lane can have an earlier one. When time or bytes run out, or the turn is recalled, what
//! has been found is taken as it is. The cursor is behind exactly what was taken or passed over, so
//! nothing is missed.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use highwater_client::{Client, ConsumedRecord, Reason, StartOffset};
use highwater_commands::offset_spec::OffsetSpec;
use highwater_commands::positions::{self, Position, TopicBounds};
use highwater_formats::schemas::Decoded;
use highwater_proto::SortIndirect as _;
use tokio::time::{Instant, timeout, timeout_at};

use super::cursor::Cursor;
use super::decoding::Decoder;
use super::read_ahead::Leftovers;
use super::{LOOKUPS_AT_ONCE, Selection};
use crate::api::Call;
use crate::error::Error;
use crate::turns::Turn;

/// Partitions of one scan, so that its cursor fits a URL.
pub(super) const MAX_PARTITIONS: usize = 1024;
const TIME: Duration = Duration::from_secs(5);
/// How long a scan waits for its turn, and for the offsets of a partition.
const PATIENCE: Duration = Duration::from_secs(2);
const MAX_SCANNED_BYTES: u64 = 64 << 20;
/// Of what is taken, and of what one lane keeps. One record may exceed it.
const MAX_TAKEN_BYTES: usize = 4 << 20;
/// No window is begun or read on while the others keep so much.
const MAX_KEPT_BYTES: usize = 16 << 20;
/// No window is read on while the consumers of the others hold so much.
const MAX_OPEN_BYTES: u64 = 32 << 20;
/// Offsets of a lane's first window. Nothing is known yet of the size of its records. Backward a
/// window counts only when it is whole, so there the first has one offset.
const FIRST_WINDOW: u64 = 16;
const WINDOW_BYTES: u64 = 2 << 20;
/// A window that turns out larger is begun again with fewer offsets.
const MAX_BACKWARD_WINDOW_BYTES: u64 = 4 * WINDOW_BYTES;
/// What a record counts as beside its key and value.
const RECORD_BYTES: u64 = 32;
const WINDOWS_AT_ONCE: usize = 8;

/// What to look for.
pub(super) struct Scan<'a> {
    pub(super) selection: &'a Selection,
    /// Where partitions begin that the cursor does not have.
    pub(super) from: OffsetSpec,
    /// Where reading stops, in its direction. `None` for the end or the start of each partition.
    pub(super) until: Option<OffsetSpec>,
    pub(super) is_backward: bool,
    pub(super) limit: usize,
    /// What to keep of a record; `None` if it is not wanted.
    pub(super) keep: &'a dyn Fn(&ConsumedRecord, Decoded) -> Option<Vec<u8>>,
}

/// What a scan has found.
#[derive(Default)]
pub(super) struct Page {
    /// Each with its partition.
    pub(super) taken: Vec<(u32, Vec<u8>)>,
    pub(super) scanned_records: u64,
    pub(super) scanned_bytes: u64,
    /// Between the cursor and the end.
    pub(super) offsets_left: u64,
    /// Partitions that did not answer.
    pub(super) unavailable: Vec<u32>,
    pub(super) notes: Vec<String>,
    /// What was read beyond the cursor.
    pub(super) leftovers: Leftovers,
}

impl Page {
    pub(super) fn is_complete(&self) -> bool {
        self.offsets_left == 0 && self.unavailable.is_empty()
    }
}

/// One partition.
pub(super) struct Lane {
    partition: u32,
    /// How far it has been read. Backward, the offsets below this are left.
    edge: u64,
    /// Where it ends.
    bound: u64,
    /// That of the last record before the edge.
    edge_rank: i64,
    window: u64,
    found: VecDeque<Found>,
    /// The sum of the bytes in `found`.
    found_bytes: usize,
    /// When `found` was read.
    read_at: Instant,
    has_answered: bool,
    is_silent: bool,
}

impl Lane {
    pub(super) fn found_bytes(&self) -> usize {
        self.found_bytes
    }

    pub(super) fn age(&self) -> Duration {
        self.read_at.elapsed()
    }

    /// The offset that a cursor has for this partition.
    fn position(&self, is_backward: bool) -> u64 {
        let next = |found: &Found| found.offset + u64::from(is_backward);
        self.found.front().map_or(self.edge, next)
    }

    /// Continues forward with what an earlier page has read, unless the partition has lost some of
    /// those offsets since.
    fn resume(&mut self, earlier: Self) {
        if earlier.position(false) == self.edge && earlier.edge <= self.bound {
            *self = Self {
                bound: self.bound,
                has_answered: false,
                is_silent: false,
                ..earlier
            };
            if self.found.is_empty() {
                // Records may have arrived since, and their timestamps may be earlier.
                self.edge_rank = i64::MIN;
            }
        }
    }

    fn take_first(&mut self) -> Vec<u8> {
        let kept = self.found.pop_front().map(|it| it.kept).unwrap_or_default();
        self.found_bytes -= kept.len();
        kept
    }
}

struct Found {
    offset: u64,
    /// The lowest is taken first.
    rank: i64,
    kept: Vec<u8>,
}

/// What the lanes of a running scan share.
struct Run<'a> {
    scan: &'a Scan<'a>,
    client: &'a Client,
    decoder: Decoder,
    turn: Turn,
    deadline: Instant,
    /// How much one lane may keep beyond the needs of this page.
    read_ahead_bytes: usize,
    kept_bytes: Cell<usize>,
    open_bytes: Cell<u64>,
    page: RefCell<Page>,
}

pub(crate) fn no_turn() -> Error {
    Error::busy("reads", "server.web.max_scans")
}

impl Scan<'_> {
    /// Reads on from `cursor`, and moves it. `earlier` is empty, or is from the page that returned
    /// the cursor, if both pages read forward and keep the same of each record.
    pub(super) async fn run(
        &self,
        call: &Call<'_>,
        cursor: &mut Cursor,
        mut earlier: Leftovers,
    ) -> Result<Page, Error> {
        let turn = timeout(PATIENCE, call.share.scans.take()).await;
        let partitions = &self.selection.partitions;
        let mut run = Run {
            turn: turn.map_err(|_| no_turn())?,
            scan: self,
            client: &call.user.client,
            decoder: Decoder::of(call)?,
            deadline: Instant::now() + TIME,
            read_ahead_bytes: earlier.allowance(&call.share.memory) / partitions.len().max(1),
            kept_bytes: Cell::new(0),
            open_bytes: Cell::new(0),
            page: RefCell::default(),
        };
        let beginning = run.begin_all(cursor);
        let lanes = run.turn.recall().run_until_cancelled(beginning).await;
        let mut lanes = lanes.ok_or_else(no_turn)??;
        // Partitions that do not answer must not take all the time of those that do.
        run.deadline = run.deadline.max(Instant::now() + PATIENCE);
        for lane in &mut lanes {
            if let Some(earlier) = earlier.lanes.remove(&lane.partition) {
                lane.resume(earlier);
                run.kept_bytes.update(|all| all + lane.found_bytes);
            }
        }
        run.merge(&mut lanes).await?;
        let mut page = run.page.take();
        page.notes.extend(run.decoder.into_notes());
        for lane in lanes {
            let position = lane.position(self.is_backward);
            cursor.offsets.insert(lane.partition, position);
            page.offsets_left += position.abs_diff(lane.bound);
            page.unavailable
                .extend(lane.is_silent.then_some(lane.partition));
            page.leftovers.lanes.insert(lane.partition, lane);
        }
        let taken_bytes: usize = page.taken.iter().map(|(_, kept)| kept.len()).sum();
        page.leftovers.received_bytes = earlier.received_bytes.saturating_add(taken_bytes);
        page.unavailable.sort_indirect();
        // Or a last partition that has not been begun would pass for one that was added.
        let last = self.selection.partitions.iter().max();
        if let Some(last) = last.filter(|it| self.follows() && !cursor.offsets.contains_key(it)) {
            cursor.offsets.insert(last + 1, 0);
        }
        Ok(page)
    }

    /// Whether later pages have all records of partitions that are added.
    fn follows(&self) -> bool {
        self.selection.is_whole && !self.is_backward
    }

    fn place_of(&self, partition: u32, cursor: &Cursor) -> OffsetSpec {
        let last = cursor.offsets.keys().next_back();
        match cursor.offsets.get(&partition) {
            Some(offset) => OffsetSpec::At(*offset),
            None if self.follows() && last.is_some_and(|it| *it < partition) => OffsetSpec::Start,
            None => self.from,
        }
    }

    fn rank(&self, record: &ConsumedRecord) -> i64 {
        match self.is_backward {
            true => !record.timestamp_ms,
            false => record.timestamp_ms,
        }
    }
}

impl Run<'_> {
    /// Returns a lane for each partition that answers.
    async fn begin_all(&self, cursor: &Cursor) -> Result<Vec<Lane>, Error> {
        let selection = self.scan.selection;
        let admin = self.client.admin();
        let bounds = TopicBounds::fetch(&admin, &selection.topic, &selection.partitions).await;
        let lanes = selection.partitions.iter().map(|&partition| {
            let from = self.scan.place_of(partition, cursor);
            self.begin(partition, &bounds, from)
        });
        let lanes = stream::iter(lanes).buffered(LOOKUPS_AT_ONCE);
        let lanes: Vec<_> = lanes.try_collect().await?;
        Ok(lanes.into_iter().flatten().collect())
    }

    /// `None` if the partition does not answer.
    async fn begin(
        &self,
        partition: u32,
        bounds: &TopicBounds<'_>,
        from: OffsetSpec,
    ) -> Result<Option<Lane>, Error> {
        let (scan, admin) = (self.scan, self.client.admin());
        let finding = async {
            let topic = &scan.selection.topic;
            let bounds = bounds.of(partition).await?;
            let mut until = None;
            if let Some(spec) = scan.until {
                let found = positions::find_within(&admin, topic, partition, bounds.clone(), spec);
                until = Some(found.await?.offset);
            }
            let position = if scan.is_backward {
                positions::find_within(&admin, topic, partition, bounds, from).await?
            } else {
                super::find_start(&admin, topic, partition, bounds, from).await?
            };
            Ok::<_, highwater_client::Error>((position, until))
        };
        let deadline = self.deadline.min(Instant::now() + PATIENCE);
        let (position, until) = match timeout_at(deadline, finding).await {
            Ok(Ok(found)) => found,
            Ok(Err(error)) if !error.is_retriable() => return Err(error.into()),
            // A later page could not tell where the end is now.
            _ if matches!(from, OffsetSpec::End) && !scan.is_backward => {
                let message = format!(
                    "partition {partition} does not tell where it ends: try again, or name the \
                     others in `partitions`"
                );
                return Err(Error::new(Reason::LeaderNotAvailable, message));
            }
            _ => {
                self.page.borrow_mut().unavailable.push(partition);
                return Ok(None);
            }
        };
        if !scan.is_backward {
            self.note_what_is_not_held(&position);
        }
        let edge = position.nearest_held();
        let held = position.held;
        let bound = if scan.is_backward {
            until.map_or(held.start, |until| until.clamp(held.start, edge))
        } else {
            until.map_or(held.end, |until| until.clamp(edge, held.end))
        };
        Ok(Some(Lane {
            partition,
            edge,
            bound,
            edge_rank: i64::MIN,
            window: if scan.is_backward { 1 } else { FIRST_WINDOW },
            found: VecDeque::new(),
            found_bytes: 0,
            read_at: Instant::now(),
            has_answered: false,
            is_silent: false,
        }))
    }

    fn note_what_is_not_held(&self, position: &Position) {
        let Position {
            partition,
            offset,
            held,
            ..
        } = position;
        if *offset < held.start {
            let last = held.start - 1;
            let note = format!("partition {partition}: offsets {offset} to {last} are deleted");
            self.page.borrow_mut().notes.push(note);
        } else if *offset > held.end {
            let end = held.end;
            let note = format!(
                "partition {partition}: offset {offset} is beyond the end; reading goes on at {end}"
            );
            self.page.borrow_mut().notes.push(note);
        }
    }

    async fn merge(&self, lanes: &mut [Lane]) -> Result<(), Error> {
        let (mut taken, mut bytes) = (0, 0);
        while taken < self.scan.limit && bytes < MAX_TAKEN_BYTES {
            let heads = (0..lanes.len()).filter_map(|at| Some((lanes[at].found.front()?.rank, at)));
            let first = heads.min();
            let may_have_earlier = |lane: &&mut Lane| {
                lane.found.is_empty()
                    && lane.edge != lane.bound
                    && !lane.is_silent
                    && first.is_none_or(|(rank, _)| lane.edge_rank < rank)
            };
            let behind = Vec::from_iter(lanes.iter_mut().filter(may_have_earlier));
            if !behind.is_empty() && self.may_read() {
                let reading = behind.into_iter().map(|lane| self.advance(lane));
                let reading = stream::iter(reading).buffer_unordered(WINDOWS_AT_ONCE);
                reading.try_collect::<()>().await?;
                continue;
            }
            let Some(lane) = first.map(|(_, at)| &mut lanes[at]) else {
                break;
            };
            let kept = lane.take_first();
            (taken, bytes) = (taken + 1, bytes + kept.len());
            self.page.borrow_mut().taken.push((lane.partition, kept));
        }
        Ok(())
    }

    fn may_read(&self) -> bool {
        Instant::now() < self.deadline
            && !self.turn.recall().is_cancelled()
            && self.page.borrow().scanned_bytes < MAX_SCANNED_BYTES
            && self.kept_bytes.get() < MAX_KEPT_BYTES
    }

    async fn advance(&self, lane: &mut Lane) -> Result<(), Error> {
        if !self.may_read() {
            return Ok(());
        }
        // A first window gets its time in any case, so that every request makes progress.
        let deadline = match lane.has_answered {
            true => self.deadline,
            false => Instant::now() + PATIENCE,
        };
        let mut window = Window::new(self.scan, lane, self.read_ahead_bytes);
        let reading = timeout_at(deadline, self.read_window(lane.partition, &mut window));
        match self.turn.recall().run_until_cancelled(reading).await {
            Some(Ok(Ok(()))) => lane.has_answered = true,
            Some(Ok(Err(error))) if !error.is_retriable() => return Err(error.into()),
            Some(Err(_)) if lane.has_answered || window.records > 0 => lane.has_answered = true,
            Some(_) => lane.is_silent = true,
            None => {}
        }
        let mut page = self.page.borrow_mut();
        page.scanned_records += window.records;
        page.scanned_bytes += window.bytes;
        self.open_bytes.update(|all| all - window.open_bytes);
        let dropped_bytes = window.finish(lane);
        self.kept_bytes.update(|all| all - dropped_bytes);
        Ok(())
    }

    /// Leaves the window unfinished if it takes too much.
    async fn read_window(
        &self,
        partition: u32,
        window: &mut Window<'_>,
    ) -> Result<(), highwater_client::Error> {
        let (topic, Range { start, end }) = (&self.scan.selection.topic, window.offsets.clone());
        let fetch_bytes = if end - start > 64 * FIRST_WINDOW {
            1 << 20
        } else {
            64 << 10
        };
        let builder = super::consumer(self.client, fetch_bytes);
        let builder = builder.assign(topic, partition, StartOffset::at(start));
        let mut consumer = builder.build().await?;
        loop {
            let mut record = match consumer.next_until_end().await {
                Ok(Some(record)) if record.offset < end => record,
                Ok(_) => break,
                Err(error) => {
                    let next = error.unreadable().ok_or_else(|| error.clone())?.end;
                    self.page
                        .borrow_mut()
                        .notes
                        .push(format!("skipped: {error}"));
                    consumer.seek(topic, partition, StartOffset::at(next))?;
                    continue;
                }
            };
            // A batch can take 16 MiB, and a record a hundred as JSON. Of the windows that are read
            // side by side, the last one goes on.
            let open_in_others = self.open_bytes.get() - window.open_bytes;
            window.open_bytes = consumer.buffered_bytes();
            self.open_bytes.set(open_in_others + window.open_bytes);
            if open_in_others >= MAX_OPEN_BYTES {
                return Ok(());
            }
            let decoded = self.decoder.apply(&mut record).await?;
            let of_others = self.kept_bytes.get() - window.kept_bytes;
            if of_others >= MAX_KEPT_BYTES {
                return Ok(());
            }
            let wants_more = window.add(&record, decoded);
            self.kept_bytes.set(of_others + window.kept_bytes);
            if record.offset + 1 == end {
                break;
            }
            if !wants_more {
                return Ok(());
            }
            // A batch can hold a million records, and other requests share the thread.
            tokio::task::consume_budget().await;
        }
        window.is_whole = true;
        Ok(())
    }
}

/// The records of one window, which arrive in the order of their offsets.
struct Window<'a> {
    scan: &'a Scan<'a>,
    read_ahead_bytes: usize,
    offsets: Range<u64>,
    /// Where the lane stands after it, unless it is read forward to its end.
    edge: u64,
    edge_rank: Option<i64>,
    is_whole: bool,
    found: VecDeque<Found>,
    kept_bytes: usize,
    /// Of the batches that its consumer holds.
    open_bytes: u64,
    records: u64,
    bytes: u64,
}

impl<'a> Window<'a> {
    /// The next one of a lane.
    fn new(scan: &'a Scan<'a>, lane: &Lane, read_ahead_bytes: usize) -> Self {
        let offsets = match scan.is_backward {
            true => lane.bound.max(lane.edge.saturating_sub(lane.window))..lane.edge,
            false => lane.edge..lane.bound.min(lane.edge.saturating_add(lane.window)),
        };
        Self {
            scan,
            read_ahead_bytes,
            edge: offsets.start,
            offsets,
            edge_rank: None,
            is_whole: false,
            found: VecDeque::new(),
            kept_bytes: 0,
            open_bytes: 0,
            records: 0,
            bytes: 0,
        }
    }

    /// Returns whether it wants more.
    fn add(&mut self, record: &ConsumedRecord, decoded: Decoded) -> bool {
        let (scan, offset, rank) = (self.scan, record.offset, self.scan.rank(record));
        let parts = [&record.key, &record.value].into_iter().flatten();
        self.bytes += RECORD_BYTES + parts.map(|bytes| bytes.len() as u64).sum::<u64>();
        self.records += 1;
        if !scan.is_backward || self.edge_rank.is_none() {
            self.edge_rank = Some(rank);
        }
        if let Some(kept) = (scan.keep)(record, decoded) {
            self.kept_bytes += kept.len();
            self.found.push_back(Found { offset, rank, kept });
        }
        if !scan.is_backward {
            self.edge = offset + 1;
            return !self.is_full() && self.bytes < MAX_SCANNED_BYTES;
        }
        // Backward the last ones come first, and the others are read again by a later window.
        while self.is_full()
            && self.found.len() > 1
            && let Some(dropped) = self.found.pop_front()
        {
            self.kept_bytes -= dropped.kept.len();
            (self.edge, self.edge_rank) = (dropped.offset + 1, Some(dropped.rank));
        }
        self.bytes < MAX_BACKWARD_WINDOW_BYTES
    }

    fn is_full(&self) -> bool {
        let fills_page = self.found.len() > self.scan.limit || self.kept_bytes > MAX_TAKEN_BYTES;
        fills_page && self.kept_bytes >= self.read_ahead_bytes
    }

    /// Moves the lane over what was read, and returns the kept bytes that are of no use: backward,
    /// the beginning of a window does not touch the lane's edge.
    fn finish(mut self, lane: &mut Lane) -> usize {
        let fitting = (WINDOW_BYTES * self.records).checked_div(self.bytes);
        let most = match self.is_whole {
            true => lane.window.max(FIRST_WINDOW).saturating_mul(8),
            false => lane.window,
        };
        lane.window = fitting.map_or(most, |fitting| fitting.clamp(1, most));
        match (self.scan.is_backward, self.is_whole) {
            (true, false) => return self.kept_bytes,
            (true, true) => self.found.make_contiguous().reverse(),
            (false, true) => self.edge = self.offsets.end,
            (false, false) => {}
        }
        lane.edge_rank = self.edge_rank.unwrap_or(lane.edge_rank);
        (lane.edge, lane.found) = (self.edge, self.found);
        lane.found_bytes = self.kept_bytes;
        lane.read_at = Instant::now();
        0
    }
}
