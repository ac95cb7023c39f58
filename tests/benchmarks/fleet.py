"""What a record costs Highwater and Apache Kafka under everyday loads.

See docs/reference/benchmarks.md.
"""

import json
import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from benchmarks.compare import Broker, kafka_server
from benchmarks.dev import scratch
from benchmarks.tails import stolen_seconds
from harness.brokers import binary
from harness.processes import INSTALLED, Process, free_address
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


LOADS = {
    "keyed": Load(100, 4, 5000, 1024, linger_ms=5, consumers=2),
    "services": Load(12, 100, 2000, 300, linger_ms=0, consumers=2),
    "wide": Load(2000, 1, 200, 300, linger_ms=0, consumers=1),
    "bulk": Load(4, 1, 50_000, 1024, linger_ms=20, consumers=0),
    "flood": Load(16, 1, 0, 1024, linger_ms=20, consumers=0),
}
SECTOR_BYTES = 512


def written_bytes(folder: Path) -> int:
    """All that has reached the disk under `folder`."""
    os.sync()
    device = folder.stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text()
    return int(counters.split()[6]) * SECTOR_BYTES


def measure(
    folder: Path, broker: Broker, load: Load, warm_up: int, seconds: int
) -> dict[str, float]:
    client = Client(broker.address)
    topic = client.create_topic(load.partitions)
    written = written_bytes(folder)
    shape = [load.producers, load.records_per_second, load.record_bytes, load.linger_ms]
    command = [INSTALLED / "fleet", broker.address, topic, *shape, load.consumers, warm_up, seconds]
    with subprocess.Popen(list(map(str, command)), stdout=subprocess.PIPE, text=True) as fleet:
        assert fleet.stdout
        assert fleet.stdout.readline() == "begin\n"
        cpu, stolen = broker.process.cpu_seconds(), stolen_seconds()
        assert fleet.stdout.readline() == "end\n"
        cpu, stolen = broker.process.cpu_seconds() - cpu, stolen_seconds() - stolen
        seen = json.loads(fleet.stdout.readline())
    rate = seen["records"] / seconds
    sent_bytes = rate * load.record_bytes * (warm_up + seconds)
    figures = {
        "records/s": round(rate),
        "failed": seen["failed"],
        "p99 ms": seen["p99_ms"],
        "broker's cores": round(cpu / seconds, 2),
        "withheld cores": round(stolen / seconds, 2),
        "disk bytes a byte": round((written_bytes(folder) - written) / sent_bytes, 2),
        "memory MB": broker.process.memory_kib() // 1024,
    }
    result(client.admin.delete_topics([topic]))
    return figures


def main(folder: Path, warm_up: int, seconds: int, names: list[str]) -> None:
    address = free_address()
    listeners = f"--listen {free_address()} --kafka-listen {address}"
    dev = f"dev --data-dir {folder}/data {listeners}"
    with (
        Process(folder / "highwater.log", binary("highwater"), *dev.split()) as process,
        kafka_server(folder) as kafka,
    ):
        process.wait_for_output("ready 127.0.0.1:")
        for name in names or LOADS:
            for side, broker in {"Highwater": Broker(address, process), "Kafka": kafka}.items():
                figures = measure(folder, broker, LOADS[name], warm_up, seconds)
                print(json.dumps({"load": name, "broker": side, **figures}), flush=True)


if __name__ == "__main__":
    with scratch() as folder:
        main(folder, int(sys.argv[1]), int(sys.argv[2]), sys.argv[3:])
