"""Measures the tails of latency, each run beside the disk's own.

See docs/reference/benchmarks.md.
"""

import json
import os
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from benchmarks.compare import JAVA_CLIENT, kafka_server
from benchmarks.dev import RECYCLING, scratch
from benchmarks.figures import Figure, Withheld, report
from harness.brokers import Highwater, binary
from harness.java import tool
from harness.processes import run

Figures = dict[str, float]
COLD_RECORDS_PER_SECOND = 20_000
SHORT_PROBE = "--probe-time 200ms --probe-size 4MiB"
ABOVE_LIMITS = "one in flight above a sync and a round trip, us"


@contextmanager
def cluster(folder: Path, size: int = 1) -> Iterator[Highwater]:
    with Highwater(folder, size, {"storage.journal_file_bytes": 32 << 20}) as brokers:
        yield brokers


def highwater(arguments: str) -> Any:
    words = f"{arguments} --format json".split()
    return json.loads(run(binary("highwater"), *words, timeout_s=3600))


def bench(brokers: Highwater, arguments: str, seconds: int) -> Any:
    return highwater(f"-b {brokers.grpc} bench {arguments} --duration {seconds} --keep-topic")


def tail(name: str, latency_us: Figures) -> Figures:
    return {f"{name} {at}, ms": latency_us[at] / 1000 for at in ("p50", "p99", "p999", "max")}


def stalls(spikes: list[Any]) -> Figures:
    """Counts the stalls of over 50 ms, and prints those that neither syncs nor pauses explain."""
    long = [spike for spike in spikes if spike["latency_us"] > 50_000]
    outside_syncs = [spike for spike in long if spike["outside_syncs_us"] > 10_000]
    unexplained = [spike for spike in long if spike["outside_syncs_and_pauses_us"] > 10_000]
    for spike in unexplained:
        print(json.dumps(spike))
    return {
        "stalls": len(long),
        "stalls with 10 ms outside syncs": len(outside_syncs),
        "stalls with 10 ms outside syncs and pauses": len(unexplained),
    }


def probe_disk(folder: Path, seconds: int) -> Any:
    probe = f"{SHORT_PROBE} --probe-tail-time {min(max(seconds // 2, 1), 20)}"
    return highwater(f"bench disk --data-dir {folder} {probe}")


def end_to_end(disk: Any, brokers: Highwater, options: str, seconds: int) -> Figures:
    load = f"latency {options} --timeline --alone-duration 1 --warmup 1"
    measured = bench(brokers, load, seconds)
    limits, steady = disk["limits"], measured["end_to_end"]
    least = limits["sync_4k_us_p50"] + limits["loopback_rtt_us_p50"]
    return {
        "records/s": steady["records_per_second"],
        **tail("end to end", steady["latency_us"]),
        **stalls(steady["spikes"]),
        **tail("disk", disk["steady_sync_us"]),
        "disk, 64 KiB synced, MB/s": limits["overwrite_sync_64k_mb_s"],
        ABOVE_LIMITS: measured["latency_us"]["p50"] - least,
    }


def steady(folder: Path, seconds: int) -> Figures:
    with cluster(folder) as broker:
        return end_to_end(probe_disk(folder, seconds), broker, "", seconds)


def half(folder: Path, seconds: int) -> Figures:
    """At half of the most that the broker takes."""
    with cluster(folder) as broker:
        # First, because a machine may take the recycled files' page cache from an idle broker.
        disk = probe_disk(folder, seconds)
        most = bench(broker, f"produce --topic t {RECYCLING}", 2)["records_per_second"]
        return end_to_end(disk, broker, f"--topic t --rate {int(most / 2)}", seconds)


def replicated(folder: Path, seconds: int) -> Figures:
    with cluster(folder, 3) as brokers:
        return end_to_end(probe_disk(folder, seconds), brokers, "--replicas 3", seconds)


def new(folder: Path, seconds: int) -> Figures:
    """1,500 replicated partitions grow their first files."""
    with cluster(folder, 3) as brokers:
        load = bench(brokers, "produce -p 1500 -r 3 --rate 10000 --warmup 0", seconds)
    return tail("acknowledgement", load["latency_us"])


def wide(folder: Path, seconds: int) -> Figures:
    """1,000 records a second while a topic of 10,000 partitions is made, used and deleted."""
    steps = {
        "created": "topic create wide -p 10000",
        "first written": f"bench produce --topic wide --rate 10000 --duration {seconds}",
        "described": "topic describe wide",
        "deleted": "topic delete wide --yes",
    }
    figures: Figures = {}
    with cluster(folder) as broker, ThreadPoolExecutor() as beside:
        for name, command in steps.items():
            load = "produce --topic light --rate 1000 --warmup 0"
            light = beside.submit(bench, broker, load, seconds + 2)
            time.sleep(0.5)
            broker.cli(command)
            if name == "deleted":
                # The files go after two checkpoints.
                bench(broker, f"produce {RECYCLING}", seconds)
            figures |= tail(f"while {name}", light.result()["latency_us"])
    return figures


