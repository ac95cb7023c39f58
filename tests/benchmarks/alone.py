"""Measures Highwater with its own client: see docs/reference/benchmarks.md."""

import json
import sys
from collections.abc import Iterator
from functools import partial
from typing import Any

from benchmarks.compare import in_turn, paired
from benchmarks.dev import scratch
from benchmarks.figures import Figure, Withheld, report, row, spread, withheld_cell
from benchmarks.tails import SHORT_PROBE, cluster, highwater

AT_RETENTION = "--retention-bytes 512MiB --segment-bytes 64MiB"
GROWING, RECYCLING = "durable, the log grows", "durable, segments recycling"
WORKLOADS = {
    GROWING: "produce",
    RECYCLING: f"produce {AT_RETENTION}",
    "the same without the client's producer": f"produce --raw {AT_RETENTION}",
    "durable, 500 partitions": "produce -p 500 --retention-bytes 16MiB --segment-bytes 4MiB",
    "cached, records of 100 bytes": f"produce --write-caching --record-size 100 {AT_RETENTION}",
    "warm cache, decoded by the client": "consume",
}
WARM_UP_S = 2
COLUMNS = ["MB/s", "of the disk's limit", "broker s/GB", "p99 ms", "CPU steal"]


def one_broker(runs: int, seconds: int) -> dict[str, list[str]]:
    """The `COLUMNS` of each workload. The workloads take turns."""
    reports: dict[str, list[Any]] = {name: [] for name in WORKLOADS}
    for _ in range(runs):
        for name, arguments in WORKLOADS.items():
            with scratch() as folder:
                options = f"--duration {seconds} --warmup {WARM_UP_S} {SHORT_PROBE}"
                withheld = Withheld()
                measured = highwater(f"bench {arguments} --embedded --data-dir {folder} {options}")
                reports[name].append({**measured, "withheld": withheld.cores()})
    return {name: cells(of_workload) for name, of_workload in reports.items()}


def cells(reports: list[Any]) -> list[str]:
    # The short probe is too small to tell the limit of a growing file.
    limits = [one["limit_ratio"] for one in reports if one["limit_ratio"]]
    return [
        spread([one["megabytes_per_second"] for one in reports]),
        spread([one["ratio"] for one in limits if one["limit"] == "overwrite_sync_64k_mb_s"]),
        spread([one["broker_cpu_seconds_per_gb"] for one in reports]),
        spread([one["latency_us"]["p99"] / 1000 for one in reports if one["latency_us"]]),
        withheld_cell([one["withheld"] for one in reports]),
    ]


def three_brokers(pairs: int, seconds: int) -> Iterator[Figure]:
    with scratch() as folder, cluster(folder, 3) as brokers:

        def produce(replicas: int) -> str:
            load = f"bench produce -r {replicas} --duration {seconds} --warmup 1 --keep-topic"
            return json.dumps(brokers.cli_json(load))

        runs = in_turn(pairs, partial(produce, 3), partial(produce, 1), warm_up=0)
    yield paired("one partition whose log grows, MB/s", runs, "megabytes_per_second")


if __name__ == "__main__":
    for workload, figures in one_broker(int(sys.argv[1]), int(sys.argv[2])).items():
        print(row([workload, *figures]), flush=True)
    report(three_brokers(int(sys.argv[1]), int(sys.argv[2])))
