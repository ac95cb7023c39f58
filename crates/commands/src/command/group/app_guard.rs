//! Protects the offsets of a streams app, which must stay consistent with the app's state.

use clap::Args;
use highwater_client::{GroupCommits, Reason};
use highwater_diagnosis::quoted;
use highwater_streams_plan::progress::Metadata;

use crate::failure::Failure;

/// Whether the offsets of a streams app may be changed.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct AppGuard {
    /// Proceed even if the group belongs to a streams app; this can corrupt the app's results
    #[arg(long)]
    override_owner: bool,
}

impl AppGuard {
    /// Fails if a streams app has committed these offsets. An app is recognized by the metadata of
    /// its commits, so the check needs no permission on its topics. `app reset` leaves offsets
    /// without metadata, and there is no state to protect then.
    pub(super) fn check(
        self,
        what: &str,
        group: &str,
        commits: &GroupCommits,
    ) -> Result<(), Failure> {
        let mut offsets = commits.offsets.values();
        let is_app = offsets.any(|commit| Metadata::parse(&commit.metadata).is_some());
        if self.override_owner || !is_app {
            return Ok(());
        }
        let why = "the group belongs to a streams app, whose state would not match its offsets \
                   afterwards, so that records would be counted twice or not at all";
        let app = quoted(group);
        Err(Failure::new(what, why)
            .because(Reason::PolicyViolation)
            .remedy(format!(
                "to discard the state and read again: highwater app reset {app} --to earliest"
            ))
            .remedy(format!("to remove the app: highwater app delete {app}")))
    }
}
