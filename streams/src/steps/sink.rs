//! Writes events to a topic.

use highwater_client::partition_of_key;

use super::stateless;
use crate::topic::key_bytes;
use crate::topology::{Edge, Node};
use crate::{BoxError, Key, Topic, Value};

/// `value_of` gives the record's value, or `None` for a delete.
pub(crate) fn node<K: Key, V: Value, E: Value>(
    input: Edge,
    topic: &Topic<K, V>,
    value_of: impl Fn(&E) -> Option<&V> + Send + Sync + 'static,
) -> Node {
    let codec = topic.codec.clone();
    let node = stateless::node("to", vec![input], move |pass| {
        let (now, own_partition) = (pass.now.wall, pass.partition());
        let (mut key, mut bytes) = (Vec::new(), Vec::new());
        let events = pass.take::<K, E>(0);
        pass.write_each(
            &events,
            |writer, partitions, event| -> Result<(), BoxError> {
                let key = key_bytes(&event.key, &mut key);
                let hashed = key.filter(|_| partitions > 1);
                let partition = hashed.map_or(own_partition % partitions, |key| {
                    partition_of_key(key, partitions)
                });
                bytes.clear();
                let encoded = value_of(&event.value).map(|value| codec.encode(value, &mut bytes));
                let value = encoded.transpose()?.map(|()| &bytes[..]);
                writer.write(partition, writer.timestamp(event.time, now), key, value)
            },
        )?;
        pass.recycle(0, events);
        Ok(())
    });
    Node {
        target: Some(topic.settings.clone()),
        ..node
    }
}
