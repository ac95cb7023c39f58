"""Counts the requests, bytes and CPU time of object storage, with a MinIO on loopback.

See docs/reference/benchmarks.md.
"""

import base64
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.compare import in_turn, paired
from benchmarks.dev import scratch
from benchmarks.figures import number, report, row
from harness.brokers import Highwater, binary
from harness.processes import ENVIRONMENT, Process, free_address, wait_for

GIB = 1 << 30
RECORDS_IN_GIB = GIB // 1024
COUNTERS = {
    "puts": ("writes", 1),
    "gets": ("reads", 1),
    "GiB stored": ("written_bytes", GIB),
    "GiB loaded": ("loaded_bytes", GIB),
}


@contextmanager
def minio(folder: Path) -> Iterator[tuple[Process, dict[str, Any]]]:
    """The server, and the settings of a broker that uses it."""
    user, secret, address = "test", "12345678", free_address()
    ENVIRONMENT.update(AWS_ACCESS_KEY_ID=user, AWS_SECRET_ACCESS_KEY=secret, MINIO_UPDATE="off")
    ENVIRONMENT.update(MINIO_ROOT_USER=user, MINIO_ROOT_PASSWORD=secret, MINIO_BROWSER="off")
    (folder / "minio/logs").mkdir(parents=True)
    arguments = ["server", "--address", address, "--certs-dir", folder / "certs", folder / "minio"]
    with Process(folder / "minio.log", os.environ["MINIO"], *arguments) as server:
        server.wait_for_output("API:")
        yield server, {"remote.url": "s3://logs", "remote.endpoint": f"http://{address}"}


class Cluster(Highwater):
    @contextmanager
    def measure(self, work: str) -> Iterator[None]:
        """Prints what all brokers together do meanwhile."""
        before = self._totals()
        yield
        used = {name: total - before[name] for name, total in self._totals().items()}
        print(row([work, *(f"{number(it)} {name}" for name, it in used.items() if it)]), flush=True)

    def _totals(self) -> dict[str, float]:
        def total(metric: str) -> int:
            name = f"highwater_remote_{metric}_total"
            return sum(self.metric(broker, name) or 0 for broker in self._ids)

        totals = {name: total(metric) / unit for name, (metric, unit) in COUNTERS.items()}
        return {**totals, "CPU s": sum(self.process(it).cpu_seconds() for it in self._ids)}

    def until_all(self, topic: str, field: str) -> None:
        """Waits until that offset of each partition has reached its end."""

        def is_there() -> bool:
            partitions = self.cli_json(f"topic describe {topic}")[0]["partitions"]
            return all(it.get("remote", {}).get(field) == it["high_watermark"] for it in partitions)

        wait_for(field, is_there)

    def forget(self, settings: dict[str, object]) -> None:
        """Empties the caches, and waits for the point and the collector's pass of a start."""
        for broker in self._ids:
            self.stop(broker)
            self.configure(broker, settings)
        self.start(*self._ids)
        self.cli("remote backup")
        time.sleep(3)

    def consume(self, arguments: str, readers: int = 1) -> None:
        command = [str(binary("highwater")), "-b", self.grpc, "consume", *arguments.split()]
        running = [subprocess.Popen(command, stdout=subprocess.DEVNULL) for _ in range(readers)]
        assert all(reader.wait() == 0 for reader in running)


