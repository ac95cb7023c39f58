//! Two producers at a steady rate: one of the client crate, idempotent, and one that sends each
//! batch once by the bare protocol.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use highwater_client::{Producer, Record};
use highwater_proto::{Offset, v1};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::sync::{Semaphore, watch};
use tokio::time::{MissedTickBehavior, interval};

use crate::history::{History, SendId, SendOutcome, Session};
use crate::stamp::{Parts, Place, Stamp};
use crate::workload::api::named;
use crate::workload::now_ms;
use crate::workload::router::Router;

/// Numbers of the two in the stamps of their records.
pub(super) const WRITERS: [u32; 2] = [IDEMPOTENT, PLAIN];
const IDEMPOTENT: u32 = 1;
const PLAIN: u32 = 2;

/// The idempotent producer sends a record this often.
const RECORD_INTERVAL: Duration = Duration::from_millis(4);
/// The plain one sends a batch this often.
const BATCH_INTERVAL: Duration = Duration::from_millis(25);
/// Records of a plain batch.
const BATCH_RECORDS: u64 = 6;
/// Records that the idempotent producer may have on their way.
const MAX_ON_THEIR_WAY: usize = 20_000;
/// Most bytes of filler in a record.
const MAX_FILLER_BYTES: usize = 100;

/// The answers that the producers have received so far.
#[derive(Debug, Default)]
pub(super) struct Told {
    /// Acknowledged records by writer and partition.
    pub(super) acked: BTreeMap<(u32, u32), u64>,
    /// When something was acknowledged last, by writer.
    last: BTreeMap<u32, Instant>,
    /// The longest time without an acknowledgement since the current fault began.
    pub(super) longest_pause: Duration,
    /// What failed, by writer and reason.
    pub(super) failures: BTreeMap<(u32, String), u64>,
}

/// What both work with.
#[derive(Clone, Debug)]
pub(super) struct Writing {
    pub(super) topic: String,
    pub(super) places: Vec<Place>,
    pub(super) history: Arc<History>,
    pub(super) told: Arc<Mutex<Told>>,
    pub(super) stop: watch::Receiver<bool>,
}

impl Writing {
    /// Sends records one by one until it is stopped, and waits for the outcome of each.
    pub(super) async fn produce(self, producer: Producer) {
        let room = Arc::new(Semaphore::new(MAX_ON_THEIR_WAY));
        let mut random = StdRng::seed_from_u64(u64::from(IDEMPOTENT));
        let mut sequences = BTreeMap::<Place, u64>::new();
        let mut pace = interval(RECORD_INTERVAL);
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !*self.stop.borrow() {
            pace.tick().await;
            let room = Arc::clone(&room).acquire_owned().await;
            let room = room.expect("never closed");
            let (place, id, mut parts) =
                self.next(IDEMPOTENT, 1, Session(0), &mut sequences, &mut random);
            let parts = parts.remove(0);
            let delivery = match producer.send(record(&self.topic, &parts, place)).await {
                Ok(delivery) => delivery,
                Err(error) => {
                    self.end(IDEMPOTENT, place, 1, id, failed(&error));
                    continue;
                }
            };
            let writing = self.clone();
            tokio::spawn(async move {
                let outcome = match delivery.await {
                    Ok(receipt) => SendOutcome::Acked {
                        base_offset: Offset(receipt.offset),
                        log_start: Offset(0),
                    },
                    Err(error) => failed(&error),
                };
                writing.end(IDEMPOTENT, place, 1, id, outcome);
                drop(room);
            });
        }
        // Failures are reported where each record is awaited.
        let _ = producer.close().await;
        let all = u32::try_from(MAX_ON_THEIR_WAY).expect("a small number");
        drop(room.acquire_many(all).await);
    }

    /// Sends a batch at a time, each once, until it is stopped.
    pub(super) async fn send_plainly(self, mut router: Router) {
        let mut random = StdRng::seed_from_u64(u64::from(PLAIN));
        let mut sequences = BTreeMap::new();
        let mut pace = interval(BATCH_INTERVAL);
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut requests = 0;
        while !*self.stop.borrow() {
            pace.tick().await;
            requests += 1;
            // One that timed out may be overtaken by the next.
            let session = Session(requests);
            let (place, id, parts) =
                self.next(PLAIN, BATCH_RECORDS, session, &mut sequences, &mut random);
            let item = v1::ProduceItem {
                partition: Some(named(place)),
                payload: Some(v1::produce_item::Payload::Records(v1::Records {
                    records: parts.into_iter().map(plain_record).collect(),
                })),
            };
            let outcome = match router.produce(vec![(place, item)]).await.remove(0) {
                Ok(ack) => SendOutcome::Acked {
                    base_offset: Offset(ack.base_offset),
                    log_start: Offset(ack.log_start_offset),
                },
                Err(failure) if failure.definite => SendOutcome::Refused {
                    reason: failure.reason,
                },
                Err(failure) => SendOutcome::Unknown {
                    reason: failure.reason,
                },
            };
            self.end(PLAIN, place, BATCH_RECORDS, id, outcome);
        }
    }

    /// The next records for a partition, written down as sent.
    fn next(
        &self,
        writer: u32,
        count: u64,
        session: Session,
        sequences: &mut BTreeMap<Place, u64>,
        random: &mut StdRng,
    ) -> (Place, SendId, Vec<Parts>) {
        let place = self.places[random.random_range(0..self.places.len())];
        let next = sequences.entry(place).or_default();
        let range = *next..*next + count;
        *next = range.end;
        let parts = range.clone().map(|sequence| {
            let stamp = Stamp {
                writer,
                sequence,
                place,
            };
            stamp.to_parts(now_ms(), random.random_range(0..MAX_FILLER_BYTES))
        });
        let parts = parts.collect();
        let id = self
            .history
            .note(|ledger| ledger.begin_send(place, writer, session, range));
        (place, id, parts)
    }

    fn end(&self, writer: u32, place: Place, records: u64, id: SendId, outcome: SendOutcome) {
        self.history
            .note(|ledger| ledger.end_send(id, outcome.clone()));
        let mut told = self.told.lock().expect("nobody panics with it");
        let reason = match outcome {
            SendOutcome::Acked { .. } => {
                let now = Instant::now();
                let last = told.last.insert(writer, now).unwrap_or(now);
                told.longest_pause = told.longest_pause.max(now - last);
                *told.acked.entry((writer, place.partition.0)).or_default() += records;
                return;
            }
            SendOutcome::Refused { reason } | SendOutcome::Unknown { reason } => reason,
        };
        *told.failures.entry((writer, reason)).or_default() += records;
    }
}

fn failed(error: &highwater_client::Error) -> SendOutcome {
    let reason = error.reason().name().to_owned();
    match error.is_definite() {
        true => SendOutcome::Refused { reason },
        false => SendOutcome::Unknown { reason },
    }
}

fn record<'a>(topic: &'a str, parts: &'a Parts, place: Place) -> Record<'a> {
    let mut record = Record::to(topic)
        .partition(place.partition.0)
        .headers(&parts.headers)
        .timestamp_ms(parts.timestamp_ms);
    if let Some(key) = &parts.key {
        record = record.key(key);
    }
    if let Some(value) = &parts.value {
        record = record.value(value);
    }
    record
}

fn plain_record(parts: Parts) -> v1::Record {
    let headers = parts.headers.into_iter().map(|header| v1::Header {
        key: header.key,
        value: header.value,
    });
    v1::Record {
        key: parts.key,
        value: parts.value,
        headers: headers.collect(),
        timestamp_ms: Some(parts.timestamp_ms),
        offset: 0,
    }
}
