//! Topics and moves as confirmed by the controller or, if it has no leader, as the reachable
//! brokers know them.

use std::cell::Cell;
use std::collections::HashMap;
use std::future::Future;

use futures::future::join_all;
use highwater_client::{
    Admin, ApiError, BrokerDescription, ConfigDetail, Error, OngoingMove, Reason, TopicDescription,
    Topology, merge_topic_views, question,
};
use tokio::sync::OnceCell;

use crate::context::{CommandContext, known_topics};

/// A view of the cluster that also works without a controller, and then warns the user once.
pub(crate) struct View<'a> {
    admin: &'a Admin,
    context: &'a CommandContext,
    /// Whether waiting for the controller timed out.
    is_cut_off: Cell<bool>,
    /// The brokers to ask instead.
    topology: OnceCell<Topology>,
}

impl<'a> View<'a> {
    /// One that begins with asking the controller.
    pub(crate) fn new(admin: &'a Admin, context: &'a CommandContext) -> Self {
        Self {
            admin,
            context,
            is_cut_off: Cell::new(false),
            topology: OnceCell::new(),
        }
    }

    /// A topic in detail.
    pub(crate) async fn topic(&self, name: &str) -> Result<TopicDescription, Error> {
        let admin = self.admin;
        if let Some(topic) = self.newest(admin.topic(name)).await? {
            return Ok(topic);
        }
        let answers = self.ask_all(async |broker| admin.topic_on(broker, name).await);
        let answers = answers.await?;
        let answers: Vec<_> = answers.iter().map(|(id, topic)| (*id, topic)).collect();
        let topology = self.topology().await?;
        if let Some(topic) = merge_topic_views(&answers, |id| topology.is_up(id)) {
            return Ok(topic);
        }
        let (reason, why) = match known_topics(admin).await.iter().any(|known| known == name) {
            true => (Reason::RequestTimedOut, "no broker described it in time"),
            false => (
                Reason::UnknownTopicOrPartition,
                "no reachable broker knows such a topic",
            ),
        };
        Err(ApiError::new(reason, why).into())
    }

    /// Those of the topics that can be described together, by name. For the others, call
    /// [`View::topic`], which explains errors and also works without a controller.
    pub(crate) async fn available_topics(
        &self,
        names: &[String],
        configs: ConfigDetail,
    ) -> HashMap<String, TopicDescription> {
        let mut topics = HashMap::new();
        for some in names.chunks(Admin::TOPICS_AT_ONCE) {
            let described = self.admin.available_topics(some, configs);
            let Ok(Some(described)) = self.newest(described).await else {
                break;
            };
            topics.extend(described);
        }
        topics
    }

    /// The changes of replicas that are under way, of one topic or all.
    pub(crate) async fn moves(&self, topic: Option<&str>) -> Result<Vec<OngoingMove>, Error> {
        let admin = self.admin;
        if let Some(moves) = self.newest(admin.reassignments(topic)).await? {
            return Ok(moves);
        }
        let answers = self.ask_all(async |broker| admin.reassignments_on(broker, topic).await);
        let mut moves: Vec<OngoingMove> = Vec::new();
        for seen in answers.await?.into_iter().flat_map(|(_, moves)| moves) {
            let mut known = moves.iter_mut();
            match known.find(|one| (&one.topic, one.partition) == (&seen.topic, seen.partition)) {
                Some(known) => known.progress = known.progress.or(seen.progress),
                None => moves.push(seen),
            }
        }
        Ok(moves)
    }

    /// See [`CommandContext::newest`]; the controller is waited for once.
    async fn newest<T>(
        &self,
        question: impl Future<Output = Result<T, Error>>,
    ) -> Result<Option<T>, Error> {
        if self.is_cut_off.get() {
            return Ok(None);
        }
        let answer = self.context.newest(question).await?;
        self.is_cut_off.set(answer.is_none());
        Ok(answer)
    }

    /// The brokers, as one of them knows them.
    async fn topology(&self) -> Result<&Topology, Error> {
        self.topology
            .get_or_try_init(|| self.admin.topology(&[]))
            .await
    }

    /// The responses of all reachable brokers.
    async fn ask_all<T>(
        &self,
        ask: impl AsyncFn(&BrokerDescription) -> Result<T, Error>,
    ) -> Result<Vec<(u32, T)>, Error> {
        let brokers = &self.topology().await?.brokers;
        let ask = &ask;
        let asked = brokers.iter().map(|broker| async move {
            let answer = question::ask(broker, ask(broker)).await;
            Some((broker.id, answer.ok()?))
        });
        Ok(join_all(asked).await.into_iter().flatten().collect())
    }
}
