//! Writes events to a topic.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use highwater_client::partition_of_key;

use super::stateless;
use crate::error::Result;
use crate::task::{Event, Pass};
use crate::topic::{key_bytes, pattern};
use crate::topology::{Edge, Node};
use crate::{BoxError, Codec, Key, Topic, Value};

/// Wrong data must not create topics without end.
const MAX_CHOSEN_TOPICS: usize = 1000;

/// `value_of` gives the record's value, or `None` for a delete.
pub(crate) fn node<K: Key, V: Value, E: Value>(
    input: Edge,
    topic: &Topic<K, V>,
    value_of: impl Fn(&E) -> Option<&V> + Send + Sync + 'static,
) -> Node {
    let codec = topic.codec.clone();
    let node = stateless::node("to", vec![input], move |pass| {
        let events = pass.take::<K, E>(0);
        write(pass, pass.target(), &events, &*codec, &value_of)?;
        pass.recycle(0, events);
        Ok(())
    });
    Node {
        target: Some(topic.settings.clone()),
        ..node
    }
}

/// Writes each event to the topic that `choose` names, which must match the pattern `topics`.
pub(crate) fn chosen<K: Key, V: Value>(
    input: Edge,
    topics: &Topic<K, V>,
    choose: impl Fn(&K, &V) -> String + Send + Sync + 'static,
) -> Node {
    let (codec, used) = (topics.codec.clone(), Mutex::new(BTreeSet::new()));
    let node = stateless::node("to", vec![input], move |pass| {
        let allowed = pass.target();
        for event in pass.take::<K, V>(0) {
            let chosen = || admit(choose(&event.key, &event.value), allowed, &used);
            if let Some(topic) = pass.attempt(&event, chosen)? {
                write(pass, &topic, &[event], &*codec, |value| Some(value))?;
            }
        }
        Ok(())
    });
    Node {
        target: Some(topics.settings.clone()),
        ..node
    }
}

fn admit(
    topic: String,
    allowed: &str,
    used: &Mutex<BTreeSet<Arc<str>>>,
) -> Result<Arc<str>, String> {
    let mut used = used.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(known) = used.get(&*topic) {
        return Ok(Arc::clone(known));
    }
    let problem = if !highwater_proto::is_topic_name(&topic) {
        "which is no name of a topic".to_owned()
    } else if !pattern::matches(allowed, &topic) {
        format!("which does not match {allowed}")
    } else if used.len() == MAX_CHOSEN_TOPICS {
        format!("and an operator writes at most {MAX_CHOSEN_TOPICS} topics")
    } else {
        let topic = Arc::from(topic);
        used.insert(Arc::clone(&topic));
        return Ok(topic);
    };
    Err(format!("the function chose {topic:?}, {problem}"))
}

fn write<K: Key, V, E>(
    pass: &mut Pass<'_>,
    topic: &str,
    events: &[Event<K, E>],
    codec: &dyn Codec<V>,
    value_of: impl Fn(&E) -> Option<&V>,
) -> Result<()>
where
    V: 'static,
{
    let (now, own_partition) = (pass.now.wall, pass.partition());
    let (mut key, mut bytes) = (Vec::new(), Vec::new());
    pass.write_each(
        topic,
        events,
        |writer, partitions, event, headers| -> Result<(), BoxError> {
            let key = key_bytes(&event.key, &mut key);
            let hashed = key.filter(|_| partitions > 1);
            let partition = hashed.map_or(own_partition % partitions, |key| {
                partition_of_key(key, partitions)
            });
            bytes.clear();
            let encoded = value_of(&event.value).map(|value| codec.encode(value, &mut bytes));
            let value = encoded.transpose()?.map(|()| &bytes[..]);
            let time = writer.timestamp(event.time, now);
            writer.write(partition, time, key, value, headers)
        },
    )
}