def counts(folder: Path, settings: dict[str, Any]) -> None:
    records = folder / "records"
    with records.open("wb") as file:
        file.writelines(base64.b64encode(os.urandom(768)) + b"\n" for _ in range(RECORDS_IN_GIB))
    with Cluster(folder, 3, {**settings, "remote.upload_interval_ms": 20_000}) as cluster:
        cluster.cli("topic create t -r 3 -c remote.storage.enable=false")
        with cluster.measure("a GiB produced to three replicas, without uploads"):
            cluster.cli(f"produce t {records}")
        with cluster.measure("that GiB uploaded, and evicted by all"):
            cluster.cli("topic alter t -c remote.storage.enable=true -c local.retention.ms=0 -y")
            cluster.until_all("t", "local_start_offset")
            time.sleep(3)
        for readers in (1, 10):
            cluster.forget({})
            with cluster.measure(f"read from the bucket by {readers} together"):
                cluster.consume("t -o start -e", readers)
        middle = int(cluster.cli(f"consume t -o {RECORDS_IN_GIB // 3} -n 1 -f %T"))
        cluster.forget({})
        with cluster.measure("a search by time, and the first record there"):
            cluster.consume(f"t -o @{middle} -n 1")

        cluster.cli("topic create wide -p 200 -r 1 -c local.retention.ms=0")
        cluster.cli(f"produce wide {records}")
        cluster.until_all("wide", "local_start_offset")
        cluster.forget({"remote.cache_bytes": 32 << 20})
        with cluster.measure("a GiB in 200 partitions, read through caches of 32 MiB"):
            cluster.consume("wide -o start -e")

        cluster.cli("topic create moved -r 1")
        for _ in range(2):
            cluster.cli(f"produce moved {records}")
        old = cluster.cli_json("topic describe moved")[0]["partitions"][0]["leader"]
        cluster.until_all("moved", "end_offset")
        with cluster.measure("a partition of 2 GiB moved"):
            cluster.cli(f"cluster move moved 0 --to {old % 3 + 1} --wait")
        copied = cluster.cli_json("topic describe moved")[0]["partitions"][0]["log_bytes"]
        print(row(["its new replica", f"{number(copied / (1 << 20))} MiB"]))


def backup(folder: Path, settings: dict[str, Any], records: Path) -> None:
    for name in ("old", "new"):
        (folder / name).mkdir()
    with Cluster(folder / "old", 3, settings) as cluster:
        cluster.cli("topic create wide -p 1000 -r 3")
        (folder / "kib").write_text("".join(f"{it}:{it:120}\n" for it in range(8_000)))
        cluster.cli("remote backup")
        cluster.cli(f"produce wide -K : {folder / 'kib'}")
        with cluster.measure("a point of 1,000 partitions"):
            cluster.cli("remote backup")
        cluster.cli("topic delete wide -y")
        cluster.cli("topic create big -p 1 -r 3")
        for _ in range(2):
            cluster.cli(f"produce big {records}")
        old = cluster.cli_json("remote backup")["cluster_id"]
    with Cluster(folder / "new", 3, settings) as cluster:
        with cluster.measure("a partition of 2 GiB restored"):
            cluster.cli(f"remote restore --cluster {old} -y")
        copied = cluster.cli_json("topic describe big")[0]["partitions"][0]["log_bytes"]
        print(row(["each replica", f"{number(copied / (1 << 20))} MiB"]))


def hanging(folder: Path, pairs: int) -> None:
    def produce(brokers: Highwater) -> str:
        load = "bench produce --duration 2 --warmup 1"
        return json.dumps(brokers.cli_json(load))

    for name in ("with", "without"):
        (folder / name).mkdir()
    with (
        minio(folder) as (server, settings),
        Highwater(folder / "with", 1, settings) as tiered,
        Highwater(folder / "without") as plain,
    ):
        tiered.cli("topic create first")
        tiered.cli("remote backup")
        os.kill(server.pid, signal.SIGSTOP)
        try:
            runs = in_turn(pairs, partial(produce, tiered), partial(produce, plain), warm_up=1)
        finally:
            os.kill(server.pid, signal.SIGCONT)
    report([paired("MB/s with a hanging bucket and with none", runs, "megabytes_per_second")])


if __name__ == "__main__":
    with scratch() as first, minio(first) as (_, of_bucket):
        counts(first, of_bucket)
        backup(first, {**of_bucket, "remote.url": "s3://logs/backup"}, first / "records")
    with scratch() as second:
        hanging(second, int(sys.argv[1]))
