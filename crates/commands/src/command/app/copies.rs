//! Whether an input has the copy of a dead record.
//!
//! A restore takes the replay's progress back, but the copies stay in the inputs. Each names its
//! original, so only the inputs need to remember what was sent.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use highwater_client::{Client, ConsumedRecord, Error, Isolation, StartOffset};
use highwater_streams_plan::{Plan, headers};

use super::rows::{self, Place};
use crate::dead_record::{Origin, header};

/// The value of [`headers::REPLAYED`] in a copy. The timestamp tells the original from one at the
/// same offset of an input that was created anew.
pub(super) fn mark(dead: &ConsumedRecord, origin: &Origin) -> String {
    format!("{}@{}", origin.offset, dead.timestamp_ms)
}

/// A hash of the key and the value, which a record shares with its dead records and its copies. It
/// is never stored.
pub(super) fn digest(record: &ConsumedRecord) -> u64 {
    let mut hasher = DefaultHasher::new();
    (record.key.as_deref(), record.value.as_deref()).hash(&mut hasher);
    hasher.finish()
}

/// The copies in a partition from an offset on.
pub(super) struct Found {
    /// The [`mark`] and the [`digest`] of each.
    marks: BTreeSet<(String, u64)>,
    /// The partition has lost records behind that offset.
    pub(super) is_trimmed: bool,
}

impl Found {
    pub(super) fn has_copy_of(&self, dead: &ConsumedRecord, origin: &Origin) -> bool {
        self.marks.contains(&(mark(dead, origin), digest(dead)))
    }
}

/// Reads each partition once for each offset.
#[derive(Default)]
pub(super) struct Copies(BTreeMap<(Place, u64), Found>);

impl Copies {
    /// Leaves out the copies that the app skips under `plan`.
    pub(super) async fn find(
        &mut self,
        client: &Client,
        plan: &Plan,
        origin: &Origin,
        from: u64,
    ) -> Result<&Found, Error> {
        let (admin, place) = (client.admin(), (origin.topic.clone(), origin.partition));
        let vacant = match self.0.entry((place.clone(), from)) {
            Entry::Occupied(known) => return Ok(known.into_mut()),
            Entry::Vacant(vacant) => vacant,
        };
        admin.await_transactions(&place.0, place.1).await?;
        let mut reader = rows::reader(client, &place, from, Isolation::Committed).await?;
        let mut marks = BTreeSet::new();
        while let Some(record) = reader.next_until_end().await? {
            let Some(mark) = header(&record, headers::REPLAYED) else {
                continue;
            };
            let is_skipped = plan.rereads.iter().any(|range| {
                range.is_of(&origin.topic, origin.partition)
                    && range.has_copy_and_original(record.offset, mark.as_bytes())
            });
            if !is_skipped {
                marks.insert((mark, digest(&record)));
            }
        }
        let start = admin.find_offset(&place.0, place.1, StartOffset::Earliest);
        let is_trimmed = start.await?.offset.0 > from;
        Ok(vacant.insert(Found { marks, is_trimmed }))
    }
}
