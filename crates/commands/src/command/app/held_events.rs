//! Spreads the events that wait in sorters over another number of tasks.
//!
//! A block has events of many keys, so it is split into one block for each new task. How far a
//! sorter has come is true only of its old task. So the events that it has released are left out,
//! and the new sorters begin without that entry.
//!
//! A savepoint has the changelog as it was, with blocks that were deleted later. The first reading
//! of the file finds the records that count, so the second keeps only one block in memory.

use std::collections::BTreeMap;
use std::error::Error;

use bytes::Bytes;
use highwater_client::{BatchBuilder, Compression, NewRecord};
use highwater_proto::batch::{Record, Records};
use highwater_streams_plan::held::{self, Block, Entry, HeldEvent, Released, SortKey};
use highwater_streams_plan::state_log::{self, PART_BYTES};

use super::rescale::task_of;
use super::savepoint_file::{Binary, SavedRecord};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The sorters of the changelogs that get another number of partitions.
#[derive(Default)]
pub(super) struct HeldEvents {
    sorters: BTreeMap<SorterId, OldSorter>,
    /// The number of the next block. Numbers only have to differ within a sorter.
    next_number: u64,
}

/// The changelog, the old task and the operator.
type SorterId = (String, u32, String);

#[derive(Default)]
struct OldSorter {
    /// The last value of its [`Released`] entry.
    released: Option<Vec<u8>>,
    /// The parts of each block, by the numbers of both.
    blocks: BTreeMap<u64, BTreeMap<usize, Part>>,
}

struct Part {
    /// The line of the savepoint that has its last value.
    line: u64,
    /// That value, once the second reading has reached it.
    value: Option<Vec<u8>>,
}

/// The sorter's entry that a record of a changelog is, and the number of the part.
fn entry_of(record: &SavedRecord) -> Option<(Entry<'_>, usize)> {
    let (key, part) = state_log::split_part(&record.key.as_ref()?.0);
    Some((Entry::parse(key)?, part))
}

fn sorter_id(record: &SavedRecord, operator: &str) -> SorterId {
    (record.topic.clone(), record.partition, operator.to_owned())
}

/// Whether a record of a changelog belongs to a sorter.
pub(super) fn is_of_sorter(record: &SavedRecord) -> bool {
    entry_of(record).is_some()
}

impl HeldEvents {
    /// Takes the next record of the first reading.
    pub(super) fn survey(&mut self, record: &SavedRecord, line: u64) {
        match entry_of(record) {
            Some((Entry::Released { operator }, _)) => {
                let sorter = self.sorters.entry(sorter_id(record, operator)).or_default();
                sorter.released = record.value.as_ref().map(|value| value.0.clone());
            }
            Some((Entry::Block { operator, number }, part)) => {
                let sorter = self.sorters.entry(sorter_id(record, operator)).or_default();
                let parts = sorter.blocks.entry(number).or_default();
                if record.value.is_some() {
                    parts.insert(part, Part { line, value: None });
                } else {
                    parts.remove(&part);
                }
                if parts.is_empty() {
                    sorter.blocks.remove(&number);
                }
            }
            None => {}
        }
    }

    /// Takes the next record of the second reading. If the record completes a block, this returns
    /// the records of the blocks for the new tasks.
    pub(super) fn spread(
        &mut self,
        record: &SavedRecord,
        line: u64,
        tasks: u32,
    ) -> Result<Vec<SavedRecord>> {
        let Some((Entry::Block { operator, number }, part)) = entry_of(record) else {
            return Ok(Vec::new());
        };
        let Some(sorter) = self.sorters.get_mut(&sorter_id(record, operator)) else {
            return Ok(Vec::new());
        };
        let Some(bytes) = sorter.complete_block(number, part, record, line) else {
            return Ok(Vec::new());
        };
        let key = format!("{}{}", held::block_prefix(operator), self.next_number);
        self.next_number += 1;
        let mut records = Vec::new();
        for (task, block) in split(&bytes, sorter.released_key()?.as_ref(), tasks)? {
            // A last part that is full would announce another, so an empty one follows it.
            for part in 0..=block.len() / PART_BYTES {
                let rest = &block[part * PART_BYTES..];
                records.push(SavedRecord {
                    topic: record.topic.clone(),
                    partition: task,
                    key: Some(Binary(state_log::part_key(key.as_bytes(), part).into())),
                    value: Some(Binary(rest[..rest.len().min(PART_BYTES)].to_vec())),
                    headers: Vec::new(),
                });
            }
        }
        Ok(records)
    }
}

