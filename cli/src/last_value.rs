//! `consume --key KEY --last`: which record of a key is the newest.

use std::collections::BTreeMap;

use highwater_client::ConsumedRecord;

/// The last record of one key in each partition. A key can be in several partitions, because
/// producers have different partitioners and topics get more partitions.
#[derive(Debug, Default)]
pub(crate) struct LastValue(BTreeMap<u32, ConsumedRecord>);

impl LastValue {
    /// Within a partition the later offset wins, whatever the timestamps say, as in compaction.
    pub(crate) fn offer(&mut self, record: ConsumedRecord) {
        self.0.insert(record.partition, record);
    }

    /// The record with the newest timestamp among the partitions, or a note on why the key has no
    /// value.
    pub(crate) fn into_record(self) -> Result<ConsumedRecord, String> {
        match self.0.into_values().max_by_key(|last| last.timestamp_ms) {
            None => Err("no record has this key".to_owned()),
            Some(last) if last.value.is_none() => Err(format!(
                "the key is deleted: its last record, at offset {} of partition {}, is a tombstone",
                last.offset, last.partition
            )),
            Some(last) => Ok(last),
        }
    }
}
