//! Reads partitions side by side, forward or backward, and merges what it finds by timestamp.
//!
//! Each partition is a lane, which its leader searches one call at a time. A record is taken when
//! no other lane can have an earlier one. When time or memory run out, or the turn is recalled,
//! what has been found is taken as it is. The cursor is behind exactly what was taken or passed
//! over, so nothing is missed.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use highwater_client::{Client, ConsumedRecord, Reason, Search};
use highwater_commands::offset_spec::OffsetSpec;
use highwater_commands::positions::{self, Position, TopicBounds};
use highwater_formats::schemas::Decoded;
use highwater_proto::SortIndirect as _;
use highwater_proto::v1::{SearchFilter, SearchNotes};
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
/// Of what is taken, and of what one lane keeps. One record may exceed it.
const MAX_TAKEN_BYTES: usize = 4 << 20;
/// No lane takes a further record while the others keep so much.
const MAX_KEPT_BYTES: usize = 16 << 20;
/// The limits of a lane's first call, and the factor by which each further call may be larger.
const FIRST_RECORDS: u32 = 16;
const FIRST_TIME: Duration = Duration::from_millis(4);
const GROWTH: u32 = 8;
/// The size of the matches of one call, unless the lane reads ahead.
const CALL_BYTES: usize = 2 << 20;
/// A smaller allowance would make calls shorter than a page needs.
const LEAST_READ_AHEAD_BYTES: usize = 32 << 10;
const CALLS_AT_ONCE: usize = 8;

/// What to look for.
pub(super) struct Scan<'a> {
    pub(super) selection: &'a Selection,
    /// Where partitions begin that the cursor does not have.
    pub(super) from: OffsetSpec,
    /// Where reading stops, in its direction. `None` for the end or the start of each partition.
    pub(super) until: Option<OffsetSpec>,
    pub(super) is_backward: bool,
    pub(super) filter: SearchFilter,
    pub(super) limit: usize,
    /// What to keep of a record that passes the filter.
    pub(super) keep: &'a dyn Fn(&ConsumedRecord, Decoded) -> Vec<u8>,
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
    calls: u32,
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
    notes: RefCell<SearchNotes>,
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
            notes: RefCell::default(),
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
        page.notes.extend(run.notes.into_inner().to_sentences());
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

    fn rank(&self, timestamp_ms: i64) -> i64 {
        if self.is_backward {
            !timestamp_ms
        } else {
            timestamp_ms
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
            calls: 0,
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
                let reading = stream::iter(reading).buffer_unordered(CALLS_AT_ONCE);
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
            && self.kept_bytes.get() < MAX_KEPT_BYTES
    }

    /// Asks the lane's leader for its next matches.
    async fn advance(&self, lane: &mut Lane) -> Result<(), Error> {
        if !self.may_read() {
            return Ok(());
        }
        // A first call gets its time in any case, so that every request makes progress.
        let mut deadline = self.deadline;
        if !lane.has_answered {
            deadline = Instant::now() + PATIENCE;
        }
        let searching = timeout_at(deadline, self.search(lane));
        match self.turn.recall().run_until_cancelled(searching).await {
            Some(Ok(Ok(()))) => lane.has_answered = true,
            // A leader of version 0.1 cannot search, and will be replaced during the upgrade.
            Some(Ok(Err(error))) if error.reason() == Reason::Unsupported => lane.is_silent = true,
            Some(Ok(Err(error))) if !error.is_retriable() => return Err(error.into()),
            Some(Err(_)) if lane.has_answered => {}
            Some(_) => lane.is_silent = true,
            None => {}
        }
        Ok(())
    }

    /// Makes one call, and moves the lane over the matches that it may keep.
    async fn search(&self, lane: &mut Lane) -> Result<(), highwater_client::Error> {
        let is_backward = self.scan.is_backward;
        let mut search = self.next_search(lane);
        let found = search
            .next_page()
            .await?
            .expect("a search has a first page");
        lane.calls += 1;
        lane.read_at = Instant::now();
        self.page.borrow_mut().scanned_records += found.scanned_records;
        self.page.borrow_mut().scanned_bytes += found.scanned_bytes;
        self.notes.borrow_mut().extend(search.take_notes());
        for mut record in found.records {
            // As JSON, a record can be a hundred times larger.
            let of_others = self.kept_bytes.get() - lane.found_bytes;
            let max_bytes = MAX_TAKEN_BYTES.max(self.read_ahead_bytes);
            if of_others >= MAX_KEPT_BYTES || lane.found_bytes > max_bytes {
                return Ok(());
            }
            let decoded = self.decoder.apply(&mut record).await?;
            let kept = (self.scan.keep)(&record, decoded);
            self.kept_bytes.update(|all| all + kept.len());
            lane.found_bytes += kept.len();
            lane.edge = record.offset + u64::from(!is_backward);
            lane.edge_rank = self.scan.rank(record.timestamp_ms);
            lane.found.push_back(Found {
                offset: record.offset,
                rank: lane.edge_rank,
                kept,
            });
            // Other requests share the thread.
            tokio::task::consume_budget().await;
        }
        if let Some(timestamp_ms) = found.reached_timestamp_ms {
            lane.edge_rank = self.scan.rank(timestamp_ms);
        }
        // The leader may have narrowed the range, because records were deleted or lost.
        let Range { start, end } = found.left;
        if is_backward {
            lane.edge = end;
            lane.bound = start;
        } else {
            lane.edge = start;
            lane.bound = end;
        }
        Ok(())
    }

    /// The calls of a lane begin small and grow, so that all lanes advance at a similar pace, and a
    /// page with an early match reads little of the other partitions.
    fn next_search(&self, lane: &Lane) -> Search {
        let scan = self.scan;
        let growth = GROWTH.saturating_pow(lane.calls);
        let mut records = FIRST_RECORDS.saturating_mul(growth);
        let mut bytes = self.read_ahead_bytes;
        if bytes < LEAST_READ_AHEAD_BYTES {
            records = records.min(u32::try_from(scan.limit).unwrap_or(u32::MAX));
            bytes = CALL_BYTES;
        }
        let search = self.client.search(&scan.selection.topic, lane.partition);
        let search = search
            .filter(scan.filter.clone())
            .skip_deleted()
            .skip_unreadable()
            .page_records(records)
            .page_bytes(u32::try_from(bytes).unwrap_or(u32::MAX))
            .page_time(FIRST_TIME.saturating_mul(growth));
        if scan.is_backward {
            search.backward().offsets(lane.bound..lane.edge)
        } else {
            search.offsets(lane.edge..lane.bound)
        }
    }
}
