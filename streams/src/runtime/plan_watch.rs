//! Follows the plan topic during a session, for halts, takeovers and other plans.

use highwater_streams_plan::takeover::Phase;
use highwater_streams_plan::{HALT_KEY, Plan};

use super::lease::Observer;
use super::plan_topic::Reading;
use super::session::{End, Session};
use crate::error::Result;
use crate::topology::Fingerprint;

pub(super) struct PlanWatch<'a> {
    session: &'a Session,
    reading: Reading,
    /// The last stored plan that the session's own has been found to fit.
    accepted: Option<Plan>,
}

impl<'a> PlanWatch<'a> {
    pub(super) async fn new(session: &'a Session) -> Result<Self> {
        let mut reading = Reading::new(&session.instance);
        reading.read_on().await?;
        Ok(Self {
            session,
            reading,
            accepted: None,
        })
    }

    /// Acts on what is read so far, and returns how the session must end.
    pub(super) fn react(&mut self) -> Result<Option<End>> {
        let request = self.reading.request.as_ref();
        if let Some(backfill) = &self.session.deployment.backfill {
            return Ok((request != Some(&backfill.request)).then_some(End::Outdated));
        }
        let phase = request.map(|request| request.phase);
        self.session.instance.board().draining = request.map(|it| it.removed.clone());
        if self.reading.value::<String>(HALT_KEY)?.is_some() || !self.fits() {
            return Ok(Some(End::Outdated));
        }
        Ok((phase == Some(Phase::Closed)).then_some(End::Takeover))
    }

    pub(super) async fn until_end(&mut self) -> Result<End> {
        let instance = &self.session.instance;
        let mut observer = Observer::default();
        loop {
            observer.read_next(instance, &mut self.reading).await?;
            if let Some(end) = self.react()? {
                return Ok(end);
            }
        }
    }

    /// Whether the session may go on beside instances of the stored plan.
    fn fits(&mut self) -> bool {
        let own = &self.session.deployment.stored;
        let stored = &self.reading.plan;
        if self.accepted.as_ref() == Some(stored) {
            return true;
        }
        let fits = stored.version == own.version
            && stored.repartitioned.is_subset(&own.repartitioned)
            && Fingerprint::of(stored) == Fingerprint::of(own);
        self.accepted = fits.then(|| stored.clone());
        fits
    }
}
