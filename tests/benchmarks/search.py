"""Measures searches at the leader, the cost and the benefit of the key index, and erasures.

See docs/reference/benchmarks.md.
"""

import importlib
import json
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import duckdb
import grpc

from benchmarks.compare import client_cpu_seconds, in_turn, paired
from benchmarks.dev import scratch
from benchmarks.figures import Figure, report
from benchmarks.interfaces import CONDITION, PARTITIONS, Broker, Work, flights, started
from harness.rdkafka import unique_name

PROTOS = Path(__file__).parents[2] / "proto" / "proto"
ROWS = 200_000
LARGE_BYTES = 4 << 30
# The copies of the rows that one run of the indexing measurement produces.
COPIES = 8
MIB = 1 << 20


class Searcher:
    """A Python gRPC client of one broker."""

    def __init__(self, broker: Broker, folder: Path) -> None:
        protoc = [sys.executable, "-m", "grpc_tools.protoc", f"-I{PROTOS}"]
        outputs = [f"--python_out={folder}", f"--grpc_python_out={folder}"]
        files = [f"{PROTOS}/highwater/v1/{name}.proto" for name in ("common", "search")]
        subprocess.run([*protoc, *outputs, *files], check=True)
        sys.path.append(str(folder))
        self.messages = importlib.import_module("highwater.v1.search_pb2")
        services = importlib.import_module("highwater.v1.search_pb2_grpc")
        self.stub = services.SearchServiceStub(grpc.insecure_channel(broker.grpc))

    def search(self, topic: str, condition: str, backward: bool = False) -> tuple[list[bytes], int]:
        """The values that match, and the bytes that were scanned."""
        values: list[bytes] = []
        scanned_bytes = 0
        for partition in range(PARTITIONS):
            request = self.messages.SearchRequest(
                partition={"topic": topic, "partition": partition},
                filter={"condition": condition},
                backward=backward,
            )
            while True:
                response = self.stub.Search(request)
                values.extend(record.value for record in response.records)
                scanned_bytes += response.scanned_bytes
                if response.start_offset == response.end_offset:
                    break
                request.start_offset = response.start_offset
                request.end_offset = response.end_offset
        return values, scanned_bytes


def size_of(folder: Path) -> int:
    sizes = subprocess.run(["du", "-sb", folder], capture_output=True, check=False)
    return int((sizes.stdout.split() or [b"0"])[0])


def wait_for_index(data: Path, quiet_seconds: float) -> int:
    """Waits until the index has not grown for `quiet_seconds`, and returns its size."""
    size = -1
    while True:
        time.sleep(quiet_seconds)
        before = size
        size = size_of(data / "index")
        if size == before:
            return size


def wait_for_eviction(data: Path) -> int:
    """Waits until most records are only in object storage, and returns the size of the others."""
    deadline = time.monotonic() + 600
    while (size := size_of(data / "topics")) > LARGE_BYTES // 4:
        assert time.monotonic() < deadline, f"{size} bytes are still on the broker's disk"
        time.sleep(1)
    return size


def beside_duckdb(broker: Broker, searcher: Searcher, rows: Path, pairs: int) -> Iterator[Figure]:
    broker.highwater(f"topic create flights -p {PARTITIONS}")
    broker.highwater("produce flights --format json --key-field tailnum", rows)
    query = f"FROM read_json('{rows}') WHERE {CONDITION}"
    with duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False}) as database:
        count = len(database.execute(query).fetchall())
        for direction, backward in [("forward", False), ("backward", True)]:
            search = partial(searcher.search, "flights", CONDITION, backward)
            assert len(search()[0]) == count
            yield broker.compare(
                f"`Search` {direction} from Python, {ROWS:,} records",
                pairs,
                search,
                lambda: database.execute(f"COPY ({query}) TO '/dev/null' (USE_TMP_FILE false)"),
                counts_this_process=True,
            )


