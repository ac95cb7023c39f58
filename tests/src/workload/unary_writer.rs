//! Writers that send one request at a time.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use highwater_proto::{Offset, ProducerEpoch, ProducerId, v1};

use super::api::Failure;
use super::generator::Generator;
use super::router::Router;
use super::source::{Recorder, Source};
use super::{RESOLVE_TIMEOUT, RETRY_PAUSE, Shared, batch};
use crate::history::SendOutcome;
use crate::stamp::Place;

/// Sends each write of the source once, and takes any failure as final.
pub async fn write_plain(mut router: Router, source: &mut dyn Source) {
    while let Some(writes) = source.next_request().await {
        let items = writes.iter().map(|it| (it.place, batch::item_of(it)));
        let results = router.produce(items.collect()).await;
        // A request that timed out may be overtaken by the next.
        source.begin_session();
        let all_failed = results.iter().all(Result::is_err);
        for (write, result) in writes.into_iter().zip(results) {
            (write.recorder)(final_outcome(&result));
        }
        if all_failed {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// A batch whose outcome is not known yet.
struct Pending {
    place: Place,
    bytes: Bytes,
    recorder: Recorder,
    /// Reason of the first attempt that may have had an effect.
    doubt: Option<String>,
}

/// Sends each batch until its outcome is known. Returns when the load has stopped.
pub(super) async fn write_idempotent(shared: Arc<Shared>, number: u32) {
    let mut router = Router::new(&shared.addresses);
    let Some(producer) = init_producer(&shared, &mut router).await else {
        return;
    };
    let mut generator = Generator::new(&shared, number, 0);
    let mut pending: Vec<Pending> = Vec::new();
    let mut give_up = None;
    loop {
        if shared.is_stopped() {
            let give_up = *give_up.get_or_insert_with(|| Instant::now() + RESOLVE_TIMEOUT);
            if pending.is_empty() || Instant::now() > give_up {
                break;
            }
        } else {
            for place in generator.request_places() {
                if pending.iter().all(|batch| batch.place != place) {
                    let (bytes, recorder) = generator.next_batch(place, Some(producer));
                    pending.push(Pending {
                        place,
                        bytes,
                        recorder,
                        doubt: None,
                    });
                }
            }
        }
        let items = pending
            .iter()
            .map(|it| (it.place, batch::item(it.place, it.bytes.clone())))
            .collect();
        let results = router.produce(items).await;
        pending = settle(&shared, number, pending, results);
        if pending.is_empty() {
            shared.next_turn(Instant::now()).await;
        } else {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
    for batch in pending {
        let reason = batch.doubt.unwrap_or_else(|| "never settled".to_owned());
        (batch.recorder)(SendOutcome::Unknown { reason });
    }
}

/// Records the acknowledgements, and returns the batches to send again.
fn settle(
    shared: &Shared,
    number: u32,
    sent: Vec<Pending>,
    results: Vec<Result<v1::ProduceAck, Failure>>,
) -> Vec<Pending> {
    let mut again = Vec::new();
    for (mut batch, result) in sent.into_iter().zip(results) {
        let Err(failure) = &result else {
            (batch.recorder)(final_outcome(&result));
            continue;
        };
        shared.failed(failure);
        if !failure.retriable {
            shared.surprise(format!(
                "writer {number}: {}: {}",
                failure.reason, failure.message
            ));
        }
        if !failure.definite && batch.doubt.is_none() {
            batch.doubt = Some(failure.reason.clone());
        }
        again.push(batch);
    }
    again
}

/// Asks for a producer identity until there is one or the load stops.
pub(super) async fn init_producer(
    shared: &Shared,
    router: &mut Router,
) -> Option<(ProducerId, ProducerEpoch)> {
    while !shared.is_stopped() {
        match router.any().init_producer().await {
            Ok(producer) => return Some(producer),
            Err(failure) => {
                shared.failed(&failure);
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
    None
}

/// The outcome of a batch that is not sent again.
pub(super) fn final_outcome(result: &Result<v1::ProduceAck, Failure>) -> SendOutcome {
    match result {
        Ok(ack) => SendOutcome::Acked {
            base_offset: Offset(ack.base_offset),
            log_start: Offset(ack.log_start_offset),
        },
        Err(failure) => SendOutcome::failed(&failure.reason, failure.definite),
    }
}
