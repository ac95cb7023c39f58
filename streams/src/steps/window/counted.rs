//! Windows of a number of events.

use crate::steps::process;
use crate::topology::{Edge, Node, Ordering};
use crate::{Aggregate, Context, Key, Process, Stored, Value};

pub(crate) fn by_count<K: Key, V: Value + Stored, A: Aggregate<V>>(
    input: Edge,
    size: u64,
    aggregate: A,
) -> Node {
    let node = process::node::<K, V, _>(input, Counted { size, aggregate });
    Node::new("window_by_count", node.work, node.inputs).ordered(Ordering::AtFrontier)
}

struct Counted<A> {
    size: u64,
    aggregate: A,
}

impl<K, V, A: Aggregate<V>> Process<K, V> for Counted<A> {
    type State = (u64, A::State);
    type Out = A::Output;

    fn on_event(
        &self,
        _: &K,
        value: V,
        window: &mut Option<Self::State>,
        context: &mut Context<'_, A::Output>,
    ) {
        let (count, state) = window.get_or_insert_with(|| (0, self.aggregate.start()));
        self.aggregate.add(state, &value, context.time());
        *count = count.saturating_add(1);
        if let Some((_, state)) = window.take_if(|(count, _)| *count >= self.size) {
            context.emit(self.aggregate.finish(&state));
        }
    }
}
