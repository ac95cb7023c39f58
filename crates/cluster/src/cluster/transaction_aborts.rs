//! Aborts the transactions of which a recovery may have lost a part. Their commit would succeed
//! without it.

use std::time::Duration;

use futures::future::try_join_all;
use highwater_coordinator::transaction::{Action, Answer, Command, Participants, Phase};
use highwater_machines::HostedCoordinator;
use highwater_proto::internal::v1::take_step_request::Step;
use highwater_proto::{ApiError, TopicIdPartition};
use tracing::warn;

use super::transaction_commands::ask_about_transaction;
use super::{TransactionSteps, coordinator_of};

/// How long the coordinators may take. One of them may be without a leader.
const ABORT_LIMIT: Duration = Duration::from_secs(3);

impl TransactionSteps {
    /// Aborts the undecided transactions that have a partition, or a group of a coordinator.
    pub async fn abort_all_in(&self, recovered: TopicIdPartition) {
        let step = Step::AbortAllIn(recovered.into());
        let answers = self.at_all_coordinators(step, ABORT_LIMIT).await;
        if let Some(error) = answers.into_iter().find_map(Result::err) {
            warn!(
                %error,
                "a coordinator has not aborted its transactions in a recovered partition; unless \
                 it is recovered too, restart the transactional producers"
            );
        }
    }

    /// The part of one coordinator in that.
    pub(super) async fn abort_all_here(
        &self,
        coordinator: &HostedCoordinator,
        recovered: TopicIdPartition,
    ) -> Result<(), ApiError> {
        let image = self.partitions.cluster.image();
        let coordinators = image.coordinators().filter(|it| it.id == recovered.topic);
        let count = coordinators.map(|topic| topic.partitions.len());
        let has_it = |Participants { partitions, groups }: &Participants| match count {
            None => partitions.contains(&recovered),
            Some(count) => (groups.iter()).any(|it| coordinator_of(it, count) == recovered.index),
        };
        let ask = |command| ask_about_transaction(coordinator, command, 0, None);
        let Answer::Transactions(mut all) = ask(Command::List).await? else {
            return Ok(());
        };
        all.retain(|(_, it)| it.phase == Phase::Ongoing && has_it(&it.participants));
        let aborts = all.into_iter().map(|(owner, transaction)| {
            warn!(%owner, "aborting a transaction of which a recovery may have lost a part");
            ask(Command::Act(owner, Action::Abort(transaction.number)))
        });
        try_join_all(aborts).await.map(drop)
    }
}
