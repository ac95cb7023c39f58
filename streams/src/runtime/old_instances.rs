//! Keeps an instance out of its group while instances with plans of version 1 are members.
//!
//! Those cannot read the records and the held events that later versions write. They stop when they
//! read a later plan, but they read the plan only when they join or get a task.
//!
//! So an instance checks the members twice. Before it replaces a plan of version 1, it does so to
//! leave the old instances at work. After it has stored or read the new plan, it does so for
//! safety: an old instance that is not a member by then reads the new plan when it joins.

use std::time::Duration;

use super::{Instance, Until, leftovers};
use crate::error::{Error, Result};

/// The client id with which instances join their group.
pub(super) const CLIENT_ID: &str = "highwater-streams-2";
/// The client id of instances with plans of version 1.
const OLD_CLIENT_ID: &str = "highwater-streams";
/// No task runs between the departure of the last old instance and the next check.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

const NOTE: &str = "this instance stands by until all instances built with highwater-streams 0.1 \
                    have left the group, because they cannot read what it writes. Stop them. A \
                    killed instance counts until its session times out";

pub(super) async fn are_members(instance: &Instance) -> Result<bool> {
    let members = leftovers::members(instance).await?;
    Ok(members.iter().any(|it| it.client_id == OLD_CLIENT_ID))
}

/// Waits until the last old instance has left the group. A bounded run fails instead.
pub(super) async fn stand_by(instance: &Instance) -> Result<()> {
    if instance.until != Until::Stopped {
        return Err(Error::Invalid(
            "an instance built with highwater-streams 0.1 is a member of its group, and cannot \
             read what this run would write. Stop that instance and run again. A killed instance \
             counts until its session times out"
                .to_owned(),
        ));
    }
    instance.board().absence = Some(NOTE.to_owned());
    while are_members(instance).await? {
        instance.warn("old instances", NOTE);
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    instance.board().absence = None;
    Ok(())
}