impl OldSorter {
    /// Keeps the record's value if it is the last of its part. Returns the block once it is whole.
    fn complete_block(
        &mut self,
        number: u64,
        part: usize,
        record: &SavedRecord,
        line: u64,
    ) -> Option<Vec<u8>> {
        let parts = self.blocks.get_mut(&number)?;
        let part = parts.get_mut(&part).filter(|part| part.line == line)?;
        part.value = Some(record.value.as_ref()?.0.clone());
        if parts.values().any(|part| part.value.is_none()) {
            return None;
        }
        let parts = self.blocks.remove(&number)?.into_values();
        let values: Vec<_> = parts.filter_map(|part| part.value).collect();
        Some(values.concat())
    }

    fn released_key(&self) -> Result<Option<SortKey>> {
        match &self.released {
            Some(bytes) => Ok(Some(postcard::from_bytes::<Released>(bytes)?.key)),
            None => Ok(None),
        }
    }
}

/// By new task, a block with its share of the events after `released`.
fn split(bytes: &[u8], released: Option<&SortKey>, tasks: u32) -> Result<BTreeMap<u32, Vec<u8>>> {
    let block: Block<'_> = postcard::from_bytes(bytes)?;
    let records = read_records(block.records)?;
    let mut shares = BTreeMap::<u32, Vec<HeldEvent<'_>>>::new();
    for event in block.events {
        if released.is_none_or(|released| event.sort_key > *released) {
            let task = task_of(event.key, tasks);
            shares.entry(task).or_default().push(event);
        }
    }
    let mut blocks = BTreeMap::new();
    for (task, mut events) in shares {
        let batch = take_own_records(&mut events, &records)?;
        let share = Block {
            events,
            sources: block.sources.clone(),
            records: &batch,
        };
        blocks.insert(task, postcard::to_vec(&share)?);
    }
    Ok(blocks)
}

fn read_records(batch: &[u8]) -> Result<Vec<Record>> {
    let mut records = Vec::new();
    if !batch.is_empty() {
        for record in Records::open(Bytes::copy_from_slice(batch), batch.len())? {
            records.push(record?);
        }
    }
    Ok(records)
}

