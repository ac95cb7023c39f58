//! What a writer is given to send, and how it reports the outcome.

use futures::future::BoxFuture;
use highwater_proto::batch::Compression;

use crate::history::SendOutcome;
use crate::stamp::{Parts, Place};

/// The timestamp of a record that leaves its time to the broker. Only for [`Encoding::Records`].
pub const NO_TIMESTAMP: i64 = -1;

/// Decides what a writer sends, and when.
pub trait Source: Send {
    /// Waits until the next request is due, and returns its writes. `None` ends the writer.
    fn next_request(&mut self) -> BoxFuture<'_, Option<Vec<Write>>>;

    /// Notes that later writes may overtake the earlier writes of this writer.
    fn begin_session(&mut self) {}
}

/// Records for one partition that are stored or refused together.
pub struct Write {
    /// The partition.
    pub place: Place,
    /// At least one record.
    pub records: Vec<Parts>,
    /// The form in which a writer without the client crate sends the records.
    pub encoding: Encoding,
    /// Takes the outcome.
    pub recorder: Recorder,
}

/// Records the final outcome of a write.
pub type Recorder = Box<dyn FnOnce(SendOutcome) + Send + Sync>;

/// The forms in which the protocol takes records.
#[derive(Clone, Copy)]
pub enum Encoding {
    /// Plain records, of which the broker makes a batch. A writer that needs a batch of its own
    /// does not compress it.
    Records,
    /// A record batch.
    Batch(Compression),
}
