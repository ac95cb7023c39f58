"""What a record costs Highwater, its previous release and Apache Kafka under everyday loads.

See docs/reference/benchmarks.md.
"""

import json
import math
import os
import subprocess
import sys
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.clusters import Cluster, highwater_cluster, kafka_cluster
from benchmarks.compare import LARGE_BATCHES_SHARE_OF_WARM_UP, in_turn, paired
from benchmarks.dev import scratch
from benchmarks.figures import Figure, Withheld, report
from harness.brokers import binary
from harness.processes import INSTALLED
from harness.rdkafka import Client


@dataclass(frozen=True)
class Load:
    partitions: int
    producers: int
    # 0: all that the broker takes.
    records_per_second: int
    record_bytes: int
    linger_ms: int
    consumers: int
    # Each has a replica of every partition.
    brokers: int = 1

    def warm_up(self, longest: int) -> int:
        """The seconds of this load that each side gets first."""
        share = 1 if self.consumers else LARGE_BATCHES_SHARE_OF_WARM_UP
        return math.ceil(longest * share)

    def __str__(self) -> str:
        rate = f"{self.records_per_second:,}/s" if self.records_per_second else "at full speed"
        producers = f"{self.producers} producers" if self.producers > 1 else "1 producer"
        replicas = f" on {self.brokers} brokers" if self.brokers > 1 else ""
        group = f", a group of {self.consumers}" if self.consumers else ""
        records = f"records of {self.record_bytes:,} bytes, {rate}, linger {self.linger_ms} ms"
        return f"{producers}, {self.partitions:,} partitions{replicas}, {records}{group}"


LOADS = {
    "keyed": Load(100, 4, 5000, 1024, linger_ms=5, consumers=2),
    "services": Load(12, 100, 2000, 300, linger_ms=0, consumers=2),
    "keyed-rf3": Load(48, 2, 1500, 1024, linger_ms=5, consumers=2, brokers=3),
    "wide": Load(2000, 1, 200, 300, linger_ms=0, consumers=1),
    "bulk": Load(4, 1, 50_000, 1024, linger_ms=20, consumers=0),
    "flood": Load(16, 1, 0, 1024, linger_ms=20, consumers=0),
}
SECTOR_BYTES = 512
# The clients of a run connect within this time, which is not measured.
LEAD_IN_S = 2
RATE, CORES, P50, P99 = "records/s", "brokers' cores", "p50 ms", "p99 ms"
DISK, MEMORY = "bytes to disk for a byte", "memory MB"
SWITCHES, CALLS = "context switches for a record", "system calls for a record"
# Counting system calls slows them down, so it has runs of its own, and only under this load.
COUNTED = "services"


@dataclass
class Measured:
    """The runs of one load on each side, and those that counted system calls."""

    name: str
    runs: dict[str, list[Any]]
    counted: dict[str, list[Any]]

    def figure(self, unit: str, other: str) -> Figure:
        runs = self.counted if unit == CALLS else self.runs
        return paired(f"{self.name}, {unit}", [runs["ours"], runs[other]], unit)

    def figures(self, other: str) -> list[Figure]:
        """Those that say something under this load."""
        load = LOADS[self.name]
        # At full speed, latency would only tell how long the producer's queue is.
        units = [CORES, P50, P99] if load.records_per_second else [RATE, CORES]
        units += [DISK, MEMORY, *([SWITCHES] if load.consumers else [])]
        units += [CALLS] if self.counted else []
        return [self.figure(unit, other) for unit in units]


def written_bytes(folder: Path) -> int:
    """All that has reached the disk under `folder`."""
    os.sync()
    device = folder.stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text()
    return int(counters.split()[6]) * SECTOR_BYTES


def measure(
    folder: Path, cluster: Cluster, topic: str, load: Load, seconds: int, counts: bool = False
) -> str:
    written = written_bytes(folder)
    shape = [load.producers, load.records_per_second, load.record_bytes, load.linger_ms]
    times = [LEAD_IN_S, seconds]
    command = [INSTALLED / "fleet", cluster.address, topic, *shape, load.consumers, *times]
    with subprocess.Popen(list(map(str, command)), stdout=subprocess.PIPE, text=True) as fleet:
        assert fleet.stdout
        assert fleet.stdout.readline() == "begin\n"
        cpu, switches, withheld = cluster.cpu_seconds(), cluster.switches(), Withheld()
        calls_per_second = cluster.system_calls_per_second(seconds / 2) if counts else 0
        assert fleet.stdout.readline() == "end\n"
        cpu, switches = cluster.cpu_seconds() - cpu, cluster.switches() - switches
        withheld_cores = withheld.cores()
        seen = json.loads(fleet.stdout.readline())
    records = seen["records"]
    assert records and not seen["failed"], f"{cluster.address} did not take the load: {seen}"
    stored_bytes = seen["sent"] * load.record_bytes * load.brokers
    values = {
        RATE: records / seconds,
        CORES: cpu / seconds,
        P50: seen["p50_ms"],
        P99: seen["p99_ms"],
        DISK: (written_bytes(folder) - written) / stored_bytes,
        MEMORY: cluster.memory_bytes() / 1e6,
        SWITCHES: switches / records,
        CALLS: calls_per_second * seconds / records,
    }
    return json.dumps({**values, "withheld": withheld_cores})


def compare(
    name: str, warm_up: int, seconds: int, runs: int, previous: Path | None = None
) -> Measured:
    """Each side has new brokers and one topic, whose log grows."""
    load = LOADS[name]
    programs = {"ours": binary("highwater-broker"), **({"previous": previous} if previous else {})}
    with scratch() as folder, ExitStack() as running:
        starts = {
            side: highwater_cluster(folder / side, program, load.brokers)
            for side, program in programs.items()
        }
        starts["kafka"] = kafka_cluster(folder / "kafka", load.brokers)
        sides = {}
        for side, start in starts.items():
            cluster = running.enter_context(start)
            topic = Client(cluster.address).create_topic(load.partitions)
            sides[side] = partial(measure, folder, cluster, topic, load)
        # Highwater makes its first files meanwhile. Kafka's JVM needs the cores to itself.
        with ThreadPoolExecutor() as pool:
            for warming in [pool.submit(sides[side], load.warm_up(warm_up)) for side in programs]:
                warming.result()
        sides["kafka"](load.warm_up(warm_up))

        def take_turns(*arguments: int) -> dict[str, list[Any]]:
            calls = [partial(side, *arguments) for side in sides.values()]
            return dict(zip(sides, in_turn(runs, *calls, warm_up=0), strict=True))

        timed = take_turns(seconds)
        counts = name == COUNTED and Cluster.can_count_system_calls()
        return Measured(name, timed, take_turns(1, True) if counts else {})


def against_kafka(warm_up: int, seconds: int, names: Iterable[str]) -> Iterator[Figure]:
    """Also against the `highwater-broker` that the variable PREVIOUS names, after Kafka's rows."""
    previous = Path(os.environ["PREVIOUS"]) if "PREVIOUS" in os.environ else None
    for name in names:
        measured = compare(name, warm_up, seconds, 1, previous)
        yield from measured.figures("kafka")
        if previous:
            yield from measured.figures("previous")


if __name__ == "__main__":
    report(against_kafka(int(sys.argv[1]), int(sys.argv[2]), sys.argv[3:] or LOADS))
