//! What the cluster holds of an app: its topics, its plan and its group.

use std::collections::{BTreeMap, HashMap};

use highwater_client::{Admin, ApiError, Client, Error, Reason, StartOffset, TopicDescription};
use highwater_proto::CollectTree as _;
use highwater_streams_plan::{
    HALT_KEY, PLAN_KEY, Plan, TaskReport, UNFINISHED, task_of_key, topics,
};
use serde::Deserialize;
use serde_json::Value;

use super::app_topics::{is_internal, is_retry_topic, owned_topics, step_topics};
use super::rows;
use crate::context::CommandContext;
use crate::explain::explain;
use crate::failure::Failure;

/// The memory that a plan topic may take inside a broker: enough for 10,000 tasks.
const MAX_EMBEDDED_BYTES: usize = 64 << 20;

/// An app as the cluster knows it.
#[derive(Debug)]
pub(super) struct StoredApp {
    pub(super) name: String,
    /// The topics that it keeps for itself. Their offsets are not confirmed, and may be too low.
    pub(super) topics: Vec<TopicDescription>,
    /// The member ids of its running copies.
    pub(super) copies: Vec<String>,
    /// The content of its plan topic. A reset leaves only its inputs and what it reads again.
    pub(super) records: HashMap<String, Value>,
    /// The offset behind the last of these.
    records_end: u64,
}

impl StoredApp {
    /// Looks up an app that must exist, in order to do `what`.
    pub(super) async fn get(
        context: &CommandContext,
        client: &Client,
        name: &str,
        what: &str,
    ) -> Result<Self, Failure> {
        let found = Self::find(context, client, name).await;
        found
            .map_err(|error| explain(what, &error))?
            .ok_or_else(|| {
                Failure::new(what, "no app of this name has run here")
                    .because(Reason::ResourceNotFound)
                    .remedy("see: highwater app list")
            })
    }

    /// As [`Self::get`], for a command that needs [`Self::require_stopped_and_whole`].
    pub(super) async fn get_stopped(
        context: &CommandContext,
        client: &Client,
        name: &str,
        what: &str,
    ) -> Result<Self, Failure> {
        let app = Self::get(context, client, name, what).await?;
        app.require_stopped_and_whole(&client.admin(), what).await?;
        Ok(app)
    }

    /// Looks up an app. It exists if it owns its plan topic.
    pub(super) async fn find(
        context: &CommandContext,
        client: &Client,
        name: &str,
    ) -> Result<Option<Self>, Error> {
        let admin = client.admin();
        let (mut topics, plan_topic) = (owned_topics(&admin, name).await?, topics::plan(name));
        if topics.iter().all(|topic| topic.name != plan_topic) {
            return Ok(None);
        }
        let members = or_no_group(admin.group(name).await.map(|group| group.members))?;
        let max_bytes = match context.embedded {
            Some(_) => MAX_EMBEDDED_BYTES,
            None => usize::MAX,
        };
        let (records, records_end) = read_rows(client, &plan_topic, max_bytes).await?;
        // An app whose plan is unreadable can still be deleted.
        let plan = Plan::from_records(|key| records.get(key)).unwrap_or_default();
        topics.retain(|topic| is_internal(name, &plan, topic));
        Ok(Some(Self {
            name: name.to_owned(),
            topics,
            copies: members.into_iter().map(|member| member.id).collect(),
            records,
            records_end,
        }))
    }

    /// Its plan; one without stages after a reset.
    pub(super) fn plan(&self, what: &str) -> Result<Plan, Failure> {
        Plan::from_records(|key| self.records.get(key)).map_err(|error| {
            Failure::new(
                what,
                format!("the plan of {} cannot be read: {error}", self.name),
            )
            .remedy("use a highwater that is as new as the app's library")
        })
    }

    /// Why its state may be wrong, if an instance or a command has halted it for that.
    pub(super) fn stored_halt(&self) -> Option<&str> {
        self.records.get(HALT_KEY)?.as_str()
    }

    /// Whether a reset or a restore has begun and not ended.
    pub(super) fn is_unfinished(&self) -> bool {
        self.records
            .get(PLAN_KEY)
            .is_some_and(|plan| plan["version"] == UNFINISHED)
    }

    /// Whether an upgrade, a reset or a restore has begun since the app was looked up.
    pub(super) async fn has_changed(&self, client: &Client) -> Result<bool, Error> {
        Ok(!self.later_plans(client).await?.is_empty())
    }

    /// Whether a reset or a restore has begun since the app was looked up.
    pub(super) async fn has_been_rewound(&self, client: &Client) -> Result<bool, Error> {
        let plans = self.later_plans(client).await?;
        Ok(plans
            .iter()
            .any(|plan| plan.is_null() || plan["version"] == UNFINISHED))
    }

    /// The plans that were stored since the app was looked up, with `null` for a deletion.
    async fn later_plans(&self, client: &Client) -> Result<Vec<Value>, Error> {
        let topic = topics::plan(&self.name);
        let mut reader = rows::reader(client, &topic, 0, self.records_end).await?;
        let mut plans = Vec::new();
        while let Some(record) = reader.next_until_end().await? {
            if record.key.as_deref() == Some(PLAN_KEY.as_bytes()) {
                plans.push(record.json().unwrap_or_default());
            }
        }
        Ok(plans)
    }

