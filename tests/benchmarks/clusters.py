"""Clusters of Highwater and of Apache Kafka as they run in production, and what they use."""

import re
import shutil
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from benchmarks.compare import JAVA, SERVER_OPTIONS
from harness.brokers import format_apache_kafka_cluster
from harness.processes import Process, attempt, free_address

COUNT_SYSTEM_CALLS = ["perf", "stat", "-x,", "-e", "raw_syscalls:sys_enter"]


@dataclass
class Cluster:
    # For Kafka's clients.
    address: str
    brokers: list[Process]

    def cpu_seconds(self) -> float:
        return sum(broker.cpu_seconds() for broker in self.brokers)

    def memory_bytes(self) -> int:
        return sum(broker.memory_kib() for broker in self.brokers) * 1024

    def switches(self) -> int:
        """How often one of its threads has given up a core, or has lost it."""
        counts: list[str] = []
        for broker in self.brokers:
            for status in Path(f"/proc/{broker.pid}/task").glob("*/status"):
                # A thread may end meanwhile.
                with suppress(OSError):
                    counts += re.findall(r"ctxt_switches:\s*(\d+)", status.read_text())
        return sum(map(int, counts))

    @staticmethod
    def can_count_system_calls() -> bool:
        return bool(shutil.which("perf")) and attempt(*COUNT_SYSTEM_CALLS, "true").returncode == 0

    def system_calls_per_second(self, seconds: float) -> float:
        """Counts for so long."""
        pids = ",".join(str(broker.pid) for broker in self.brokers)
        counted = attempt(*COUNT_SYSTEM_CALLS, "-p", pids, "sleep", seconds)
        return int(counted.stderr.split(",")[0]) / seconds


@contextmanager
def highwater_cluster(
    folder: Path, program: Path, size: int, launcher: Sequence[str] = ()
) -> Iterator[Cluster]:
    """Processes of a `highwater-broker` with its default settings.

    `launcher` precedes each command, such as `env` with variables.
    """
    folder.mkdir()
    peers, kafka = ({broker: free_address() for broker in range(1, size + 1)} for _ in range(2))
    seeds = ",".join(f"{broker}@{address}" for broker, address in peers.items())
    with ExitStack() as running:
        brokers = []
        for broker in peers:
            flags = (
                f"--node-id {broker} --data-dir {folder}/{broker} --seeds {seeds} "
                f"--listen {free_address()} --http-listen {free_address()} "
                f"--peer-listen {peers[broker]} --kafka-listen {kafka[broker]}"
            )
            process = Process(folder / f"{broker}.log", *launcher, program, *flags.split())
            brokers.append(running.enter_context(process))
        for process in brokers:
            process.wait_for_output("ready 127.0.0.1:")
        yield Cluster(kafka[1], brokers)


@contextmanager
def kafka_cluster(folder: Path, size: int, launcher: Sequence[str] = ()) -> Iterator[Cluster]:
    """Topics have a replica on each broker, and a majority of them must be in sync."""
    folder.mkdir()
    settings: dict[str, object] = {
        "default.replication.factor": size,
        "offsets.topic.replication.factor": size,
        "min.insync.replicas": size // 2 + 1,
    }
    nodes = format_apache_kafka_cluster(folder, size, settings)
    with ExitStack() as running:
        brokers = []
        for _, config in nodes:
            command = [*launcher, *JAVA, *SERVER_OPTIONS, "kafka.Kafka", config]
            brokers.append(running.enter_context(Process(config.parent / "kafka.log", *command)))
        for process in brokers:
            process.wait_for_output("Kafka Server started")
        yield Cluster(nodes[0][0], brokers)
