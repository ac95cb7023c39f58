//! Records by their schemas, for the parameter `decode`.

use std::cell::RefCell;
use std::time::Duration;

use highwater_client::ConsumedRecord;
use highwater_formats::schemas::{Decoded, Decoding};
use tokio::time::{Instant, timeout};

use super::filter;
use crate::api::Call;
use crate::error::Error;

/// How long a record waits for its schema, and how long no other does after that has failed.
const PATIENCE: Duration = Duration::from_millis(1500);
const PAUSE: Duration = Duration::from_secs(10);

/// The filters that look at keys and values.
const FILTERS: [&str; 4] = ["key", "contains", "field", "where"];

/// Decodes what it can: records are worth showing also while the registry does not answer. With a
/// filter it waits for the registry, because an undecoded record would be passed over.
#[derive(Default)]
pub(super) struct Decoder {
    decoding: Option<Decoding>,
    is_filtered: bool,
    /// Whether any decoding is only for the sake of `field`.
    is_implied: bool,
    failure: RefCell<Option<(Instant, String)>>,
}

impl Decoder {
    pub(super) fn of(call: &Call<'_>) -> Result<Self, Error> {
        let decoding = || Decoding::new(call.user.client.schemas().decoder());
        let decodes = filter::decodes(&call.parameters)?;
        let is_implied = !call.parameters.has("decode") && !call.parameters.has("where");
        Ok(Self {
            decoding: decodes.then(decoding),
            is_implied,
            is_filtered: FILTERS.iter().any(|name| call.parameters.has(name)),
            failure: RefCell::default(),
        })
    }

    pub(super) async fn apply(
        &self,
        record: &mut ConsumedRecord,
    ) -> Result<Decoded, highwater_client::Error> {
        // A value that is a JSON object already is returned as it is stored, and so is its key.
        let value = record.value.as_deref().unwrap_or_default();
        if self.is_implied && value.trim_ascii_start().starts_with(b"{") {
            return Ok(Decoded::default());
        }
        match &self.decoding {
            Some(decoding) if self.is_filtered => decoding.apply(record).await,
            _ => Ok(self.attempt(record).await),
        }
    }

    async fn attempt(&self, record: &mut ConsumedRecord) -> Decoded {
        let pauses = (self.failure.borrow().as_ref()).is_some_and(|(at, _)| at.elapsed() < PAUSE);
        let Some(decoding) = self.decoding.as_ref().filter(|_| !pauses) else {
            return Decoded::default();
        };
        let why = match timeout(PATIENCE, decoding.apply(record)).await {
            Ok(Ok(decoded)) => return decoded,
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the schema registry does not respond".to_owned(),
        };
        self.failure.replace(Some((Instant::now(), why)));
        Decoded::default()
    }

    /// The reasons, each once, why a filter has seen records undecoded.
    pub(super) fn take_filter_notes(&self) -> Vec<String> {
        let decoding = self.decoding.as_ref().filter(|_| self.is_filtered);
        decoding.map(Decoding::take_notes).unwrap_or_default()
    }

    /// Why records were left as they are.
    pub(super) fn into_notes(self) -> impl Iterator<Item = String> {
        let failure = self.failure.into_inner();
        let failure = failure.map(|(_, why)| format!("some records are not decoded: {why}"));
        (self.decoding.into_iter().flat_map(|it| it.take_notes())).chain(failure)
    }
}