    /// What the tasks of a plan reported last, in its order. The work depends on the reports that
    /// are there, since a plan can claim any number of tasks.
    pub(super) fn reports(&self, plan: &Plan) -> Vec<TaskReport> {
        let stages = plan.stages.iter().enumerate();
        let stages: HashMap<_, _> = stages
            .map(|(at, stage)| (stage.name.as_str(), (at, stage.tasks)))
            .collect();
        let report = |(key, value): (&String, &Value)| {
            let (stage, partition) = task_of_key(key)?;
            let (at, _) = stages.get(stage).filter(|(_, tasks)| partition < *tasks)?;
            Some(((*at, partition), TaskReport::deserialize(value).ok()?))
        };
        let reports: BTreeMap<_, _> = self.records.iter().filter_map(report).collect_tree();
        reports.into_values().collect()
    }

    /// One of its `topics`.
    pub(super) fn topic(&self, name: &str) -> Option<&TopicDescription> {
        self.topics.iter().find(|topic| topic.name == name)
    }

    /// Looks up its retry topics again. A replay can add one at any time, also to a stopped app.
    pub(super) async fn refresh_retry_topics(&mut self, admin: &Admin) -> Result<(), Error> {
        let mut current = owned_topics(admin, &self.name).await?;
        current.retain(|topic| is_retry_topic(&self.name, &topic.name));
        self.topics
            .retain(|topic| !is_retry_topic(&self.name, &topic.name));
        self.topics.extend(current);
        Ok(())
    }

    /// Its dead topic, which it creates when it first needs it.
    pub(super) fn dead(&self) -> Option<&TopicDescription> {
        self.topic(&topics::dead(&self.name))
    }

    /// Whether its late or dead topic exists. It writes there also if a user has made the topic.
    pub(super) async fn has_set_aside(&self, admin: &Admin, topic: &str) -> Result<bool, Error> {
        Ok(self.topic(topic).is_some() || admin.topics().await?.iter().any(|it| it.name == topic))
    }

    /// The group whose offsets say which dead records were replayed. Brokers know its name, and do
    /// not let them expire.
    pub(super) fn replay_group(&self) -> String {
        format!("{}-replay", topics::dead(&self.name))
    }

    /// Fails unless the app is stopped, and `topics` has all that holds its state. A command that
    /// passed over such a topic would leave state that does not fit the offsets.
    pub(super) async fn require_stopped_and_whole(
        &self,
        admin: &Admin,
        what: &str,
    ) -> Result<(), Failure> {
        self.require_stopped(what)?;
        let plan = self.plan(what).unwrap_or_default();
        let (named, dead) = (step_topics(&self.name, &plan), topics::dead(&self.name));
        for name in named
            .iter()
            .chain([&dead])
            .filter(|it| self.topic(it).is_none())
        {
            match admin.topic(name).await {
                Err(error) if error.reason() == Reason::UnknownTopicOrPartition => {}
                Err(error) => return Err(explain(what, &error)),
                // An app also writes to a dead topic that a user has made.
                Ok(_) if *name == dead => {}
                Ok(_) => {
                    let why = format!("it does not own its topic {name}; nothing was done");
                    return Err(Failure::new(what, why).remedy(format!(
                        "highwater topic alter {name} -c owner={} --override-owner",
                        self.name
                    )));
                }
            }
        }
        Ok(())
    }

    fn require_stopped(&self, what: &str) -> Result<(), Failure> {
        if self.copies.is_empty() {
            return Ok(());
        }
        let remedy = "stop all its instances; one that was killed, or whose leaving a recovery \
                      has lost, counts until its session ends";
        Err(Failure::new(what, "it is running; nothing was done").remedy(remedy))
    }
}

/// Treats a missing group as an empty one.
pub(crate) fn or_no_group<T: Default>(answer: Result<T, Error>) -> Result<T, Error> {
    match answer {
        Err(error) if error.reason() == Reason::GroupIdNotFound => Ok(T::default()),
        answer => answer,
    }
}

/// The last value of each key, if they take no more than `max_bytes` of memory together, and the
/// offset behind the last record.
async fn read_rows(
    client: &Client,
    topic: &str,
    max_bytes: usize,
) -> Result<(HashMap<String, Value>, u64), Error> {
    let consumer = client
        .consumer()
        .skip_deleted()
        .topic(topic, StartOffset::Earliest);
    let (mut consumer, mut rows, mut bytes) = (consumer.build().await?, HashMap::new(), 0);
    let mut end = 0;
    while let Some(record) = consumer.next_until_end().await? {
        tokio::task::consume_budget().await;
        end = record.offset + 1;
        let Some(key) = record.key.as_deref() else {
            continue;
        };
        let key = String::from_utf8_lossy(key).into_owned();
        bytes -= rows.remove(&key).map_or(0, |(cost, _)| cost);
        let Some(value) = record.value.as_deref() else {
            continue;
        };
        let cost = key.len() + parsed_bytes(value);
        bytes += cost;
        if bytes > max_bytes {
            let message = format!("topic {topic} is too large to be read here: use highwater");
            return Err(Error::Api(ApiError::new(Reason::LimitExceeded, message)));
        }
        rows.insert(key, (cost, record.json::<Value>()));
    }
    let mut table = HashMap::new();
    for (key, (_, value)) in rows {
        table.insert(key, value?);
    }
    Ok((table, end))
}

/// The most memory that a row takes once its JSON is parsed.
fn parsed_bytes(json: &[u8]) -> usize {
    const ROW_BYTES: usize = 512;
    let cost = |byte: &u8| match byte {
        b'{' => 640,
        b'[' | b',' => 128,
        _ => 1,
    };
    ROW_BYTES + json.iter().map(cost).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_replay_group_has_the_name_whose_offsets_brokers_keep() {
        let app = StoredApp {
            name: "shop".to_owned(),
            topics: Vec::new(),
            copies: Vec::new(),
            records: HashMap::new(),
            records_end: 0,
        };
        assert_eq!(app.replay_group(), "shop-dead-replay");
    }
}