def subscribed(folder: Path, seconds: int) -> Figures:
    """1,000 records a second to a consumer of 5,000 partitions."""
    with cluster(folder) as broker:
        bench(broker, "produce --topic wide -p 5000 --rate 10000", 1)
        load = bench(broker, "latency --topic wide --rate 1000 --alone-duration 100ms", seconds)
    return tail("end to end", load["end_to_end"]["latency_us"])


def fair(folder: Path, seconds: int) -> Figures:
    """1,000 records a second beside a producer with 32 MiB, or 16,000 tiny batches, in flight."""
    floods = {
        "large": "-p 32 --in-flight 512",
        "tiny": "-p 1500 --record-size 10 --batch-size 100 --in-flight 16000",
    }
    with cluster(folder) as broker, ThreadPoolExecutor() as beside:
        figures = tail("alone", bench(broker, "produce --rate 1000", seconds)["latency_us"])
        for name, options in floods.items():
            flood = beside.submit(bench, broker, f"produce {options}", seconds)
            light = bench(broker, "produce --rate 1000", seconds)["latency_us"]
            figures |= tail(f"beside {name}", light)
            figures[f"{name} flood, records/s"] = flood.result()["records_per_second"]
    return figures


def read_slowly(broker: Highwater, topic: str, seconds: int) -> None:
    settings = {
        "group.id": "cold",
        "queued.max.messages.kbytes": 2048,
        "fetch.queue.backoff.ms": 10,
    }
    consumer = Consumer({"bootstrap.servers": broker.bootstrap, **settings})
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    began, read = time.monotonic(), 0
    while read < seconds * COLD_RECORDS_PER_SECOND:
        records = consumer.consume(200, 30)
        assert records, "the topic is too short"
        read += len(records)
        time.sleep(max(0, began + read / COLD_RECORDS_PER_SECOND - time.monotonic()))
    consumer.close()


def cold(folder: Path, seconds: int) -> Figures:
    """10,000 records a second, beside a consumer of records that are not in the page cache."""
    load = "produce --topic hot --rate 10000 --warmup 0"
    with cluster(folder) as broker, ThreadPoolExecutor() as beside:
        bench(broker, "produce --topic old", 1 + seconds // 5)
        os.sync()
        for segment in folder.rglob("*.segment"):
            with segment.open() as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        alone = bench(broker, load, seconds)["latency_us"]["p99"] / 1000
        reading = beside.submit(read_slowly, broker, "old", seconds)
        disturbed = bench(broker, load, seconds)["latency_us"]["p99"] / 1000
        reading.result()
    return {"p99 alone, ms": alone, "p99 beside, ms": disturbed, "ratio": disturbed / alone}


def java(folder: Path, seconds: int) -> Figures:
    """Kafka's Java client with its defaults. Kafka does not sync."""
    with kafka_server(folder) as kafka, cluster(folder) as ours:
        address = kafka.address
        ours.cli("topic create steady -p 1")
        tool("TopicCommand", address, "--create --partitions 1 --topic steady")
        # The first turn warms up both JVMs.
        output = run(
            *JAVA_CLIENT, "Steady", seconds, address, ours.bootstrap, address, timeout_s=3600
        )
    _, of_ours, of_kafka = map(json.loads, output.splitlines())
    return {**tail("Highwater", of_ours), **tail("Kafka", of_kafka)}


CASES = {
    case.__name__: case
    for case in (steady, half, replicated, new, wide, subscribed, fair, cold, java)
}


def measure(name: str, runs: int, seconds: int) -> dict[str, Figure]:
    figures, withheld = defaultdict(list), []
    # Deleting files keeps the disk busy, so it waits until all runs are over.
    with scratch() as folder:
        for number in range(runs):
            (folder / str(number)).mkdir()
            during = Withheld()
            for figure, value in CASES[name](folder / str(number), seconds).items():
                figures[figure].append(value)
            withheld.append(during.cores())
            os.sync()
    return {
        figure: Figure(f"{name}: {figure}", values, withheld=withheld)
        for figure, values in figures.items()
    }


if __name__ == "__main__":
    for case in sys.argv[3:] or CASES:
        report(measure(case, int(sys.argv[1]), int(sys.argv[2])).values())
