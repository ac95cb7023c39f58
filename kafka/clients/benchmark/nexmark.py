"""Measures highwater-streams and Kafka Streams in turn on one broker: see docs/benchmarks.md."""

import resource
import sys
import tempfile
import time
from pathlib import Path

from benchmark.compare import report
from harness.brokers import Highwater, binary
from harness.processes import INSTALLED, Process, run

JAVA = ["java", "-Xmx2g", "-cp", f"{INSTALLED}/streams/classes:{INSTALLED}/streams/jars/*"]


def example(broker: Highwater, argument: str, **variables: object) -> float:
    """Runs streams/examples/nexmark, and returns its CPU seconds."""
    settings = [f"{name}={value}" for name, value in variables.items()]
    earlier = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    run("env", f"HIGHWATER_BROKERS={broker.grpc}", *settings, binary("examples/nexmark"), argument)
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - earlier


def has_caught_up(broker: Highwater, group: str) -> bool:
    if all(listed["group"] != group for listed in broker.cli_json("group list")):
        return False
    [described] = broker.cli_json(f"group describe {group}")
    lags = [partition["lag"] for partition in described["partitions"]]
    return set(lags) == {0}


def kafka_streams(broker: Highwater, query: str, app: str, folder: Path) -> float:
    """Runs a query until it has committed all its input, and returns its CPU seconds."""
    broker.cli(f"topic create {app}-results")
    arguments = [broker.bootstrap, query, app, folder]
    with Process(folder / f"{app}.log", *JAVA, "Nexmark", *arguments) as program:
        while not has_caught_up(broker, app):
            program.assert_running()
            assert "to ERROR" not in program.output()
            time.sleep(0.5)
        return program.cpu_seconds()


def compare(folder: Path, pairs: int, events: int, queries: list[str]) -> None:
    with Highwater(folder, settings={"storage.journal_file_bytes": 32 << 20}) as broker:
        example(broker, "--feed", NEXMARK_EVENTS=events)
        for query in queries:
            ours, theirs = [], []
            for pair in range(pairs):
                app = f"{query}-{pair}"
                variables = {"NEXMARK_QUERY": query, "NEXMARK_APP": app, "XDG_CACHE_HOME": folder}
                ours.append(events / 1000 / example(broker, "--to-end", **variables))
                theirs.append(events / 1000 / kafka_streams(broker, query, f"java-{app}", folder))
                broker.cli(f"topic delete {app}-results java-{app}-results")
            report(f"{query}, thousand events per CPU second", ours, theirs)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(dir=INSTALLED) as scratch:
        compare(Path(scratch), int(sys.argv[1]), int(sys.argv[2]), sys.argv[3:])
