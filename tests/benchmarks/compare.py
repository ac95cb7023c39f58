"""Measures Highwater and Apache Kafka in turn with the same clients.

See docs/reference/benchmarks.md.
"""

import json
import os
import re
import resource
import struct
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial, reduce
from operator import getitem
from pathlib import Path
from typing import Any

from kafka.record.default_records import DefaultRecordBatchBuilder

from benchmarks.figures import Figure, Withheld, report
from harness.brokers import binary, format_apache_kafka
from harness.processes import INSTALLED, Process, allow_many_connections, connect, free_address, run
from harness.rdkafka import Client, result

RECORDS = 500_000
RECORD_BYTES = 1024
MEGABYTES = RECORDS * RECORD_BYTES / 1e6
JAVA_PRODUCER, NATIVE_PRODUCER = "Java, produce", "librdkafka, produce"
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
# Kafka's JVM needs this long under a load of many requests before it is at its best.
JVM_WARM_UP_S = 60
# Large batches make few requests, and fill the disk quickly.
LARGE_BATCHES_SHARE_OF_WARM_UP = 1 / 6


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


@contextmanager
def highwater_server(folder: Path, grpc: str) -> Iterator[Broker]:
    """A `highwater dev` with Kafka's port, and gRPC at `grpc`."""
    address = free_address()
    dev = f"dev --data-dir {folder}/data --listen {grpc} --kafka-listen {address}"
    with Process(folder / "highwater.log", binary("highwater"), *dev.split()) as process:
        process.wait_for_output("ready 127.0.0.1:")
        yield Broker(address, process)


# Takes an address and a topic, and returns MB/s.
Workload = Callable[[str, str], float]


def java_tool(name: str, address: str, topic: str, arguments: str, records: int = RECORDS) -> str:
    arguments += f" --bootstrap-server {address} --topic {topic} --num-records {records}"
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
    """The JSON objects that the sides return after `warm_up` rounds. Each goes first in turn.

    An object that does not say what the host `withheld` gets that of its whole call.
    """
    results: list[list[Any]] = [[] for _ in sides]
    for pair in range(warm_up + pairs):
        for side in (place % len(sides) for place in range(pair, pair + len(sides))):
            withheld = Withheld()
            measured = json.loads(sides[side]())
            results[side].append({"withheld": withheld.cores(), **measured})
    return [side[warm_up:] for side in results]


def paired(name: str, runs: list[list[Any]], *path: str, unit: float = 1) -> Figure:
    """The field at `path` in the results of `in_turn`, as a multiple of `unit`."""
    ours, theirs = ([reduce(getitem, path, one) / unit for one in side] for side in runs)
    return Figure(name, ours, theirs, withheld=[one["withheld"] for side in runs for one in side])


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
    brokers: list[Broker],
    pairs: int,
    warm_up: float,
    workloads: Mapping[str, Workload],
    keep: list[str] | None = None,
) -> Iterator[Figure]:
    """Each run has a new topic, unless `keep` names one for each broker.

    Highwater has one run first, and Kafka as many as it takes to fill `warm_up` seconds.
    """

    def one_run(side: int) -> str:
        broker = brokers[side]
        topic = keep[side] if keep else new_topic(broker, {})
        figures = {name: measure(broker, workload, topic) for name, workload in workloads.items()}
        if not keep:
            client = Client(broker.address)
            result(client.admin.delete_topics([topic]))
        return json.dumps(figures)

    ours, kafka = partial(one_run, 0), partial(one_run, 1)
    warm = time.monotonic() + warm_up
    while time.monotonic() < warm:
        kafka()
    ours()
    runs = in_turn(pairs, ours, kafka, warm_up=0)
    for name in workloads:
        for unit in runs[0][0][name]:
            yield paired(f"{name}, {unit}", runs, name, unit)


def with_defaults(both: list[Broker], pairs: int, warm_up: int) -> Iterator[Figure]:
    """Both brokers have their default durability: Highwater syncs, Kafka does not."""
    java = {JAVA_PRODUCER: java_producer, "Java, consume": java_consumer}
    yield from compare(both, pairs, warm_up, java)
    shorter = warm_up * LARGE_BATCHES_SHARE_OF_WARM_UP
    native = {NATIVE_PRODUCER: librdkafka("produce"), "librdkafka, consume": librdkafka("consume")}
    yield from compare(both, pairs, shorter, native)
    limited = [new_topic(one, RETENTION) for one in both]
    at_limit = {f"{NATIVE_PRODUCER} at the retention limit": librdkafka("produce")}
    yield from compare(both, pairs, shorter, at_limit, limited)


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


def compare_protocols(broker: Broker, grpc: str, pairs: int) -> Iterator[Figure]:
    def cli(arguments: str) -> str:
        return run(binary("highwater"), "--brokers", grpc, *arguments.split())

    cli("topic create raw -c retention.bytes=512MiB -c segment.bytes=64MiB")
    runs = in_turn(
        pairs,
        lambda: json.dumps({"megabytes_per_second": raw_producer(broker, 2)}),
        lambda: cli("bench produce --raw --topic raw --duration 2s --warmup 0s --format json"),
    )
    yield paired("Kafka's protocol against gRPC, MB/s", runs, "megabytes_per_second")


def main(folder: Path, pairs: int) -> None:
    grpc = free_address()
    with highwater_server(folder, grpc) as ours:
        print(f"{IDLE_CONNECTIONS} idle connections: {idle_kib(ours):.1f} KiB each")
        report(compare_protocols(ours, grpc, pairs))
        with kafka_server(folder, *PROMPT_RETENTION) as kafka:
            both = [ours, kafka]
            report(with_defaults(both, pairs, JVM_WARM_UP_S))
            synced = [new_topic(ours, {}), new_topic(kafka, {"flush.messages": "1"})]
            # A run against Kafka takes half a minute here, so one warms it up.
            report(compare(both, min(pairs, 3), 1, {"Java, both synced": java_producer}, synced))


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(dir=INSTALLED) as scratch:
        main(Path(scratch), int(sys.argv[1]))
