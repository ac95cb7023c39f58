"""Measures this build and another one in turn, each with its own client.

See docs/reference/benchmarks.md.
"""

import os
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from benchmarks.compare import in_turn, paired
from benchmarks.dev import RECYCLING, Dev, dev
from benchmarks.figures import Figure, report
from harness.brokers import binary

WORKLOADS = {
    "durable": f"produce {RECYCLING}",
    "cached": f"produce --write-caching {RECYCLING}",
    "partitions": "produce -p 500 --retention-bytes 2097152 --segment-bytes 1048576",
    "small": f"produce --write-caching --record-size 100 {RECYCLING}",
    "consume": "consume --fill-size 256MiB",
    "alone": "latency",
}
WARM_UP_PAIRS = 2
RUN_MS = 1500


def compare(other: Path, pairs: int, name: str) -> Iterator[Figure]:
    arguments = f"{WORKLOADS[name]} --topic t --keep-topic --duration {RUN_MS}ms --warmup 200ms"

    def measure(build: Dev) -> str:
        output = build.bench(arguments)
        os.sync()
        return output

    with dev(binary("highwater")) as this_build, dev(other) as other_build:
        sides = partial(measure, this_build), partial(measure, other_build)
        runs = in_turn(pairs, *sides, warm_up=WARM_UP_PAIRS)
    yield paired(f"`{name}`, MB/s", runs, "megabytes_per_second")
    yield paired(f"`{name}`, broker s/GB", runs, "broker_cpu_seconds_per_gb")
    if name != "consume":
        yield paired(f"`{name}`, p99 ms", runs, "latency_us", "p99", unit=1000)


if __name__ == "__main__":
    for workload in sys.argv[3:] or WORKLOADS:
        report(compare(Path(sys.argv[1]), int(sys.argv[2]), workload))
