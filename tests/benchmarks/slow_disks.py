"""Highwater and Apache Kafka on a disk whose syncs take longer, as those of cloud volumes do.

See docs/reference/benchmarks.md.
"""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from benchmarks import fleet
from benchmarks.clusters import Cluster, highwater_cluster, kafka_cluster
from benchmarks.compare import JAVA_CLIENT, JVM_WARM_UP_S, RECORD_BYTES, in_turn, paired
from benchmarks.dev import scratch
from benchmarks.figures import spread, table, withheld_cell
from harness.brokers import binary
from harness.processes import INSTALLED
from harness.rdkafka import Client

BURST_RECORDS = 30_000
BURST_MEGABYTES = BURST_RECORDS * RECORD_BYTES / 1e6
FLEET_SECONDS = 3
# Highwater makes its first files in this time.
FLEET_WARM_UP_S = 15
# The partitions and the settings of Java's producer.
JAVA_LOADS = {
    "Java, defaults, 1 partition": (1, ""),
    "Java, defaults, 12 partitions": (12, ""),
    "Java, `batch.size=262144`, 1 partition": (1, "batch.size=262144"),
}
FLEET_LOADS = ("services", "keyed")
RATE, CPU = "MB/s", "broker s/GB"
COLUMNS = ["", "Highwater", "Kafka", "ratio", "Kafka with `flush.messages=1`", "ratio", "CPU steal"]

# A cluster, and the configs of the topics that are measured there.
type Side = tuple[Cluster, dict[str, str]]


def burst(java: subprocess.Popen[str], cluster: Cluster, topic: str, settings: str) -> str:
    assert java.stdin
    assert java.stdout
    cpu = cluster.cpu_seconds()
    print(cluster.address, topic, BURST_RECORDS, settings, file=java.stdin, flush=True)
    seconds = float(java.stdout.readline())
    cpu = cluster.cpu_seconds() - cpu
    # What one run left in the page cache must not slow the next one down.
    os.sync()
    return json.dumps({RATE: BURST_MEGABYTES / seconds, CPU: cpu / BURST_MEGABYTES * 1000})


def new_topics(sides: list[Side], partitions: int) -> Iterator[tuple[Cluster, str]]:
    for cluster, config in sides:
        yield cluster, Client(cluster.address).create_topic(partitions, config)


def rows(
    name: str, pairs: int, calls: list[Callable[[], str]], units: list[str], warm_up: int
) -> Iterator[list[str]]:
    ours, kafka, synced_kafka = in_turn(pairs, *calls, warm_up=warm_up)
    for unit in units:
        unsynced = paired(name, [ours, kafka], unit)
        synced = paired(name, [ours, synced_kafka], unit)
        cells = [unsynced.ours, unsynced.theirs, unsynced.ratios(), synced.theirs, synced.ratios()]
        steal = withheld_cell(unsynced.withheld + synced.withheld)
        yield [f"{name}, {unit}", *map(spread, cells), steal]


def java_rows(sides: list[Side], pairs: int) -> Iterator[list[str]]:
    command = [*JAVA_CLIENT, "-Xmx1g", "Bursts"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as java:
        warm_at = time.monotonic() + JVM_WARM_UP_S / 2
        for name, (partitions, settings) in JAVA_LOADS.items():
            topics = new_topics(sides, partitions)
            calls: list[Callable[[], str]] = [partial(burst, java, *it, settings) for it in topics]
            _, unsynced_kafka, _ = calls
            while time.monotonic() < warm_at:
                unsynced_kafka()
            yield from rows(name, pairs, calls, [RATE, CPU], warm_up=1)


def fleet_rows(folder: Path, sides: list[Side], pairs: int) -> Iterator[list[str]]:
    for name in FLEET_LOADS:
        load = fleet.LOADS[name]
        calls: list[Callable[[], str]] = []
        for cluster, topic in new_topics(sides, load.partitions):
            fleet.measure(folder, cluster, topic, load, FLEET_WARM_UP_S)
            calls.append(partial(fleet.measure, folder, cluster, topic, load, FLEET_SECONDS))
        yield from rows(f"`{name}`", pairs, calls, [fleet.CORES, fleet.P50, fleet.P99], warm_up=0)


def main(delay_us: int, pairs: int, clients: list[str]) -> None:
    delayed = ["env", f"LD_PRELOAD={INSTALLED}/slow_sync.so", f"SYNC_DELAY_US={delay_us}"]
    launcher = delayed if delay_us else []
    with scratch() as folder, ExitStack() as running:
        program = binary("highwater-broker")
        ours = running.enter_context(highwater_cluster(folder / "ours", program, 1, launcher))
        kafka = running.enter_context(kafka_cluster(folder / "kafka", 1, launcher))
        sides: list[Side] = [(ours, {}), (kafka, {}), (kafka, {"flush.messages": "1"})]
        measured: list[list[str]] = []
        if "java" in clients:
            measured += java_rows(sides, pairs)
        if "fleet" in clients:
            measured += fleet_rows(folder, sides, pairs)
    print(table(COLUMNS, measured))


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]), sys.argv[3:] or ["java", "fleet"])
