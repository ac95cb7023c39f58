"""What a record costs Highwater and Apache Kafka under everyday loads.

See docs/reference/benchmarks.md.
"""

import json
import math
import os
import subprocess
import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from benchmarks.compare import (
    LARGE_BATCHES_SHARE_OF_WARM_UP,
    Broker,
    highwater_server,
    in_turn,
    kafka_server,
    paired,
)
from benchmarks.dev import scratch
from benchmarks.figures import Figure, Withheld, report
from harness.processes import INSTALLED, free_address
from harness.rdkafka import Client, result


@dataclass(frozen=True)
class Load:
    partitions: int
    producers: int
    # 0: all that the broker takes.
    records_per_second: int
    record_bytes: int
    linger_ms: int
    consumers: int

    def warm_up(self, longest: int) -> int:
        """The seconds of this load that Kafka gets first."""
        share = 1 if self.consumers else LARGE_BATCHES_SHARE_OF_WARM_UP
        return math.ceil(longest * share)

    def __str__(self) -> str:
        rate = f"{self.records_per_second:,}/s" if self.records_per_second else "at full speed"
        producers = f"{self.producers} producers" if self.producers > 1 else "1 producer"
        group = f", a group of {self.consumers}" if self.consumers else ""
        records = f"records of {self.record_bytes:,} bytes, {rate}, linger {self.linger_ms} ms"
        return f"{producers}, {self.partitions:,} partitions, {records}{group}"


LOADS = {
    "keyed": Load(100, 4, 5000, 1024, linger_ms=5, consumers=2),
    "services": Load(12, 100, 2000, 300, linger_ms=0, consumers=2),
    "bulk": Load(4, 1, 50_000, 1024, linger_ms=20, consumers=0),
    "flood": Load(16, 1, 0, 1024, linger_ms=20, consumers=0),
    # Last, because deleting its partitions would disturb the next load.
    "wide": Load(2000, 1, 200, 300, linger_ms=0, consumers=1),
}
SECTOR_BYTES = 512
# The clients of a run connect within this time, which is not measured.
LEAD_IN_S = 2
UNITS = ("records/s", "broker's cores", "p99 ms", "bytes to disk for a byte", "memory MB")


def written_bytes(folder: Path) -> int:
    """All that has reached the disk under `folder`."""
    os.sync()
    device = folder.stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text()
    return int(counters.split()[6]) * SECTOR_BYTES


def measure(folder: Path, broker: Broker, topic: str, load: Load, seconds: int) -> str:
    written = written_bytes(folder)
    shape = [load.producers, load.records_per_second, load.record_bytes, load.linger_ms]
    times = [LEAD_IN_S, seconds]
    command = [INSTALLED / "fleet", broker.address, topic, *shape, load.consumers, *times]
    with subprocess.Popen(list(map(str, command)), stdout=subprocess.PIPE, text=True) as fleet:
        assert fleet.stdout
        assert fleet.stdout.readline() == "begin\n"
        cpu, withheld = broker.process.cpu_seconds(), Withheld()
        assert fleet.stdout.readline() == "end\n"
        cpu, withheld_cores = broker.process.cpu_seconds() - cpu, withheld.cores()
        seen = json.loads(fleet.stdout.readline())
    assert seen["records"] and not seen["failed"], f"{broker.address} did not take the load: {seen}"
    values = (
        seen["records"] / seconds,
        cpu / seconds,
        seen["p99_ms"],
        (written_bytes(folder) - written) / (seen["sent"] * load.record_bytes),
        broker.process.memory_kib() * 1024 / 1e6,
    )
    return json.dumps({**dict(zip(UNITS, values, strict=True)), "withheld": withheld_cores})


def compare(
    warm_up: int, seconds: int, pairs: int, names: Iterable[str]
) -> Iterator[tuple[str, list[Figure]]]:
    """Each load with its figures in `UNITS`. On each broker it has one topic, whose log grows."""
    with (
        scratch() as folder,
        highwater_server(folder, free_address()) as ours,
        kafka_server(folder) as kafka,
    ):
        clients = [Client(ours.address), Client(kafka.address)]
        for name in names:
            load = LOADS[name]
            topics = [client.create_topic(load.partitions) for client in clients]
            of_ours = partial(measure, folder, ours, topics[0], load)
            of_kafka = partial(measure, folder, kafka, topics[1], load)
            of_kafka(load.warm_up(warm_up))
            runs = in_turn(pairs, partial(of_ours, seconds), partial(of_kafka, seconds), warm_up=0)
            for client, topic in zip(clients, topics, strict=True):
                result(client.admin.delete_topics([topic]))
            yield name, [paired(f"{name}, {unit}", runs, unit) for unit in UNITS]


if __name__ == "__main__":
    for _, figures in compare(int(sys.argv[1]), int(sys.argv[2]), 1, sys.argv[3:] or LOADS):
        report(figures)
