//! Joins each event with the value that a table has at that moment.

use std::sync::Arc;

use super::RESULTS;
use crate::error::Result;
use crate::state::{Cache, Persist};
use crate::task::{Pass, Side, Step, interleave};
use crate::topology::{Edge, Node};
use crate::{Key, Stored, Value};

pub(crate) type Combine<V, R, W> = Arc<dyn Fn(V, Option<&R>) -> Option<W> + Send + Sync>;

pub(crate) fn node<K: Key, V: Value, R: Value + Stored, W: Value>(
    stream: Edge,
    table: Edge,
    combine: Combine<V, R, W>,
) -> Node {
    let node = Node::step("with_table", vec![stream, table], move |setup| {
        Ok(Lookup::<K, V, R, W> {
            rows: Cache::new(setup, 0),
            combine: Arc::clone(&combine),
        })
    });
    Node {
        needs_every_change: true,
        ..node.keyed()
    }
}

struct Lookup<K, V, R, W> {
    rows: Cache<K, (), R>,
    combine: Combine<V, R, W>,
}

impl<K: Key, V: Value, R: Value + Stored, W: Value> Step for Lookup<K, V, R, W> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        let mut out = Vec::new();
        for side in interleave::<K, V, Option<R>>(pass.take(0), pass.take(1)) {
            match side {
                Side::Right(change) => {
                    self.rows.replace(
                        pass.store,
                        &change.key,
                        change.value.map(|row| ((), row)),
                    )?;
                }
                Side::Left(event) => {
                    let (event, value) = event.split();
                    let row = self.rows.get(pass.store, &event.key)?.map(|(_, row)| row);
                    let result = pass.attempt(&event, || Ok((self.combine)(value, row)))?;
                    out.extend(result.flatten().map(|result| event.with(result)));
                }
            }
        }
        pass.put(RESULTS, out);
        Ok(())
    }

    fn caches(&mut self) -> Vec<&mut dyn Persist> {
        vec![&mut self.rows]
    }
}
