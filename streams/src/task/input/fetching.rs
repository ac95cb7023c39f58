//! Lets a codec fetch what it needs to decode a record, such as a schema, while the task goes on.

use std::sync::mpsc;

use highwater_proto::batch::Record;

use super::{Decoded, Input};
use crate::BoxError;
use crate::error::{Error, Result, catch_panic};
use crate::host::Job;

/// What the codec fetches before it can decode the next record.
pub(super) struct Fetching {
    _job: Job,
    done: mpsc::Receiver<Result<(), BoxError>>,
    record: Record,
}

impl Input {
    /// Lets the codec fetch what it lacks for the next record.
    #[cold]
    pub(super) fn begin_fetching(&mut self) -> Result<()> {
        let value = self.head.as_ref().and_then(|head| head.0.value.as_ref());
        let (Some((fetch, host)), Some(value)) = (&self.fetch, value) else {
            return Ok(());
        };
        if let Ok(Some(future)) = catch_panic(|| fetch(value))
            && let Some((record, _)) = self.head.take()
        {
            let (sender, done) = mpsc::channel();
            let _job = host.spawn(future, &sender);
            self.fetching = Some(Fetching { _job, done, record });
            self.finish_fetching()?;
        }
        Ok(())
    }

    #[cold]
    pub(super) fn finish_fetching(&mut self) -> Result<()> {
        let fetched = match self.fetching.as_ref().map(|it| it.done.try_recv()) {
            None | Some(Err(mpsc::TryRecvError::Empty)) => return Ok(()),
            Some(answer) => answer.unwrap_or_else(|_| Err("it panicked".into())),
        };
        if let Err(error) = fetched {
            let topic = &self.topic;
            let cause = format!("the codec of {topic} cannot fetch what it needs: {error}");
            return Err(Error::step("read", cause));
        }
        let record = self.fetching.take().map(|fetching| fetching.record);
        self.head = record.map(|record| (record, Decoded::Skipped));
        self.decode_head()
    }
}
