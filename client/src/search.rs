//! Searches of a partition, which its leader carries out.

use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_proto::v1;

use crate::cluster::Cluster;
use crate::rpc::Route;
use crate::{ConsumedRecord, Error, Header};

/// Finds the committed records of one partition that pass a filter. Made by
/// [`Client::search`](crate::Client::search).
///
/// The partition's leader tests the records and sends only the matches. In a topic with
/// `search.index=true`, a search for a key reads only the parts of the log that hold the key.
///
/// ```no_run
/// # async fn example(client: highwater_client::Client) -> Result<(), highwater_client::Error> {
/// let mut search = client.search("orders", 0).key("ada").condition("total > 100");
/// while let Some(page) = search.next_page().await? {
///     for record in page.records {
///         println!("found offset {}", record.offset);
///     }
/// }
/// for note in search.notes() {
///     eprintln!("{note}");
/// }
/// # Ok(())
/// # }
/// ```
///
/// The search ends at the offset at which the partition ended when the first page was read.
#[derive(Clone)]
#[must_use = "a search does nothing until `next_page` is called"]
pub struct Search {
    cluster: Arc<Cluster>,
    topic: Arc<str>,
    partition: u32,
    /// The request for the next page.
    request: v1::SearchRequest,
    notes: v1::SearchNotes,
    is_complete: bool,
}

impl std::fmt::Debug for Search {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Search")
            .field("topic", &self.topic)
            .field("partition", &self.partition)
            .finish_non_exhaustive()
    }
}

/// The matches that one request of a [`Search`] has found.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SearchPage {
    /// The matches as they are stored, in the direction of the search. A page can have none
    /// although later pages do.
    pub records: Vec<ConsumedRecord>,
    /// The offsets that are left to search.
    pub left: Range<u64>,
    /// The timestamp of the last record that was tested for this page.
    pub reached_timestamp_ms: Option<i64>,
    /// How many records were tested for this page.
    pub scanned_records: u64,
    /// The stored bytes that were read for this page. They count towards the fetch quota.
    pub scanned_bytes: u64,
}

impl Search {
    pub(crate) fn new(cluster: Arc<Cluster>, topic: &str, partition: u32) -> Self {
        Self {
            cluster,
            topic: topic.into(),
            partition,
            request: v1::SearchRequest::default(),
            notes: v1::SearchNotes::default(),
            is_complete: false,
        }
    }

    /// Only records for which this condition is true, in the syntax of SQL's `WHERE`. Keys and
    /// values with a schema id are tested as JSON. Replaces an earlier condition.
    pub fn condition(mut self, condition: &str) -> Self {
        self.request.filter.get_or_insert_default().condition = Some(condition.to_owned());
        self
    }

    /// Only records with this key. For a key with a schema id, give its bytes, text or JSON.
    pub fn key(mut self, key: impl AsRef<[u8]>) -> Self {
        let key = Bytes::copy_from_slice(key.as_ref());
        self.request.filter.get_or_insert_default().key = Some(key);
        self
    }

    /// Tests keys and values as they are stored, even if they seem to have a schema id.
    pub fn without_decoding(mut self) -> Self {
        self.request.filter.get_or_insert_default().decode = Some(false);
        self
    }

    /// Replaces the whole filter.
    #[cfg(feature = "tools")]
    pub fn filter(mut self, filter: v1::SearchFilter) -> Self {
        self.request.filter = Some(filter);
        self
    }

    /// Searches only these offsets, such as `100..200` or `100..`. The default is all.
    pub fn offsets(mut self, offsets: impl RangeBounds<u64>) -> Self {
        self.request.start_offset = match offsets.start_bound() {
            Bound::Included(first) => Some(*first),
            Bound::Excluded(before) => Some(before.saturating_add(1)),
            Bound::Unbounded => None,
        };
        self.request.end_offset = match offsets.end_bound() {
            Bound::Included(last) => Some(last.saturating_add(1)),
            Bound::Excluded(end) => Some(*end),
            Bound::Unbounded => None,
        };
        self
    }

