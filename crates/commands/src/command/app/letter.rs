//! A dead letter whose record can get another try.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use highwater_client::{ConsumedRecord, Error, Header, Record, Transaction, partition_of_key};
use highwater_proto::is_topic_name;
use highwater_streams_plan::retry::{Destination, Placement, Retry, assess};
use highwater_streams_plan::{Input, Plan, headers, topics};

use super::skip::Skip;
use crate::dead_record::{Origin, header};

pub(super) struct Letter<'a> {
    pub(super) record: ConsumedRecord,
    pub(super) origin: Origin,
    pub(super) input: &'a Input,
    /// What the record does in the app.
    pub(super) effect: Destination,
    pub(super) retry: Retry,
    pub(super) retry_topic: String,
    partition: u32,
}

impl<'a> Letter<'a> {
    /// Goes by what the app has noted in the letter and in its plan.
    pub(super) fn new(
        app: &str,
        plan: &'a Plan,
        record: ConsumedRecord,
        origin: Origin,
    ) -> Result<Self, Skip> {
        if header(&record, headers::DEDUPLICATED).is_some()
            || header(&record, headers::KEPT).is_some()
        {
            return Err(Skip::PartlyProcessed);
        }
        let input = plan.input(&origin.topic).ok_or(Skip::NotRead)?;
        let destinations = plan.destinations.get(&origin.topic).ok_or(Skip::NotRead)?;
        let missed = header(&record, headers::MISSED);
        let missed = missed.map(|json| serde_json::from_str::<BTreeSet<String>>(&json));
        let missed = missed.transpose().map_err(|_| Skip::NoRecord)?;
        let effect = assess(destinations, missed.as_ref()).map_err(Skip::Refused)?;
        let placement = header(&record, headers::PLACEMENT);
        let placement = placement.and_then(|json| serde_json::from_str::<Placement>(&json).ok());
        if let (Some(earlier), Some(current)) = (placement, &input.placement)
            && earlier.conflicts_with(current)
        {
            return Err(Skip::OtherSide);
        }

        // A repartition topic may have another size by now.
        let partition = match (input.moved_format, &record.key) {
            (None, _) => origin.partition,
            (Some(_), None) => 0,
            (Some(_), Some(key)) => partition_of_key(key, input.partitions.max(1)),
        };
        if partition >= input.partitions {
            return Err(Skip::NotRead);
        }
        let retry_topic = topics::retry(app, &origin.topic);
        if !is_topic_name(&retry_topic) {
            return Err(Skip::NameTooLong);
        }
        let retry = Retry {
            letter: record.offset,
            offset: origin.offset,
            missed,
            ..Retry::default()
        };
        Ok(Self {
            record,
            origin,
            input,
            effect,
            retry,
            retry_topic,
            partition,
        })
    }

    pub(super) async fn send(&self, transaction: &Transaction) -> Result<(), Error> {
        let all = self.record.headers.iter();
        let mut own: Vec<_> = all
            .filter(|it| !it.key.starts_with(headers::PREFIX))
            .collect();
        let retry = serde_json::json!(self.retry).to_string();
        own.push(Header::new(headers::REPLAYED, retry));
        let mut copy = Record::to(&self.retry_topic)
            .partition(self.partition)
            .headers(&own)
            .timestamp_ms(self.record.timestamp_ms);
        if let Some(key) = &self.record.key {
            copy = copy.key(key);
        }
        if let Some(value) = &self.record.value {
            copy = copy.value(value);
        }
        transaction.send(copy).await.map(drop)
    }
}

/// What the letters of one try of a record have in common. A try can fail several times, as after a
/// `flat_map`. The offset is not enough, because a topic that is created again uses it again.
pub(super) fn digest(record: &ConsumedRecord) -> u64 {
    let mut hasher = DefaultHasher::new();
    (record.timestamp_ms, &record.key, &record.value).hash(&mut hasher);
    for name in [headers::MISSED, headers::RETRY_OF] {
        header(record, name).hash(&mut hasher);
    }
    hasher.finish()
}
