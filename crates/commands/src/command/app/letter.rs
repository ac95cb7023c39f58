//! The copy that a replay makes of a dead record.

use std::sync::Arc;

use highwater_client::{
    Compression, ConsumedRecord, Delivery, Error, Header, NewRecord, Record, Transaction,
};
use highwater_streams_plan::{Plan, Way, headers};

use super::copies;
use super::rows::Row;
use super::skip::{Obstacle, Skip};
use super::target::{Kind, Target};
use crate::dead_record::{Origin, header};

/// A dead record that is to go back.
pub(super) struct Letter {
    pub(super) record: ConsumedRecord,
    pub(super) origin: Origin,
    pub(super) target: Arc<Target>,
}

impl Letter {
    pub(super) fn check_way(self, plan: &Plan) -> Result<Self, Skip> {
        let way = header(&self.record, headers::WAY);
        match way.and_then(|json| serde_json::from_str::<Way>(&json).ok()) {
            Some(way) if !way.goes_on_in(plan, &self.origin.topic) => {
                Err(Obstacle::OtherWay.into())
            }
            _ => Ok(self),
        }
    }

    pub(super) fn row(&self) -> Option<Row<'_>> {
        let Kind::Rows(places) = &self.target.kind else {
            return None;
        };
        Some(Row {
            record: &self.record,
            origin: &self.origin,
            places,
        })
    }

    /// `None` in a moved topic: that is partitioned by key, and a reset may change its size.
    fn partition(&self) -> Option<u32> {
        let is_by_key = matches!(self.target.kind, Kind::Moved(_)) && self.record.key.is_some();
        (!is_by_key).then_some(self.origin.partition)
    }

    fn headers(&self) -> Vec<Header> {
        let all = self.record.headers.iter();
        let own = all.filter(|header| !header.key.starts_with(headers::PREFIX));
        let mark = copies::mark(&self.record, &self.origin);
        Vec::from_iter(own.chain([Header::new(headers::REPLAYED, mark)]))
    }

    pub(super) fn codec(&self, preferred: Compression) -> Result<Compression, Skip> {
        let copy = NewRecord {
            timestamp_ms: self.record.timestamp_ms,
            key: self.record.key.as_deref(),
            value: self.record.value.as_deref(),
            headers: &self.headers(),
        };
        self.target.codec_for(&copy, self.partition(), preferred)
    }

    pub(super) async fn send(&self, transaction: &Transaction) -> Result<Delivery, Error> {
        let headers = self.headers();
        let mut copy = Record::to(&self.origin.topic)
            .headers(&headers)
            .timestamp_ms(self.record.timestamp_ms);
        if let Some(partition) = self.partition() {
            copy = copy.partition(partition);
        }
        if let Some(key) = &self.record.key {
            copy = copy.key(key);
        }
        if let Some(value) = &self.record.value {
            copy = copy.value(value);
        }
        transaction.send(copy).await
    }
}
