//! Notices a function that does not return.

use std::sync::Arc;
use std::time::Duration;

use super::session::Session;
use crate::error::Error;
use crate::host::{Call, Host};

const TICK: Duration = Duration::from_millis(100);
/// A call that has lasted this long is reported.
const LONG_CALL: Duration = Duration::from_secs(5);

pub(super) struct Watchdog<'a> {
    session: &'a Session,
    /// For each worker, its call and how long that has lasted.
    workers: Vec<(Arc<Host>, Option<Call>, Duration)>,
}

impl<'a> Watchdog<'a> {
    pub(super) fn new(session: &'a Session, hosts: &[Arc<Host>]) -> Self {
        let watch = |host| (Arc::clone(host), None, Duration::ZERO);
        Self {
            session,
            workers: hosts.iter().map(watch).collect(),
        }
    }

    /// Returns when a call has taken too long. Ticks are counted, so that time in which the whole
    /// process was stopped is not held against a call.
    pub(super) async fn until_stuck(&mut self) -> Error {
        let instance = &self.session.instance;
        let most = instance.settings.max_call_time;
        loop {
            tokio::time::sleep(TICK).await;
            let mut notes = Vec::new();
            for (host, known, lasted) in &mut self.workers {
                let call = host.call();
                let is_same = std::mem::replace(known, call) == call;
                *lasted = if is_same {
                    *lasted + TICK
                } else {
                    Duration::ZERO
                };
                let Some(call) = call.filter(|_| *lasted >= LONG_CALL.min(most / 2)) else {
                    continue;
                };
                let stage = &self.session.plan().stages[call.task.stage];
                let step = &stage.steps[call.step].node.name;
                if *lasted > most {
                    let cause = format!(
                        "a call in task {}/{} has not returned within `App::max_call_time` \
                         ({most:?}). Give what it waits for a timeout, or use `map_async`",
                        stage.name, call.task.partition
                    );
                    return Error::step(step, cause);
                }
                let note = format!(
                    "a call of operator `{step}` has not returned for {} s, and holds all tasks \
                     of its worker",
                    lasted.as_secs()
                );
                instance.warn(&format!("call of {step}"), &note);
                notes.push((call.task, note));
            }
            let calls = self.workers.iter().filter(|(_, call, _)| call.is_some());
            let mut board = instance.board();
            board.totals.longest_call = calls.map(|it| it.2).max().unwrap_or_default();
            board.long_calls = notes.into_iter().collect();
        }
    }
}