/// Returns a batch with only the records of `events`, and makes the events refer to that batch.
fn take_own_records(events: &mut [HeldEvent<'_>], records: &[Record]) -> Result<Bytes> {
    let mut batch = BatchBuilder::new();
    // Several events may stem from one record.
    let mut new_indexes = BTreeMap::new();
    for reference in events.iter_mut().filter_map(|event| event.record.as_mut()) {
        if let Some(index) = new_indexes.get(&reference.index) {
            reference.index = *index;
            continue;
        }
        let record = records.get(reference.index as usize);
        let record = record.ok_or("an event refers to a record that its block lacks")?;
        let index = batch.record_count();
        batch.append(&NewRecord {
            timestamp_ms: record.timestamp_ms,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &record.headers.try_to_vec()?,
        })?;
        new_indexes.insert(reference.index, index);
        reference.index = index;
    }
    if batch.is_empty() {
        return Ok(Bytes::new());
    }
    Ok(batch.finish(Compression::None, None)?)
}

#[cfg(test)]
mod tests {
    use highwater_streams_plan::held::{RecordRef, Source};
    use highwater_streams_plan::order::Position;

    use super::*;

    const BLOCK: &str = "/held/fold/7";

    fn sort_key(time_ms: i64) -> SortKey {
        SortKey {
            position: Position::start_of(time_ms, Position::FIRST_TOPIC),
            is_left: true,
            path: Box::default(),
        }
    }

    /// A block whose events have these keys and the times 0, 1, 2 and so on. The record of each
    /// event has the event's time as its timestamp.
    fn block(keys: &[&str], value: &[u8]) -> Vec<u8> {
        let mut batch = BatchBuilder::new();
        let mut events = Vec::new();
        for (index, key) in (0..).zip(keys) {
            let time_ms = i64::from(index);
            let record = NewRecord {
                timestamp_ms: time_ms,
                key: None,
                value: None,
                headers: &[],
            };
            batch.append(&record).unwrap();
            events.push(HeldEvent {
                sort_key: sort_key(time_ms),
                time_ms,
                key: Some(key.as_bytes()),
                value,
                record: Some(RecordRef {
                    index,
                    source: 0,
                    offset: 0,
                }),
                metadata: &[],
            });
        }
        let block = Block {
            events,
            sources: vec![Source {
                topic: "in".to_owned(),
                partition: 0,
                is_repartition_topic: false,
            }],
            records: &batch.finish(Compression::None, None).unwrap(),
        };
        postcard::to_vec(&block).unwrap()
    }

    fn record(task: u32, key: &str, value: Option<&[u8]>) -> SavedRecord {
        SavedRecord {
            topic: "app-fold-state".to_owned(),
            partition: task,
            key: Some(Binary(key.into())),
            value: value.map(|value| Binary(value.to_vec())),
            headers: Vec::new(),
        }
    }

    fn released(task: u32, time_ms: i64) -> SavedRecord {
        let released = Released {
            key: sort_key(time_ms),
            has_overtaken: false,
        };
        let value = postcard::to_vec(&released).unwrap();
        record(task, "/released/fold", Some(&value))
    }

    fn spread(saved: &[SavedRecord], tasks: u32) -> Vec<SavedRecord> {
        let mut held = HeldEvents::default();
        for (line, record) in (0..).zip(saved) {
            held.survey(record, line);
        }
        let mut written = Vec::new();
        for (line, record) in (0..).zip(saved) {
            written.extend(held.spread(record, line, tasks).unwrap());
        }
        written
    }

    /// Such as `1 /held/fold/0: a0 c2`, with the task, and the key and time of each event.
    fn shown(written: &SavedRecord) -> String {
        let block: Block<'_> = postcard::from_bytes(&written.value.as_ref().unwrap().0).unwrap();
        let records = read_records(block.records).unwrap();
        assert_eq!(records.len(), block.events.len());
        let key = written.key.as_ref().unwrap().0.escape_ascii();
        let mut text = format!("{} {key}:", written.partition);
        for event in block.events {
            let record = &records[event.record.unwrap().index as usize];
            assert_eq!(record.timestamp_ms, event.time_ms);
            text += &format!(" {}{}", event.key.unwrap().escape_ascii(), event.time_ms);
        }
        text
    }

    #[test]
    fn each_task_gets_the_unreleased_events_of_its_keys_with_their_records() {
        let saved = [
            record(0, BLOCK, Some(&block(&["a", "d", "a", "d", "c"], b""))),
            record(1, BLOCK, Some(&block(&["f"], b""))),
            released(0, 0),
            released(0, 1),
        ];
        let written: Vec<_> = spread(&saved, 2).iter().map(shown).collect();
        let expected = [
            "0 /held/fold/0: a2 c4",
            "1 /held/fold/0: d3",
            "1 /held/fold/1: f0",
        ];
        assert_eq!(written, expected);
    }

    #[test]
    fn only_the_last_value_of_a_block_counts() {
        let saved = [
            record(0, BLOCK, Some(&block(&["a"], b""))),
            record(0, BLOCK, None),
            record(0, BLOCK, Some(&block(&["b"], b""))),
            record(0, "/held/fold/8", Some(&block(&["c"], b""))),
            record(0, "/held/fold/8", None),
        ];
        let written: Vec<_> = spread(&saved, 1).iter().map(shown).collect();
        assert_eq!(written, ["0 /held/fold/0: b0"]);
    }

    #[test]
    fn a_large_block_is_read_and_written_in_parts() {
        let large = block(&["a"], &vec![7; PART_BYTES]);
        let (first, second) = large.split_at(PART_BYTES);
        let saved = [
            record(0, BLOCK, Some(first)),
            record(0, "/part/1//held/fold/7", Some(second)),
        ];
        let written = spread(&saved, 1);
        let keys = written.iter().map(|it| &it.key.as_ref().unwrap().0[..]);
        assert!(keys.eq([&b"/held/fold/0"[..], b"/part/1//held/fold/0"]));
        let values = written.iter().map(|it| &it.value.as_ref().unwrap().0[..]);
        assert!(values.eq([first, second]));
    }
}
