"""Measures share groups in Highwater and Apache Kafka in turn: see docs/reference/benchmarks.md."""

import sys
import time
from collections.abc import Callable, Iterator

from benchmarks.compare import JAVA_CLIENT, Broker, highwater_server, java_tool, kafka_server
from benchmarks.dev import scratch
from benchmarks.figures import Figure, Withheld, report
from harness.processes import free_address, run
from harness.rdkafka import Client, take

TOPIC = "jobs"
RECORDS = 5_000_000
RECORD_BYTES = 100
# A round takes at least two seconds on each broker, and Kafka's JVM needs a minute.
WARM_UP_ROUNDS = 30
# The acquire mode, and the most records of a poll.
WORKERS = {
    "the default settings": ("batch_optimized", 500),
    "10 records a poll": ("record_limit", 10),
}
IDLE_QUEUES = 1000
IDLE_S = 10


def fill(address: str) -> None:
    Client(address).create_topic(name=TOPIC)
    arguments = f"--record-size {RECORD_BYTES} --throughput -1 --command-property acks=all"
    java_tool("ProducerPerformance", address, TOPIC, arguments, RECORDS)


def accepted(ours: Broker, kafka: Broker, pairs: int) -> Iterator[Figure]:
    addresses = [ours.address, kafka.address]
    for address in addresses:
        fill(address)
    for name, settings in WORKERS.items():
        rounds, during = WARM_UP_ROUNDS + pairs, Withheld()
        command = [*JAVA_CLIENT, "ShareRate", rounds, TOPIC, RECORDS, *settings, *addresses]
        output = run(*command, timeout_s=3600)
        rates = [float(word) for word in output.split()][2 * WARM_UP_ROUNDS :]
        title = f"20 workers on one partition with {name}, records accepted a second"
        yield Figure(title, rates[0::2], rates[1::2], withheld=[during.cores()])


def idle(broker: Broker, runs: int) -> Iterator[Figure]:
    def measure(what: str, wait: Callable[[float], object]) -> Figure:
        # The first run is left out: the work before it may not have ended.
        percents, during = [], Withheld()
        for _ in range(1 + runs):
            began, before = time.monotonic(), broker.process.cpu_seconds()
            wait(IDLE_S)
            spent = broker.process.cpu_seconds() - before
            percents.append(100 * spent / (time.monotonic() - began))
        return Figure(f"{what}, % of a core", percents[1:], withheld=[during.cores()])

    client = Client(broker.address)
    topic = client.create_topic(IDLE_QUEUES)
    client.send(topic, ({"value": "a", "partition": index} for index in range(IDLE_QUEUES)))
    yield measure(f"{IDLE_QUEUES} idle partitions without queues", time.sleep)
    client.configure_group(topic, {"share.auto.offset.reset": "earliest"})
    with client.share_consumer(topic, topic) as worker:
        take(worker, IDLE_QUEUES)
        yield measure(f"{IDLE_QUEUES} idle queues and a worker that waits for all", worker.poll)
    yield measure(f"{IDLE_QUEUES} idle queues without workers", time.sleep)


def compare(pairs: int) -> Iterator[Figure]:
    with (
        scratch() as folder,
        highwater_server(folder, free_address()) as ours,
        kafka_server(folder) as kafka,
    ):
        yield from accepted(ours, kafka, pairs)
    with scratch() as folder, highwater_server(folder, free_address()) as ours:
        yield from idle(ours, pairs)


if __name__ == "__main__":
    report(compare(int(sys.argv[1])))
