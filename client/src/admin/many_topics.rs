//! Describing many topics with one request for each broker.

use std::collections::{BTreeMap, HashMap};

use highwater_proto::description::TopicDescription;
use highwater_proto::task::join_all;
use highwater_proto::v1::ConfigDetail;
use highwater_proto::{BrokerId, Reason, boxed, v1};

use super::topic::{add_leaders_views, other_leaders};
use super::{Admin, decode};
use crate::Error;
use crate::cluster::Repeat;
use crate::rpc::Route;

type TopicsByName = HashMap<String, TopicDescription>;

impl Admin {
    /// How many names to pass to [`Admin::available_topics`] at a time. A busy broker describes so
    /// many well within the time that tools wait for it.
    pub const TOPICS_AT_ONCE: usize = 200;

    /// Describes topics as [`Admin::topic`] does, and returns them by name. A topic is left out if
    /// it cannot be described, or if a leader that is up does not respond or still runs 0.1.2. For
    /// such a topic, call [`Admin::topic`], which reports the error or describes what is known.
    ///
    /// # Errors
    /// No broker can be reached; `NOT_CONTROLLER` while the controller has no leader.
    #[boxed]
    pub async fn available_topics(
        &self,
        names: &[String],
        configs: ConfigDetail,
    ) -> Result<HashMap<String, TopicDescription>, Error> {
        let request = v1::DescribeTopicsRequest {
            names: names.to_vec(),
            as_known_here: false,
            configs: configs.into(),
        };
        let mut topics = match self.ask_for_topics(Route::Any(Repeat::Safe), request).await {
            Err(error) if error.reason() == Reason::Unsupported => return Ok(HashMap::new()),
            described => described?,
        };
        let mut answers = self.ask_other_leaders(&topics).await?;
        let down = self.cluster.metadata().down.clone();
        topics.retain(|name, topic| {
            let mut views = Vec::new();
            for leader in other_leaders(topic) {
                match answers.get_mut(&leader).and_then(|all| all.remove(name)) {
                    Some(view) => views.push((leader, view)),
                    // Asking again would only wait for the same timeout.
                    None if down.contains(&BrokerId(leader)) => {}
                    None => return false,
                }
            }
            add_leaders_views(topic, views, |id| !down.contains(&BrokerId(id)));
            true
        });
        Ok(topics)
    }

    /// Asks each broker that leads other partitions of `topics` about its topics.
    async fn ask_other_leaders(
        &self,
        topics: &TopicsByName,
    ) -> Result<HashMap<u32, TopicsByName>, Error> {
        let mut names_by_leader: BTreeMap<u32, Vec<String>> = BTreeMap::new();
        for (name, topic) in topics {
            for leader in other_leaders(topic) {
                let names = names_by_leader.entry(leader).or_default();
                names.push(name.clone());
            }
        }
        let Some(any_topic) = names_by_leader.values().flatten().next() else {
            return Ok(HashMap::new());
        };
        // The metadata of any topic has the addresses and states of all brokers.
        let metadata = self
            .cluster
            .refresh(std::slice::from_ref(any_topic))
            .await?;
        let mut requests = Vec::new();
        for (leader, names) in names_by_leader {
            let Some(address) = metadata.address(BrokerId(leader)).map(str::to_owned) else {
                continue;
            };
            let request = v1::DescribeTopicsRequest {
                names,
                as_known_here: metadata.down.contains(&BrokerId(leader)),
                configs: ConfigDetail::Omitted.into(),
            };
            requests.push(async move {
                let described = self.ask_for_topics(Route::BrokerBriefly(&address), request);
                (leader, described.await.unwrap_or_default())
            });
        }
        // While the metadata is held, each update would copy all topics.
        drop(metadata);
        Ok(join_all(requests).await.into_iter().collect())
    }

    async fn ask_for_topics(
        &self,
        route: Route<'_>,
        request: v1::DescribeTopicsRequest,
    ) -> Result<TopicsByName, Error> {
        let mut topics = HashMap::new();
        for described in self.call(route, &request).await?.topics {
            let topic: TopicDescription = decode(described)?;
            topics.insert(topic.name.clone(), topic);
        }
        Ok(topics)
    }
}
