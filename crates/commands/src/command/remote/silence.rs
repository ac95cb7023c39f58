//! Says what a command waits for while a broker cannot read the bucket.

use std::time::Duration;

use highwater_client::{Admin, Finding, FindingReason};
use highwater_terminal::Progress;
use tokio::time::{sleep, timeout};

use crate::context::{CommandContext, PATIENCE};

/// Awaits an answer that needs the bucket. Once `progress` stands still for `patience`, it says so,
/// and once more when the broker knows why.
pub(super) async fn explaining<T>(
    admin: &Admin,
    context: &CommandContext,
    (progress, patience): (&Progress, Duration),
    answer: impl Future<Output = T>,
) -> T {
    let mut answer = std::pin::pin!(answer);
    // Whether it has told of this wait with a reason, or without.
    let mut told = None;
    loop {
        let position = progress.position();
        let looking = async {
            sleep(patience).await;
            reason(admin).await
        };
        let why = tokio::select! {
            answer = &mut answer => return answer,
            why = looking => why,
        };
        if progress.position() != position {
            told = None;
        } else if told < Some(why.is_some()) {
            told = Some(why.is_some());
            let why = why.as_deref();
            let why = why.unwrap_or("if that lasts, see highwater cluster health");
            progress.aside(|| context.note(&format!("waiting for the bucket: {why}")));
        }
    }
}

/// What the broker that answers has found wrong with the bucket.
pub(super) async fn reason(admin: &Admin) -> Option<String> {
    let cluster = timeout(PATIENCE, admin.cluster()).await.ok()?.ok()?;
    let is_of_bucket = |one: &Finding| {
        one.is(FindingReason::RemoteBehind) || one.is(FindingReason::RemoteMismatch)
    };
    let found = cluster.findings.into_iter().find(is_of_bucket)?;
    Some(found.message)
}
