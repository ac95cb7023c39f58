//! What a record says about an event besides its key and value.

use highwater_proto::batch::{Header, Record};
use highwater_streams_plan::headers;
use serde::{Deserialize, Serialize};

use crate::Time;
use crate::task::MAX_HEADERS;

/// See [`Stream::map_with_metadata`](crate::Stream::map_with_metadata).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metadata {
    time: Time,
    place: Option<Place>,
    /// The headers that the event gets when it is written: at first those of its record.
    pub headers: Vec<Header>,
}

/// Where a record is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Place {
    /// The input topic.
    pub topic: String,
    /// Its partition.
    pub partition: u32,
    /// The record's offset.
    pub offset: u64,
}

impl Metadata {
    /// The event's time.
    pub fn time(&self) -> Time {
        self.time
    }

    /// The record that the event stems from. `None` for a result of several, such as a window's.
    pub fn place(&self) -> Option<&Place> {
        self.place.as_ref()
    }

    /// The value of the last header with this name.
    pub fn header(&self, name: &str) -> Option<&[u8]> {
        let found = self.headers.iter().rfind(|header| header.key == name);
        found?.value.as_deref()
    }

    /// Replaces all headers with this name by one.
    pub fn set_header(&mut self, name: &str, value: impl AsRef<[u8]>) {
        self.headers.retain(|header| header.key != name);
        self.headers.push(Header::new(name, value));
    }

    pub(crate) fn new(time: Time, Carried { place, headers }: Carried) -> Self {
        Self {
            time,
            place,
            headers,
        }
    }

    pub(crate) fn into_carried(self) -> Carried {
        Carried {
            place: self.place,
            headers: self.headers,
        }
    }
}

impl Place {
    /// As it is in the header of a repartitioned record.
    pub(crate) fn text(&self) -> String {
        format!("{}/{}/{}", self.topic, self.partition, self.offset)
    }

    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let mut parts = str::from_utf8(text).ok()?.split('/');
        Some(Self {
            topic: parts.next()?.to_owned(),
            partition: parts.next()?.parse().ok()?,
            offset: parts.next()?.parse().ok()?,
        })
    }
}

/// What an event keeps of its record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Carried {
    pub(crate) place: Option<Place>,
    pub(crate) headers: Vec<Header>,
}

/// A [`Carried`] in the state of an operator that holds its event.
pub(crate) type StoredCarried = (Option<Place>, Vec<(String, Option<Vec<u8>>)>);

impl Carried {
    /// The headers of a record, and its place if `with_place`. `topic` is `None` for a record of a
    /// repartition topic, which has the place of its own cause in a header.
    pub(crate) fn of_record(
        record: &Record,
        topic: Option<&str>,
        partition: u32,
        with_place: bool,
    ) -> Self {
        let place = match topic {
            _ if !with_place => None,
            Some(topic) => Some(Place {
                topic: topic.to_owned(),
                partition,
                offset: record.offset.0,
            }),
            None => {
                let found = record.headers.iter().find(|it| it.key == headers::PLACE);
                found.and_then(|header| Place::parse(&header.value?))
            }
        };
        let own = record.headers.iter();
        let own = own.filter(|header| !header.key.starts_with(headers::PREFIX));
        Self {
            place,
            // That is too many to write already, so the rest need no memory.
            headers: own.take(MAX_HEADERS + 1).collect(),
        }
    }

    /// `None` if there is nothing to keep.
    pub(crate) fn into_stored(self) -> Option<StoredCarried> {
        let headers = self.headers.into_iter();
        let headers = Vec::from_iter(headers.map(|one| (one.key, one.value.map(Vec::from))));
        (self.place.is_some() || !headers.is_empty()).then_some((self.place, headers))
    }

    pub(crate) fn from_stored((place, headers): StoredCarried) -> Self {
        let headers = headers.into_iter().map(|(key, value)| Header {
            key,
            value: value.map(Into::into),
        });
        Self {
            place,
            headers: headers.collect(),
        }
    }
}
