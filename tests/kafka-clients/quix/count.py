"""Counts the records of each key exactly once.

Arguments: bootstrap servers, the input, the output, and a directory for state.
"""

import sys

from quixstreams import Application, State


def count(_: object, state: State) -> int:
    total: int = state.get("total", 0) + 1
    state.set("total", total)
    return total


bootstrap, source, sink, folder = sys.argv[1:]
app = Application(
    bootstrap,
    consumer_group=source,
    auto_offset_reset="earliest",
    processing_guarantee="exactly-once",
    commit_interval=0.5,
    state_dir=folder,
    consumer_extra_config={"session.timeout.ms": 6_000, "heartbeat.interval.ms": 500},
)
events = app.dataframe(app.topic(source, value_deserializer="str"))
events.apply(count, stateful=True).to_topic(app.topic(sink))
app.run()
