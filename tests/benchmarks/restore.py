"""Reads a compacted topic from Highwater and Apache Kafka in turn.

See docs/reference/benchmarks.md.
"""

import random
import sys
import tempfile
import time
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from benchmarks.compare import JAVA_CLIENT, kafka_server
from benchmarks.figures import Figure, Withheld, report
from harness.brokers import Highwater, binary
from harness.processes import INSTALLED, run, wait_for

TOPIC = "table"
VALUE_BYTES = 192
CONFIG = {"cleanup.policy": "compact", "max.compaction.lag.ms": "1000"}


def fill(address: str, keys: int) -> None:
    """Writes each key, then as many random updates, and waits until one record per key is left."""
    admin = AdminClient({"bootstrap.servers": address})
    admin.create_topics([NewTopic(TOPIC, 1, config=CONFIG)])[TOPIC].result()
    producer, chance = Producer({"bootstrap.servers": address}), random.Random(0)
    for count, key in enumerate([*range(1, keys), *chance.choices(range(1, keys), k=keys)]):
        producer.produce(TOPIC, chance.randbytes(VALUE_BYTES), key.to_bytes(8))
        if count % 50_000 == 0:
            producer.flush()
    producer.flush()
    # Kafka closes a segment only when a record arrives after the maximum lag.
    time.sleep(2)
    producer.produce(TOPIC, bytes(VALUE_BYTES), bytes(8))
    producer.flush()
    wait_for("compaction", lambda: with_java(address, 1).split()[0] == str(keys))


def with_java(address: str, rounds: int) -> str:
    return run(*JAVA_CLIENT, "Restore", address, TOPIC, rounds)


def compare(ours: Highwater, kafka: str, pairs: int, keys: int = 1_000_000) -> None:
    def rates(output: str) -> list[float]:
        words = output.split()
        assert set(words[0::2]) == {str(keys)}, output
        return [keys / float(seconds) / 1e6 for seconds in words[1::2]]

    fill(ours.bootstrap, keys)
    fill(kafka, keys)
    crate, java, withheld = [], [], Withheld()
    for _ in range(pairs):
        crate.extend(rates(run(binary("restore_figures"), ours.grpc, TOPIC)))
        java.append(rates(with_java(kafka, 3)))
    for name, read in (("first", 0), ("third", -1)):
        theirs = [rounds[read] for rounds in java]
        title = f"million keys/s, {name} read of a JVM"
        report([Figure(title, crate, theirs, withheld=[withheld.cores()])])


def main(folder: Path) -> None:
    with (
        Highwater(folder, settings={"compaction.check_ms": 1000}) as ours,
        kafka_server(folder, "--override=log.cleaner.backoff.ms=1000") as kafka,
    ):
        compare(ours, kafka.address, *map(int, sys.argv[1:]))


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(dir=INSTALLED) as scratch:
        main(Path(scratch))
