//! Random batches of stamped records, each noted in the load's history.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::future::BoxFuture;
use highwater_proto::batch::Compression;
use highwater_proto::{ProducerEpoch, ProducerId};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::source::{Encoding, Recorder, Source, Write};
use super::{Shared, batch, now_ms};
use crate::history::{SendId, SendOutcome, Session};
use crate::stamp::{Place, Stamp};

/// Most partitions in one request.
const MAX_REQUEST_PLACES: usize = 3;

/// Decides what one writer of a [`super::Load`] sends.
pub(super) struct Generator {
    shared: Arc<Shared>,
    random: StdRng,
    writer: u32,
    session: Session,
    /// The next sequence of each partition.
    sequences: BTreeMap<Place, u64>,
}

impl Generator {
    /// A writer may have several generators, numbered by `part`, if they share no partition.
    pub(super) fn new(shared: &Arc<Shared>, writer: u32, part: u64) -> Self {
        Self {
            shared: Arc::clone(shared),
            random: StdRng::seed_from_u64(u64::from(writer) << 32 | part),
            writer,
            session: Session(0),
            sequences: BTreeMap::new(),
        }
    }

    /// Chooses the partitions of a request among all partitions of the load.
    pub(super) fn request_places(&mut self) -> Vec<Place> {
        let shared = Arc::clone(&self.shared);
        self.choose(&shared.places, MAX_REQUEST_PLACES)
    }

    /// Chooses at least one and at most `most` of the partitions.
    pub(super) fn choose(&mut self, places: &[Place], most: usize) -> Vec<Place> {
        let count = self.random.random_range(1..=most);
        let chosen = places.sample(&mut self.random, count);
        chosen.copied().collect()
    }

    /// The next write for a partition as a record batch, which can be sent repeatedly.
    pub(super) fn next_batch(
        &mut self,
        place: Place,
        producer: Option<(ProducerId, ProducerEpoch)>,
    ) -> (Bytes, Recorder) {
        let first_sequence = self.next_sequence(place);
        let stamp = producer.map(|producer| batch::producer_stamp(producer, first_sequence));
        let write = self.next_write(place);
        (batch::encoded(&write, stamp), write.recorder)
    }

    fn next_sequence(&self, place: Place) -> u64 {
        self.sequences.get(&place).copied().unwrap_or(0)
    }

    fn next_write(&mut self, place: Place) -> Write {
        let sizes = self.shared.sizes;
        let first = self.next_sequence(place);
        let end = first + self.random.random_range(1..=sizes.max_batch_records);
        self.sequences.insert(place, end);
        let mut records = Vec::new();
        for sequence in first..end {
            let stamp = Stamp {
                writer: self.writer,
                sequence,
                place,
            };
            let filler_bytes = self.random.random_range(0..=sizes.max_filler_bytes);
            records.push(stamp.to_parts(now_ms(), filler_bytes));
        }
        let history = &self.shared.history;
        let id =
            history.note(|ledger| ledger.begin_send(place, self.writer, self.session, first..end));
        Write {
            place,
            records,
            encoding: self.next_encoding(),
            recorder: self.recorder(id),
        }
    }

    /// Most writes are not compressed, because compression is slow in a debug build.
    fn next_encoding(&mut self) -> Encoding {
        match self.random.random_range(0..4) {
            0 => {
                let codec = Compression::ALL.choose(&mut self.random);
                Encoding::Batch(*codec.expect("there are codecs"))
            }
            1 => Encoding::Batch(Compression::None),
            _ => Encoding::Records,
        }
    }

    fn recorder(&self, id: SendId) -> Recorder {
        let shared = Arc::clone(&self.shared);
        Box::new(move |outcome| {
            if let SendOutcome::Refused { reason } | SendOutcome::Unknown { reason } = &outcome {
                shared.count_failure(reason);
            }
            shared.history.note(|ledger| ledger.end_send(id, outcome));
        })
    }
}

impl Source for Generator {
    fn next_request(&mut self) -> BoxFuture<'_, Option<Vec<Write>>> {
        Box::pin(async move {
            self.shared.next_turn(Instant::now()).await;
            if self.shared.is_stopped() {
                return None;
            }
            let places = self.request_places().into_iter();
            Some(places.map(|place| self.next_write(place)).collect())
        })
    }

    fn begin_session(&mut self) {
        self.session.0 += 1;
    }
}
