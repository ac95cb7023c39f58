"""Measures Highwater and Apache Kafka in turn with the same clients.

See docs/reference/benchmarks.md.
"""

import json
import os
import re
import resource
import statistics
import struct
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from kafka.record.default_records import DefaultRecordBatchBuilder

from harness.brokers import binary, format_apache_kafka
from harness.processes import INSTALLED, Process, allow_many_connections, connect, free_address, run
from harness.rdkafka import Client, result

RECORDS = 500_000
RECORD_BYTES = 1024
MEGABYTES = RECORDS * RECORD_BYTES / 1e6
IDLE_CONNECTIONS = 5000
IN_FLIGHT = 64
JAVA = ["java", "-Dorg.slf4j.simpleLogger.logFile=System.out", "-cp", f"{INSTALLED}/kafka/jars/*"]
CLASSES = f"{INSTALLED}/kafka/classes:{INSTALLED}/kafka/jars/*"
JAVA_CLIENT = ["java", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", CLASSES]
# Those of Kafka's start script.
SERVER_OPTIONS = ["-Xmx1g", "-Xms1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"]
# A topic at this limit frees as much page cache as it takes, like any topic that has run for long.
RETENTION = {"retention.bytes": str(256 << 20), "segment.bytes": str(64 << 20)}
PROMPT_RETENTION = [
    "--override=log.retention.check.interval.ms=100",
    "--override=log.initial.task.delay.ms=0",
]


@dataclass
class Broker:
    address: str
    process: Process


@contextmanager
def kafka_server(folder: Path, *options: str) -> Iterator[Broker]:
    """Apache Kafka in a JVM that is tuned as in production."""
    address, config = format_apache_kafka(folder)
    command = [*JAVA, *SERVER_OPTIONS, "kafka.Kafka", config, *options]
    with Process(folder / "kafka.log", *command) as process:
        process.wait_for_output("Kafka Server started")
        yield Broker(address, process)


# Takes an address and a topic, and returns MB/s.
Workload = Callable[[str, str], float]


def java_tool(name: str, address: str, topic: str, arguments: str) -> str:
    arguments += f" --bootstrap-server {address} --topic {topic} --num-records {RECORDS}"
    return run(*JAVA, "-Xmx512m", f"org.apache.kafka.tools.{name}", *arguments.split())


def java_producer(address: str, topic: str) -> float:
    arguments = f"--record-size {RECORD_BYTES} --throughput -1 --command-property acks=all"
    output = java_tool("ProducerPerformance", address, topic, arguments)
    return float(re.findall(r"([\d.]+) records/sec", output)[-1]) * RECORD_BYTES / 1e6


def java_consumer(address: str, topic: str) -> float:
    output = java_tool("ConsumerPerformance", address, topic, f"--group {topic}")
    # The last column has the records a second without the time to join.
    return float(re.findall(r"(?m)^\d{4}-.*, ([\d.]+)$", output)[-1]) * RECORD_BYTES / 1e6


def librdkafka(verb: str) -> Workload:
    program = INSTALLED / "throughput"
    return lambda address, topic: MEGABYTES / float(run(program, verb, address, topic, RECORDS))


def in_turn(pairs: int, *sides: Callable[[], str], warm_up: int = 1) -> list[list[Any]]:
    """The JSON that two sides return after `warm_up` pairs. They take turns at going first."""
    results: list[list[Any]] = [[], []]
    for pair in range(warm_up + pairs):
        for side in (pair % 2, 1 - pair % 2):
            results[side].append(json.loads(sides[side]()))
    return [side[warm_up:] for side in results]


def spread(values: list[float]) -> str:
    return f"{statistics.median(values):.2f} ({min(values):.2f}-{max(values):.2f})"


def report(name: str, ours: list[float], theirs: list[float]) -> None:
    ratios = [one / other for one, other in zip(ours, theirs, strict=True)]
    print(f"| {name} | {spread(ours)} | {spread(theirs)} | {spread(ratios)} |", flush=True)


def new_topic(broker: Broker, config: dict[str, str]) -> str:
    return Client(broker.address).create_topic(config={"file.delete.delay.ms": "0", **config})


def client_cpu_seconds() -> float:
    """Of the child processes that have ended, so not of the brokers."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure(broker: Broker, workload: Workload, topic: str) -> dict[str, float]:
    of_broker, of_client = broker.process.cpu_seconds(), client_cpu_seconds()
    figures = {
        "MB/s": workload(broker.address, topic),
        "broker s/GB": (broker.process.cpu_seconds() - of_broker) / MEGABYTES * 1000,
        "client s/GB": (client_cpu_seconds() - of_client) / MEGABYTES * 1000,
    }
    # What one run left in the page cache must not slow the next one down.
    os.sync()
    return figures


def compare(
    brokers: list[Broker], pairs: int, workloads: dict[str, Workload], keep: list[str] | None = None
) -> None:
    """Each run has a new topic, unless `keep` names one for each broker."""
    figures: dict[str, list[list[float]]] = defaultdict(lambda: [[], []])
    for _ in range(1 + pairs):
        for side, broker in enumerate(brokers):
            topic = keep[side] if keep else new_topic(broker, {})
            for name, workload in workloads.items():
                for unit, value in measure(broker, workload, topic).items():
                    figures[f"{name}, {unit}"][side].append(value)
            if not keep:
                client = Client(broker.address)
                result(client.admin.delete_topics([topic]))
    for name, (ours, theirs) in figures.items():
        # The first pair warms up.
        report(name, ours[1:], theirs[1:])


def frame(api: int, version: int, body: bytes) -> bytes:
    return struct.pack(">ihhih", 10 + len(body), api, version, 0, -1) + body


def idle_kib(broker: Broker) -> float:
    allow_many_connections()
    without = broker.process.memory_kib()
    with ExitStack() as open_connections:
        for _ in range(IDLE_CONNECTIONS):
            connection = open_connections.enter_context(connect(broker.address))
            connection.sendall(frame(18, 0, b""))
            assert connection.recv(4096)
        return (broker.process.memory_kib() - without) / IDLE_CONNECTIONS


def raw_producer(broker: Broker, seconds: int) -> float:
    """Sends the same batch of 64 KiB to the topic `raw`, as `bench produce --raw` does."""
    builder = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 20)
    records = 63
    for offset in range(records):
        builder.append(offset, None, None, os.urandom(RECORD_BYTES), [])
    batch = bytes(builder.build())
    one_batch = struct.pack(">hhiih3siii", -1, -1, 30_000, 1, 3, b"raw", 1, 0, len(batch))
    request = frame(0, 3, one_batch + batch)
    with connect(broker.address) as connection, connection.makefile("rb") as responses:
        acknowledged, end = 0, time.monotonic() + seconds
        connection.sendall(request * IN_FLIGHT)
        while time.monotonic() < end:
            assert responses.read(47)[25:27] == b"\0\0", "a batch was refused"
            acknowledged += 1
            connection.sendall(request)
    return acknowledged * records * RECORD_BYTES / 1e6 / seconds


def compare_protocols(broker: Broker, grpc: str, pairs: int) -> None:
    def cli(arguments: str) -> str:
        return run(binary("highwater"), "--brokers", grpc, *arguments.split())

    cli("topic create raw -c retention.bytes=512MiB -c segment.bytes=64MiB")
    by_kafka, by_grpc = [], []
    for _ in range(1 + pairs):
        by_kafka.append(raw_producer(broker, 2))
        figures = cli("bench produce --raw --topic raw --duration 2s --warmup 0s --format json")
        by_grpc.append(json.loads(figures)["megabytes_per_second"])
    report("Kafka's protocol against gRPC, MB/s", by_kafka[1:], by_grpc[1:])


def main(folder: Path, pairs: int) -> None:
    grpc, address = free_address(), free_address()
    dev = f"dev --data-dir {folder}/data --listen {grpc} --kafka-listen {address}"
    with Process(folder / "highwater.log", binary("highwater"), *dev.split()) as process:
        process.wait_for_output("ready 127.0.0.1:")
        ours = Broker(address, process)
        print(f"{IDLE_CONNECTIONS} idle connections: {idle_kib(ours):.1f} KiB each")
        compare_protocols(ours, grpc, pairs)
        with kafka_server(folder, *PROMPT_RETENTION) as kafka:
            both = [ours, kafka]
            compare(both, pairs, {"Java, produce": java_producer, "Java, consume": java_consumer})
            verbs = ("produce", "consume")
            compare(both, pairs, {f"librdkafka, {verb}": librdkafka(verb) for verb in verbs})
            limited = [new_topic(one, RETENTION) for one in both]
            compare(both, pairs, {"librdkafka, at retention": librdkafka("produce")}, limited)
            synced = [new_topic(ours, {}), new_topic(kafka, {"flush.messages": "1"})]
            # A run against Kafka takes half a minute here.
            compare(both, min(pairs, 3), {"Java, both synced": java_producer}, synced)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(dir=INSTALLED) as scratch:
        main(Path(scratch), int(sys.argv[1]))
