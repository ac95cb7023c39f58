"""Logs whose shape clients find hard, and an archive of what version 0.1.1 made of them.

That version removed tombstones and abort markers from the very end of a log, and took any number
of compressed headers. With its programs in $BINARIES, `python -m harness.odd_logs` writes the
archive again.
"""

import tempfile
from contextlib import closing
from pathlib import Path

from confluent_kafka import Producer
from kafka import KafkaProducer
from kafka.record import MemoryRecords

from harness.brokers import Highwater
from harness.processes import SOURCES, TIMEOUT_S, run, wait_for
from harness.rdkafka import Client
from harness.wire import Connection

ARCHIVE = SOURCES.parents[1] / "broker/tests/kafka/old_logs.tar.gz"
EAGER_CLEANER = {"compaction.check_ms": 50}
# The offset after each compacted topic, and the offsets that the cleaner leaves in it.
ENDS = {"tombstones": 6, "abort": 3, "emptied": 4, "middle": 5}
LEFT = {"tombstones": [0, 1, 5], "abort": [0, 2], "emptied": [3], "middle": [0, 1, 4]}
LEFT_IN_ARCHIVE = {"tombstones": [0, 1], "abort": [0], "emptied": [], "middle": [0, 1, 4]}
HEADER_COUNT = 9_000_000


def write_compacted(broker: Highwater) -> None:
    client = Client(broker.bootstrap)
    eager = {"cleanup.policy": "compact", "max.compaction.lag.ms": "1", "delete.retention.ms": "0"}
    for topic in ENDS:
        client.create_topic(config=eager, name=topic)
    for topic, keys, deleted in [("tombstones", "abcd", "cd"), ("emptied", "ab", "ab")]:
        client.produce(topic, keys, {"batch.num.messages": 1})
        client.send(topic, [{"key": key, "value": None} for key in deleted], {"linger.ms": 1000})
    # The batch behind the gap is larger than a small fetch.
    client.produce("middle", ["a", "b", *["c" * 1000] * 3], {"batch.num.messages": 1})
    client.produce("abort", "a")
    producer = Producer({**client.settings, "transactional.id": "abort"})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.produce("abort", "aborted", "b")
    assert producer.flush(TIMEOUT_S) == 0
    producer.abort_transaction(TIMEOUT_S)


def wait_until_left(broker: Highwater, left: dict[str, list[int]]) -> None:
    """Waits until the topics hold records or markers at just these offsets."""

    def stored(topic: str) -> list[int]:
        wanted = [{"Topic": topic, "Partitions": [{"PartitionMaxBytes": 1 << 20}]}]
        with closing(Connection(broker.bootstrap)) as connection:
            answer = connection.ask("Fetch", 12, Topics=wanted)["Responses"][0]["Partitions"][0]
        batches = MemoryRecords(bytes(answer["Records"] or b""))
        return [record.offset for batch in iter(batches.next_batch, None) for record in batch]

    wait_for("compaction", lambda: {topic: stored(topic) for topic in left} == left)


def write_headers(broker: Highwater) -> None:
    """The topic `headers`: three records, of which the second has millions of empty headers."""
    Client(broker.bootstrap).create_topic(config={"retention.ms": "-1"}, name="headers")
    producer = KafkaProducer(
        bootstrap_servers=broker.bootstrap, compression_type="gzip", max_request_size=1 << 30
    )
    with closing(producer):
        for value, count in [(b"before", 0), (b"many", HEADER_COUNT), (b"after", 0)]:
            producer.send("headers", value, headers=[("", b"")] * count).get(TIMEOUT_S)


def from_archive(folder: Path) -> Highwater:
    (folder / "data-1").mkdir()
    run("tar", "-xzf", ARCHIVE, "-C", folder / "data-1")
    return Highwater(folder)


def write_archive(folder: Path) -> None:
    with Highwater(folder, settings=EAGER_CLEANER) as broker:
        write_compacted(broker)
        write_headers(broker)
        wait_until_left(broker, LEFT_IN_ARCHIVE)
        broker.stop(1)
    run("tar", "--sparse", "-czf", ARCHIVE, "-C", folder / "data-1", ".")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        write_archive(Path(temporary))