    /// Returns the newest records first.
    pub fn backward(mut self) -> Self {
        self.request.backward = true;
        self
    }

    /// Ends a page at this many matches. The default, 0, sets no limit.
    pub fn page_records(mut self, records: u32) -> Self {
        self.request.max_records = records;
        self
    }

    /// Ends a page once its matches take this many bytes. The default is 1 MiB.
    pub fn page_bytes(mut self, bytes: u32) -> Self {
        self.request.max_bytes = bytes;
        self
    }

    /// Ends a page after this time, even without a match. The default and the maximum are 1 s.
    pub fn page_time(mut self, time: Duration) -> Self {
        self.request.max_wait_ms = u32::try_from(time.as_millis()).unwrap_or(u32::MAX).max(1);
        self
    }

    /// If retention deletes records before a forward search has reached them, goes on with a
    /// [note](Self::notes) instead of failing with `OFFSET_OUT_OF_RANGE`.
    pub fn skip_deleted(mut self) -> Self {
        self.request.skip_deleted = true;
        self
    }

    /// Skips a batch that cannot be decoded with a [note](Self::notes), instead of failing with
    /// `DATA_LOSS`.
    pub fn skip_unreadable(mut self) -> Self {
        self.request.skip_unreadable = true;
        self
    }

    /// The next matches, or `None` if the search is complete. This follows the partition's leader,
    /// and retries until the request timeout has passed. After an error or a cancellation, another
    /// call continues at the same offset.
    ///
    /// # Errors
    /// `INVALID_REQUEST` for a malformed condition, with its position. `UNSUPPORTED` if the leader
    /// is older than version 0.2. Otherwise as for a consumer, such as a missing permission.
    pub async fn next_page(&mut self) -> Result<Option<SearchPage>, Error> {
        if self.is_complete {
            return Ok(None);
        }
        if self.request.partition.is_none() {
            // With the id, the search cannot continue in a new topic of the same name.
            let id = self.cluster.topic(&self.topic).await?.id;
            self.request.partition = Some(v1::TopicPartition {
                topic: self.topic.to_string(),
                topic_id: Bytes::copy_from_slice(id.as_bytes()),
                partition: self.partition,
            });
        }
        let route = Route::Leader(&self.topic, self.partition);
        let response = self.cluster.call(route, &self.request).await?;
        let left = response.start_offset..response.end_offset;
        self.request.start_offset = Some(left.start);
        self.request.end_offset = Some(left.end);
        self.is_complete = left.is_empty();
        self.notes.extend(response.notes.unwrap_or_default());
        let records = response.records.into_iter();
        Ok(Some(SearchPage {
            records: records.map(|record| self.consumed(record)).collect(),
            left,
            reached_timestamp_ms: response.reached_timestamp_ms,
            scanned_records: response.scanned_records,
            scanned_bytes: response.scanned_bytes,
        }))
    }

    fn consumed(&self, record: v1::Record) -> ConsumedRecord {
        let headers = record.headers.into_iter().map(|header| Header {
            key: header.key,
            value: header.value,
        });
        ConsumedRecord {
            topic: Arc::clone(&self.topic),
            partition: self.partition,
            offset: record.offset,
            timestamp_ms: record.timestamp_ms.unwrap_or(-1),
            key: record.key,
            value: record.value,
            headers: headers.collect(),
        }
    }

    /// What could not be judged so far, such as a field that no record has or values that are not
    /// JSON. Such records do not match, so show these notes to whoever wrote the condition.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        self.notes.to_sentences()
    }

    /// Takes the notes in the form that can be combined with those of other partitions.
    #[cfg(feature = "tools")]
    pub fn take_notes(&mut self) -> v1::SearchNotes {
        std::mem::take(&mut self.notes)
    }
}
