"""Measures transactions in Highwater and Apache Kafka in turn: see docs/reference/benchmarks.md."""

import json
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from benchmarks.compare import JAVA_CLIENT, in_turn, kafka_server, paired
from benchmarks.dev import scratch
from benchmarks.figures import Figure, Withheld, report
from benchmarks.tails import cluster
from harness.brokers import Highwater
from harness.java import tool
from harness.processes import run

WARM_UP_ROUNDS = 10


def with_java(folder: Path, ours: Highwater, pairs: int, warm_up: int) -> Iterator[Figure]:
    with kafka_server(folder) as kafka:
        address = kafka.address
        ours.cli("topic create synced -p 4")
        for topic in ("synced --config flush.messages=1", "unsynced"):
            tool("TopicCommand", address, f"--create --partitions 4 --topic {topic}")
        rounds, during = warm_up + pairs, Withheld()
        targets = [ours.bootstrap, "synced", address, "synced", address, "unsynced"]
        output = run(*JAVA_CLIENT, "TransactionRate", rounds, *targets, timeout_s=3600)
        withheld = [during.cores()]
    rates = [float(word) for word in output.split()][3 * warm_up :]
    for column, kafkas in ((1, "with `flush.messages=1`"), (2, "unsynced")):
        name = f"Java's client, transactions/s; Kafka {kafkas}"
        yield Figure(name, rates[0::3], rates[column::3], withheld=withheld)


def with_our_client(folder: Path, ours: Highwater, pairs: int) -> Iterator[Figure]:
    def bench(arguments: str) -> Any:
        return ours.cli_json(f"bench {arguments} --duration 1s --warmup 200ms")

    def probe() -> Any:
        times = "--probe-time 100ms --probe-size 4MiB --probe-tail-time 1"
        return ours.cli_json(f"bench disk --data-dir {folder} {times}")

    latencies, during = defaultdict(list), Withheld()
    for _ in range(pairs):
        disk = probe()
        latencies["a sync, back to back"].append(disk["limits"]["sync_4k_us_p50"])
        latencies["a sync each millisecond"].append(disk["steady_sync_us"]["p50"])
        for call, option in (("commit", ""), ("commit_and_produce", "--with-offsets")):
            load = f"transactions -p 1 --per-transaction 1 --commit-alone {option}"
            latencies[f"`{call}` alone"].append(bench(load)["latency_us"]["p50"])
    for name, medians in latencies.items():
        yield Figure(f"{name}, p50 us", medians, withheld=[during.cores()])

    # New page cache would decide the rates, so both loads recycle the segments of one topic.
    topic = "--topic t --keep-topic -p 4 --retention-bytes 64MiB --segment-bytes 16MiB"
    runs = in_turn(
        pairs,
        lambda: json.dumps(bench(f"transactions {topic} --commit-every 100ms")),
        lambda: json.dumps(bench(f"produce {topic}")),
    )
    yield paired("MB/s with a commit each 100 ms, and without", runs, "megabytes_per_second")
    during = Withheld()
    rates = [bench(f"transactions {topic}")["records_per_second"] / 100 for _ in range(pairs)]
    yield Figure("the client crate, transactions/s", rates, withheld=[during.cores()])


def compare(pairs: int, warm_up: int = WARM_UP_ROUNDS) -> Iterator[Figure]:
    with scratch() as folder, cluster(folder) as broker:
        yield from with_our_client(folder, broker, pairs)
        yield from with_java(folder, broker, pairs, warm_up)


if __name__ == "__main__":
    report(compare(int(sys.argv[1])))
