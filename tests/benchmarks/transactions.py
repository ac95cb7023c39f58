"""Measures transactions in Highwater and Apache Kafka in turn: see docs/reference/benchmarks.md."""

import json
import sys
import tempfile
from collections import defaultdict
from pathlib import Path
from typing import Any

from benchmarks.compare import JAVA_CLIENT, in_turn, kafka_server, report, spread
from harness.brokers import Highwater
from harness.java import tool
from harness.processes import INSTALLED, run

WARM_UP_ROUNDS = 5


def with_java(folder: Path, ours: Highwater, pairs: int) -> None:
    with kafka_server(folder) as kafka:
        address = kafka.address
        ours.cli("topic create synced -p 4")
        for topic in ("synced --config flush.messages=1", "unsynced"):
            tool("TopicCommand", address, f"--create --partitions 4 --topic {topic}")
        rounds = WARM_UP_ROUNDS + pairs
        targets = [ours.bootstrap, "synced", address, "synced", address, "unsynced"]
        output = run(*JAVA_CLIENT, "TransactionRate", rounds, *targets, timeout_s=3600)
    rates = [float(word) for word in output.split()][3 * WARM_UP_ROUNDS :]
    report("Java, transactions/s, Kafka synced", rates[0::3], rates[1::3])
    report("Java, transactions/s, Kafka unsynced", rates[0::3], rates[2::3])


def with_our_client(folder: Path, ours: Highwater, pairs: int) -> None:
    def bench(arguments: str) -> Any:
        return ours.cli_json(f"bench {arguments} --duration 1s --warmup 200ms")

    def probe() -> Any:
        times = "--probe-time 100ms --probe-size 4MiB --probe-tail-time 1"
        return ours.cli_json(f"bench disk --data-dir {folder} {times}")

    latencies = defaultdict(list)
    for _ in range(pairs):
        disk = probe()
        latencies["a sync, back to back"].append(disk["limits"]["sync_4k_us_p50"])
        latencies["a sync each millisecond"].append(disk["steady_sync_us"]["p50"])
        for call, option in (("commit", ""), ("commit_and_produce", "--with-offsets")):
            load = f"transactions -p 1 --per-transaction 1 --commit-alone {option}"
            latencies[call].append(bench(load)["latency_us"]["p50"])
    for name, medians in latencies.items():
        print(f"| {name}, p50 us | {spread(medians)} |")

    # New page cache would decide the rates, so both loads recycle the segments of one topic.
    topic = "--topic t --keep-topic -p 4 --retention-bytes 64MiB --segment-bytes 16MiB"
    with_commits, without = in_turn(
        pairs,
        lambda: json.dumps(bench(f"transactions {topic} --commit-every 100ms")),
        lambda: json.dumps(bench(f"produce {topic}")),
    )
    speeds = ([one["megabytes_per_second"] for one in side] for side in (with_commits, without))
    report("MB/s with a commit each 100 ms, and without transactions", *speeds)
    rates = [bench(f"transactions {topic}")["records_per_second"] / 100 for _ in range(pairs)]
    print(f"| transactions/s | {spread(rates)} |")


if __name__ == "__main__":
    with (
        tempfile.TemporaryDirectory(dir=INSTALLED) as scratch,
        Highwater(Path(scratch), settings={"storage.journal_file_bytes": 32 << 20}) as broker,
    ):
        with_our_client(Path(scratch), broker, int(sys.argv[1]))
        with_java(Path(scratch), broker, int(sys.argv[1]))
