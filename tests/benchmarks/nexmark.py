"""Measures highwater-streams in turn with Kafka Streams or Flink.

See docs/reference/benchmarks.md.
"""

import resource
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial
from pathlib import Path

from benchmarks.figures import Figure, Withheld, report
from harness.brokers import Highwater, binary
from harness.processes import INSTALLED, Process, run, wait_for

SETTINGS = {"storage.journal_file_bytes": 32 << 20}
TIMEOUT_S = 600
# The queries for which Kafka Streams writes as many records as we do.
SAME_RESULTS = {"q0", "q1", "q2", "dedup"}

# Runs the app of this name to the end of its input, and returns its CPU seconds.
type Engine = Callable[[str], float]


def example(broker: Highwater, folder: Path, argument: str, **settings: object) -> str:
    """Runs tests/benchmarks/src/bin/nexmark with its state in `folder`, and returns its output."""
    variables = [f"NEXMARK_{name.upper()}={value}" for name, value in settings.items()]
    variables += [
        f"HIGHWATER_BROKERS={broker.grpc}",
        f"XDG_CACHE_HOME={folder}",
        f"TMPDIR={folder}",
    ]
    return run("env", *variables, binary("nexmark"), argument, timeout_s=TIMEOUT_S)


def java(engine: str) -> list[str]:
    classes = f"{INSTALLED}/{engine}/classes:{INSTALLED}/{engine}/jars/*"
    return ["java", "-Xmx2g", "-cp", classes]


def cpu_seconds_of_children() -> float:
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


def highwater_streams(broker: Highwater, query: str, folder: Path, app: str) -> float:
    """Runs a query to the end of its input, and returns its CPU seconds."""
    earlier = cpu_seconds_of_children()
    example(broker, folder, "--to-end", query=query, app=app)
    return cpu_seconds_of_children() - earlier


def flink(broker: Highwater, query: str, folder: Path, app: str) -> float:
    """Runs a query to the end of its input, and returns its CPU seconds."""
    earlier = cpu_seconds_of_children()
    command = [*java("flink"), "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "Nexmark"]
    run(*command, broker.bootstrap, query, app, folder, timeout_s=TIMEOUT_S)
    return cpu_seconds_of_children() - earlier


def results(broker: Highwater, app: str) -> int:
    return broker.cli(f"consume {app}-results --exit --template %p,").count(",")


def has_caught_up(broker: Highwater, group: str) -> bool:
    if all(listed["group"] != group for listed in broker.cli_json("group list")):
        return False
    [described] = broker.cli_json(f"group describe {group}")
    lags = [partition["lag"] for partition in described["partitions"]]
    return set(lags) == {0}


@contextmanager
def kafka_streams(broker: Highwater, query: str, apps: list[str], folder: Path) -> Iterator[Engine]:
    """Starts a JVM for these apps, and warms it up with a whole run of the query."""
    warm_up = f"java-{query}-warm-up"
    command = [*java("streams"), "Nexmark", broker.bootstrap, query, folder, warm_up, *apps]
    with Process(folder / f"{query}.log", *command) as program:

        def run_app(app: str) -> float:
            earlier = program.cpu_seconds()
            signal = folder / f"{app}.run"
            signal.touch()
            while not has_caught_up(broker, app):
                program.assert_running()
                assert "to ERROR" not in program.output()
                time.sleep(0.5)
            seconds = program.cpu_seconds() - earlier
            signal.unlink()
            wait_for(f"the end of {app}", lambda: f"{app} has closed" in program.output())
            return seconds

        broker.cli(f"topic create {warm_up}-results")
        run_app(warm_up)
        broker.cli(f"topic delete {warm_up}-results")
        yield run_app


def compare_query(
    broker: Highwater, folder: Path, engine: str, pairs: int, events: int, query: str
) -> Figure:
    apps = [f"{query}-{pair}" for pair in range(pairs)]
    start: AbstractContextManager[Engine]
    if engine == "streams":
        start = kafka_streams(broker, query, [f"java-{app}" for app in apps], folder)
    else:
        start = nullcontext(partial(flink, broker, query, folder))
    ours: list[float] = []
    theirs: list[float] = []
    withheld = []
    with start as other:
        for app in apps:
            broker.cli(f"topic create java-{app}-results")
            for side, program, name in (
                (ours, partial(highwater_streams, broker, query, folder), app),
                (theirs, other, f"java-{app}"),
            ):
                during = Withheld()
                side.append(events / 1000 / program(name))
                withheld.append(during.cores())
            # Kafka Streams writes updates too, and leaves the last windows open.
            if engine == "flink" or query in SAME_RESULTS:
                counts = results(broker, app), results(broker, f"java-{app}")
                assert counts[0] == counts[1] > 0, f"{query} has {counts} results"
            broker.cli(f"topic delete {app}-results java-{app}-results")
    name = f"{query} of {events:,} events, thousand per CPU second"
    return Figure(name, ours, theirs, withheld=withheld)


def compare(
    folder: Path, engine: str, pairs: int, events: int, queries: list[str]
) -> Iterator[Figure]:
    with Highwater(folder, settings=SETTINGS) as broker:
        example(broker, folder, "--feed", events=events)
        for query in queries:
            yield compare_query(broker, folder, engine, pairs, events, query)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(dir=INSTALLED) as scratch:
        report(
            compare(Path(scratch), sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), sys.argv[4:])
        )
