//! Stops an app whose state may be wrong, and keeps it stopped until somebody has decided.

use highwater_streams_plan::HALT_KEY;

use super::Instance;
use super::plan_topic::{PlanWriter, Reading};
use crate::error::{Error, Result};

/// Fails if the plan topic says that the app must not run.
pub(super) fn check(instance: &Instance, stored: &Reading) -> Result<()> {
    match stored.value(HALT_KEY)? {
        Some(cause) => Err(error(instance, cause)),
        None => Ok(()),
    }
}

/// Stores the cause, which stops the other instances too. Returns the error to end with.
pub(super) async fn store(instance: &Instance, cause: String) -> Result<Error> {
    PlanWriter::new(instance)?.write(HALT_KEY, &cause).await?;
    Ok(error(instance, cause))
}

fn error(instance: &Instance, cause: String) -> Error {
    Error::Halted {
        app: instance.settings.name.clone(),
        cause,
    }
}
