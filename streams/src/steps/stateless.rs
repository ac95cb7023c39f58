//! Steps that keep nothing between chunks.

use std::sync::Arc;

use super::RESULTS;
use crate::error::Result;
use crate::task::{Event, Pass, Step};
use crate::topology::{BuildStep, Edge, Node};
use crate::{Key, Metadata, Value};

type Run = dyn Fn(&mut Pass<'_>) -> Result<()> + Send + Sync;

impl Step for Arc<Run> {
    fn run(&mut self, pass: &mut Pass<'_>) -> Result<()> {
        self(pass)
    }
}

pub(crate) fn node(
    kind: &str,
    inputs: Vec<Edge>,
    run: impl Fn(&mut Pass<'_>) -> Result<()> + Send + Sync + 'static,
) -> Node {
    let run: Arc<Run> = Arc::new(run);
    Node::step(kind, inputs, move |_| Ok(Arc::clone(&run)))
}

/// Turns each event into at most one. `call` is the user's part, and `finish` builds the event.
pub(crate) fn each<K: Key, V: Value, T, J: Key, W: Value>(
    pass: &mut Pass<'_>,
    call: impl Fn(&Event<K, ()>, V) -> Result<Option<T>, String>,
    finish: impl Fn(Event<K, ()>, T) -> Event<J, W>,
) -> Result<()> {
    let events = pass.take::<K, V>(0).into_iter().filter_map(|event| {
        let (event, value) = event.split();
        let result = pass.attempt(&event, || call(&event, value));
        result
            .map(|result| Some(finish(event, result??)))
            .transpose()
    });
    // Collecting reuses the input's allocation where the sizes allow it.
    let events = events.collect::<Result<_>>()?;
    pass.put(RESULTS, events);
    Ok(())
}

pub(crate) fn flat_map<K: Key, V: Value, I: IntoIterator<Item: Value>>(
    pass: &mut Pass<'_>,
    expand: impl Fn(V) -> I,
) -> Result<()> {
    let mut out = Vec::new();
    let keys = pass.order_keys();
    for event in pass.take::<K, V>(0) {
        let ((event, value), before) = (event.split(), out.len());
        let expanded = pass.attempt(&event, || {
            for (index, item) in (0..).zip(expand(value)) {
                out.push(event.sibling(item, keys.nth(&event.order, index)));
            }
            Ok(())
        })?;
        if expanded.is_none() {
            out.truncate(before);
        }
    }
    pass.put(RESULTS, out);
    Ok(())
}

pub(crate) fn split<K: Key, V: Value>(
    pass: &mut Pass<'_>,
    count: usize,
    choose: impl Fn(&V) -> usize,
) -> Result<()> {
    let mut branches = vec![Vec::new(); count];
    for event in pass.take::<K, V>(0) {
        let branch = pass.attempt(&event, || match choose(&event.value) {
            branch if branch < count => Ok(branch),
            branch => Err(format!(
                "the function chose branch {branch}, and there are {count}"
            )),
        })?;
        if let Some(branch) = branch {
            branches[branch].push(event);
        }
    }
    for (output, events) in branches.into_iter().enumerate() {
        pass.put(output, events);
    }
    Ok(())
}

/// Keeps the order of each input, and takes the lower position of the two next.
pub(crate) fn merge<K: Key, V: Value>(pass: &mut Pass<'_>) -> Result<()> {
    let keys = pass.order_keys();
    let mut take = |input: u8| {
        let mut events = pass.take::<K, V>(usize::from(input));
        for event in &mut events {
            keys.of_input(&mut event.order, input);
        }
        events
    };
    let left = take(0);
    let right = take(1);
    let mut out = Vec::with_capacity(left.len() + right.len());
    let mut right = right.into_iter().peekable();
    for event in left {
        while let Some(earlier) = right.next_if(|it| it.order.cause() < event.order.cause()) {
            out.push(earlier);
        }
        out.push(event);
    }
    out.extend(right);
    pass.put(RESULTS, out);
    Ok(())
}

/// A step that unites any number of inputs, in the order of their records.
pub(crate) fn merge_all<K: Key, V: Value>() -> BuildStep {
    let run: Arc<Run> = Arc::new(|pass| {
        let inputs = 0..pass.step().node.inputs.len();
        let mut all = Vec::from_iter(inputs.flat_map(|input| pass.take::<K, V>(input)));
        all.sort_by_key(|event| event.origin);
        pass.put(RESULTS, all);
        Ok(())
    });
    Arc::new(move |_| Ok(Box::new(Arc::clone(&run))))
}

pub(crate) fn with_metadata<K: Key, V: Value, W: Value>(
    pass: &mut Pass<'_>,
    map: impl Fn(&K, V, &mut Metadata) -> W,
) -> Result<()> {
    let mut out = Vec::new();
    for event in pass.take::<K, V>(0) {
        let (mut event, value) = event.split();
        let mut metadata = Metadata::new(event.time, pass.carried(event.origin));
        if let Some(value) = pass.attempt(&event, || Ok(map(&event.key, value, &mut metadata)))? {
            event.origin = pass.carry(event.origin, metadata.into_carried());
            out.push(event.with(value));
        }
    }
    pass.put(RESULTS, out);
    Ok(())
}
