"""Measures transactions in Highwater and Apache Kafka in turn: see docs/benchmarks.md."""

import sys
import tempfile
from pathlib import Path
from typing import Any

from benchmark.compare import JAVA_CLIENT, kafka_server, report, spread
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


def with_our_client(ours: Highwater, pairs: int) -> None:
    def bench(arguments: str) -> Any:
        return ours.cli_json(f"bench {arguments} --duration 1s --warmup 200ms")

    rates = [bench("transactions -p 4")["records_per_second"] / 100 for _ in range(pairs)]
    print(f"transactions/s: {spread(rates)}")
    for call, option in (("commit", ""), ("commit_and_produce", "--with-offsets")):
        for pace, flag in (("back to back", ""), ("alone", "--commit-alone")):
            load = f"transactions -p 1 --per-transaction 1 {option} {flag}"
            medians = [bench(load)["latency_us"]["p50"] for _ in range(3)]
            print(f"{call} of one record, {pace}, p50 us: {spread(medians)}")
    loads = ["transactions -p 4 --commit-every 100ms", "produce -p 4"] * pairs
    speeds = [bench(load)["megabytes_per_second"] for load in loads]
    report("MB/s with a commit each 100 ms, and without transactions", speeds[0::2], speeds[1::2])


if __name__ == "__main__":
    with (
        tempfile.TemporaryDirectory(dir=INSTALLED) as scratch,
        Highwater(Path(scratch), settings={"storage.journal_file_bytes": 32 << 20}) as broker,
    ):
        with_java(Path(scratch), broker, int(sys.argv[1]))
        with_our_client(broker, int(sys.argv[1]))
