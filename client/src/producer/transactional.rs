//! What transactions need of the producer that sends their batches.

use std::sync::Arc;

use highwater_proto::batch::{Compression, Compressor};
use highwater_proto::v1;

use super::{Identity, Producer};
use crate::Error;

impl Producer {
    pub(crate) fn begin_transaction(&self, identity: Identity) {
        self.shared.core().begin_transaction(identity);
    }

    /// Waits for all batches. Fails if any batch of the transaction failed, even if its delivery
    /// has reported that already.
    pub(crate) async fn flush_transaction(&self) -> Result<(), Error> {
        let outcomes = self.shared.core().flush();
        if !outcomes.is_empty() {
            self.shared.wake.notify_one();
        }
        for outcome in outcomes {
            if outcome.done().await.is_err() {
                break;
            }
        }
        self.shared.core().transaction_failure().map_or(Ok(()), Err)
    }

    /// Fails all batches that are not acknowledged.
    pub(crate) fn abandon_transaction(&self, error: Error) {
        self.shared.settle(|core| core.close(error));
    }

    /// Takes out unsent batches for the broker at `address`, for the caller to send uncompressed.
    pub(crate) fn take_unsent(&self, address: &str) -> Result<Vec<v1::ProduceItem>, Error> {
        let metadata = self.cluster.metadata();
        let unsent = self.shared.core().take_unsent(|topic, partition| {
            metadata
                .leader(topic, partition)
                .is_some_and(|(_, leader)| leader == address)
        });
        let mut compressor = Compressor::new(Compression::None);
        let items = unsent.into_iter().map(|(partition, mut builder, stamp)| {
            let batch = builder.finish_transactional(&mut compressor, stamp);
            let batch = batch.map_err(|error| Error::Record(Arc::new(error)))?;
            Ok(v1::ProduceItem {
                partition: Some(partition),
                payload: Some(v1::produce_item::Payload::RecordBatch(batch)),
            })
        });
        items.collect()
    }
}
