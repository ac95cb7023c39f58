"""What idle partitions cost the broker in the fetch session of a Java consumer.

See docs/reference/benchmarks.md.
"""

import sys
import time
from pathlib import Path

from confluent_kafka import Producer

from benchmarks.compare import JAVA_CLIENT, Broker, highwater_server
from benchmarks.dev import scratch
from benchmarks.figures import Figure, Withheld, report
from harness.processes import TIMEOUT_S, Process, free_address, wait_for
from harness.rdkafka import Client

TOPIC = "wide"
PARTITIONS = 2000
RECORDS_PER_SECOND = 200
WARM_UP_S = 5


def cores(broker: Broker, folder: Path, partitions: int, seconds: int) -> float:
    """The broker's cores while partition 0 is written, and that many partitions are read."""
    producer = Producer({"bootstrap.servers": broker.address, "linger.ms": 0})
    command = [*JAVA_CLIENT, "Drain", broker.address, TOPIC, partitions]

    def send(text: str, seconds: int) -> None:
        began = time.monotonic()
        for number in range(seconds * RECORDS_PER_SECOND):
            time.sleep(max(0, began + number / RECORDS_PER_SECOND - time.monotonic()))
            producer.produce(TOPIC, text, partition=0)
        assert producer.flush(TIMEOUT_S) == 0

    with Process(folder / "consumer.log", *command) as consumer:
        while "warm" not in consumer.output():
            consumer.assert_running()
            send("warm", 1)
        send("warm", WARM_UP_S)
        before = broker.process.cpu_seconds()
        send("measured", seconds)
        spent = broker.process.cpu_seconds() - before
        sent = seconds * RECORDS_PER_SECOND
        wait_for("all records", lambda: consumer.output().count("measured") == sent)
    return spent / seconds


def main(pairs: int, seconds: int) -> None:
    with scratch() as folder, highwater_server(folder, free_address()) as broker:
        Client(broker.address).create_topic(PARTITIONS, name=TOPIC)
        wide, narrow, withheld = [], [], Withheld()
        for _ in range(pairs):
            wide.append(1000 * cores(broker, folder, PARTITIONS, seconds))
            narrow.append(1000 * cores(broker, folder, 1, seconds))
        title = f"broker ms/s, {PARTITIONS} partitions against one"
        report([Figure(title, wide, narrow, withheld=[withheld.cores()])])


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