def indexing(broker: Broker, folder: Path, keyed: Path, pairs: int) -> Figure:
    def produce(has_index: str) -> str:
        topic = unique_name()
        broker.highwater(f"topic create {topic} -p {PARTITIONS} -c search.index={has_index}")
        before = broker.cpu_seconds()
        for _ in range(COPIES):
            broker.kcat(f"-P -t {topic} -K |", keyed)
        wait_for_index(folder / "data", 2.5)
        seconds = broker.cpu_seconds() - before
        broker.highwater(f"topic delete {topic} --yes")
        return json.dumps({"seconds": seconds})

    runs = in_turn(pairs, partial(produce, "true"), partial(produce, "false"))
    return paired("producing with and without the index, broker CPU ms", runs, "seconds", unit=1e-3)


def erasing(broker: Broker, keyed: Path, pairs: int) -> Iterator[Figure]:
    """Each run erases another key, which has records in every segment of its partition."""
    broker.highwater(f"topic create people -p {PARTITIONS} -c segment.bytes={32 * MIB}")
    for _ in range(COPIES):
        broker.kcat("-P -t people -K |", keyed)
    keys = iter(dict.fromkeys(line.partition("|")[0] for line in keyed.read_text().splitlines()))

    def measure(work: Work) -> str:
        cpu_before = broker.cpu_seconds() + client_cpu_seconds()
        began = time.monotonic()
        work()
        seconds = time.monotonic() - began
        cpu = broker.cpu_seconds() + client_cpu_seconds() - cpu_before
        return json.dumps({"seconds": seconds, "cpu": cpu})

    runs = in_turn(
        pairs,
        partial(measure, lambda: broker.highwater(f"erase people --key {next(keys)} --wait --yes")),
        partial(measure, lambda: broker.kcat("-C -t people -e")),
    )
    yield paired("`erase --wait` and one read with kcat, ms", runs, "seconds", unit=1e-3)
    yield paired("the same, CPU ms", runs, "cpu", unit=1e-3)


def loaded_bytes(broker: Broker) -> float:
    with urllib.request.urlopen(f"http://{broker.http}/metrics") as page:
        lines: list[str] = page.read().decode().splitlines()
    name = "highwater_remote_loaded_bytes_total "
    return next(float(line.removeprefix(name)) for line in lines if line.startswith(name))


def rare_key(broker: Broker, searcher: Searcher, folder: Path, keyed: Path) -> dict[str, Any]:
    configs = f"-c search.index=true -c segment.bytes={32 * MIB} -c local.retention.bytes={MIB}"
    broker.highwater(f"topic create large -p {PARTITIONS} {configs}")
    rare = folder / "rare"
    rare.write_text("rare|{}\n")
    copies = LARGE_BYTES // keyed.stat().st_size + 1
    for copy in range(copies):
        broker.kcat("-P -t large -K |", keyed)
        if copy in (copies // 4, copies // 2, copies - 1):
            broker.kcat("-P -t large -K |", rare)
    figures: dict[str, Any] = {
        "local MiB": wait_for_eviction(folder / "data") / MIB,
        # Indexing a file's worth of evicted records takes many seconds.
        "index MiB": wait_for_index(folder / "data", 30) / MIB,
    }
    for name, condition in [("index", "_key = 'rare'"), ("scan", "_key LIKE 'rare'")]:
        loaded = loaded_bytes(broker)
        began = time.monotonic()
        values, scanned_bytes = searcher.search("large", condition)
        assert len(values) == 3
        figures[name] = {
            "seconds": time.monotonic() - began,
            "scanned MiB": scanned_bytes / MIB,
            "loaded MiB": (loaded_bytes(broker) - loaded) / MIB,
        }
    return figures


def main(pairs: int) -> None:
    with scratch() as folder:
        rows, keyed = folder / "flights.json", folder / "keyed.txt"
        table = flights(ROWS)
        rows.write_text("".join(f"{json.dumps(row)}\n" for row in table))
        keyed.write_text("".join(f"{row['tailnum']}|{json.dumps(row)}\n" for row in table))
        with scratch() as own, started(own) as broker:
            report(beside_duckdb(broker, Searcher(broker, folder), rows, pairs))
            report([indexing(broker, own, keyed, pairs)])
            report(erasing(broker, keyed, pairs))
        with (
            scratch() as own,
            scratch() as bucket,
            started(own, f"remote.url={bucket}") as broker,
        ):
            print(json.dumps(rare_key(broker, Searcher(broker, folder), own, keyed), indent=2))


if __name__ == "__main__":
    main(int(sys.argv[1]))
