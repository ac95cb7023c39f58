//! Small tables that each instance holds whole.

use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use super::SharedGraph;
use crate::error::catch_panic;
use crate::state::HashMap;
use crate::topology::{ApplyRecord, ClearRows, WholeTopic};
use crate::{Key, Topic, Value};

/// Reference data that each instance of an app holds whole in memory.
///
/// An instance reads the topic from its start to its end before it processes any event, and then
/// follows it. Changes apply when they arrive, whatever their time. Since every instance reads
/// every record, unreadable ones are logged instead of being sent to the dead topic.
#[derive(Clone)]
pub struct Everywhere<K, V> {
    pub(super) graph: SharedGraph,
    pub(crate) rows: Rows<K, V>,
}

#[derive(Clone)]
pub(crate) struct Rows<K, V>(Arc<RwLock<HashMap<K, V>>>);

impl<K, V> Rows<K, V> {
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, HashMap<K, V>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<K: Key, V: Value> Everywhere<K, V> {
    pub(super) fn new(graph: &SharedGraph, topic: &Topic<K, V>) -> Self {
        let rows = Rows(Arc::default());
        let (settings, topic, shared) = (
            topic.settings.clone(),
            topic.for_keeping(),
            Arc::clone(&rows.0),
        );
        let apply: ApplyRecord = Arc::new(move |record| {
            let (key, value) = catch_panic(|| topic.decode(record))??;
            let mut rows = shared.write().unwrap_or_else(PoisonError::into_inner);
            match value {
                Some(value) => rows.insert(key, value),
                None => rows.remove(&key),
            };
            Ok(())
        });
        let all = Arc::clone(&rows.0);
        let clear: ClearRows =
            Arc::new(move || all.write().unwrap_or_else(PoisonError::into_inner).clear());
        graph.lock().everywhere.push(WholeTopic {
            topic: settings,
            apply,
            clear,
        });
        Self {
            graph: graph.clone(),
            rows,
        }
    }
}
