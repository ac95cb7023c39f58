//! Lets one instance at a time take an app over, and ends the takeover of one that has died.
//!
//! Each change of the request compares it and the plan with what was read. So an instance that has
//! lost its request cannot store its plan. Clocks only decide when a request counts as abandoned.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use highwater_streams_plan::takeover::{HEARTBEAT_KEY, Heartbeat, Phase, Request};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::Instance;
use super::plan_topic::{PlanWriter, Reading};
use crate::error::Result;

const HEARTBEATS_PER_TIMEOUT: u32 = 8;

/// This instance's takeover request. The heartbeats end when it is dropped.
pub(super) struct Lease {
    request: Request,
    _heartbeats: AbortOnDropHandle<()>,
}

impl Lease {
    /// `None` if the plan or the request has changed since `reading` was read.
    pub(super) async fn acquire(
        instance: &Arc<Instance>,
        reading: &mut Reading,
        phase: Phase,
        removed: BTreeSet<String>,
    ) -> Result<Option<Self>> {
        let timeout = instance.settings.session_timeout;
        let request = Request {
            id: format!("{:016x}", RandomState::new().hash_one(instance.now().wall)),
            phase,
            removed,
            timeout_ms: u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX),
        };
        instance.board().takeover = Some(request.id.clone());
        if !reading.replace_request(Some(&request)).await? {
            return Ok(None);
        }
        let writer = PlanWriter::new(instance)?;
        let beating = beat(Arc::clone(instance), writer, request.id.clone());
        Ok(Some(Self {
            request,
            _heartbeats: AbortOnDropHandle::new(tokio::spawn(beating)),
        }))
    }

    pub(super) fn request(&self) -> &Request {
        &self.request
    }

    pub(super) fn is_held(&self, reading: &Reading) -> bool {
        reading.request.as_ref() == Some(&self.request)
    }

    /// Makes the running instances leave. Returns false if the lease is lost.
    pub(super) async fn close(&mut self, reading: &mut Reading) -> Result<bool> {
        if !self.is_held(reading) {
            return Ok(false);
        }
        self.request.phase = Phase::Closed;
        reading.replace_request(Some(&self.request)).await
    }
}

async fn beat(instance: Arc<Instance>, writer: PlanWriter, id: String) {
    for number in 0..=u64::MAX {
        tokio::time::sleep(instance.settings.session_timeout / HEARTBEATS_PER_TIMEOUT).await;
        let heartbeat = Heartbeat {
            id: id.clone(),
            number,
            note: instance.board().activity().unwrap_or_default(),
        };
        if let Err(error) = writer.write(HEARTBEAT_KEY, &heartbeat).await {
            tracing::debug!(%error, "cannot write the heartbeat of a takeover");
        }
    }
}

/// Removes the instance's request if that is still stored, so that the other instances go on at
/// once. If this fails, they go on when the request times out.
pub(super) async fn withdraw(instance: &Instance) {
    let Some(id) = instance.board().takeover.clone() else {
        return;
    };
    let withdrawing = async {
        let mut reading = Reading::new(instance);
        reading.read_on().await?;
        if reading.request.as_ref().is_some_and(|it| it.id == id) {
            reading.replace_request(None).await?;
        }
        Result::<()>::Ok(())
    };
    if let Ok(Err(error)) = timeout(instance.settings.session_timeout, withdrawing).await {
        tracing::debug!(%error, "cannot withdraw the request of a takeover");
    }
    instance.board().takeover = None;
}

/// Follows the plan topic for an instance that does not take over.
#[derive(Default)]
pub(super) struct Observer {
    /// The last sign of life of a takeover, and when it was read.
    seen: Option<(Request, Option<Heartbeat>, Instant)>,
}

impl Observer {
    /// Waits until `reading` has further records. Removes a request that is abandoned meanwhile.
    pub(super) async fn read_next(
        &mut self,
        instance: &Instance,
        reading: &mut Reading,
    ) -> Result<()> {
        let Some(request) = reading.request.clone() else {
            return reading.read_next().await;
        };
        let heartbeat: Option<Heartbeat> = reading.value(HEARTBEAT_KEY)?;
        let seen_at = match &self.seen {
            Some((known, beat, at)) if *known == request && *beat == heartbeat => *at,
            _ => Instant::now(),
        };
        let deadline = seen_at + Duration::from_millis(request.timeout_ms);
        self.seen = Some((request.clone(), heartbeat.clone(), seen_at));
        if let Ok(read) = timeout_at(deadline, reading.read_next()).await {
            return read;
        }
        // This instance may be the one that was paused or cut off.
        reading.read_on().await?;
        if reading.request == Some(request)
            && reading.value(HEARTBEAT_KEY)? == heartbeat
            && reading.replace_request(None).await?
        {
            let message = "an instance has begun to take the app over and no longer responds, so \
                           the app goes on with its stored topology";
            instance.warn("abandoned takeover", message);
        }
        Ok(())
    }
}
