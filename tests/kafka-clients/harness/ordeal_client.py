"""A client of the ordeal on librdkafka. tests/ordeal/src/lines.rs says what it reads and prints.

Argument: `idempotent`, `transactional` or `group`.
"""

import os
import queue
import sys
import threading
import time
import traceback
from collections.abc import Callable
from functools import partial
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

TOPIC, TABLE, NAME = (os.environ[f"ORDEAL_{key}"] for key in ("TOPIC", "TABLE", "NAME"))
PARTITIONS = int(os.environ["ORDEAL_PARTITIONS"])
MEMBERS = 2
CALL_TIMEOUT_S = 20
# Keeps each transaction open, so that most faults hit one.
OPEN_S = 0.1
COMMIT_INTERVAL_S = 1
CONNECTION: dict[str, Any] = {
    "bootstrap.servers": os.environ["ORDEAL_BROKERS"],
    "security.protocol": "SASL_SSL",
    "ssl.ca.location": os.environ["ORDEAL_CA"],
    "sasl.mechanism": "SCRAM-SHA-256",
    "sasl.username": os.environ["ORDEAL_USER"],
    "sasl.password": os.environ["ORDEAL_PASSWORD"],
    "reconnect.backoff.max.ms": 500,
    "socket.timeout.ms": 5_000,
    "socket.connection.setup.timeout.ms": 5_000,
    "topic.metadata.refresh.interval.ms": 3_000,
    # See copier.py.
    "metadata.recovery.strategy": "none",
}


def say(*words: object) -> None:
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


class Answers:
    """The delivery reports for a round's records in one partition."""

    def __init__(self, number: str, slot: int, count: int) -> None:
        self.number, self.slot, self.count = number, slot, count
        self.offsets: list[int | None] = []
        self.failure: str | None = None

    def __call__(self, error: KafkaError | None, record: Message) -> None:
        if error:
            self.failure = error.name()
        self.offsets.append(record.offset())
        if len(self.offsets) < self.count:
            return
        if self.failure:
            say("failed", self.number, self.slot, self.failure)
        else:
            first, last = (-1 if at is None else at for at in (self.offsets[0], self.offsets[-1]))
            say("acked", self.number, self.slot, first, last)


def send(producer: Producer, order: list[str]) -> None:
    writer, number, size, key_partition, key, value, _ = order
    for partition in range(PARTITIONS):
        answers = Answers(number, partition, int(size))
        for index in range(int(size)):
            text = f"{writer} {number} {partition} {index}"
            producer.produce(TOPIC, text, partition=partition, on_delivery=answers)
    answers = Answers(number, PARTITIONS, 1)
    row = None if value == "-" else value
    producer.produce(TABLE, row, key, partition=int(key_partition), on_delivery=answers)


def write(orders: queue.Queue[list[str]]) -> None:
    producer = Producer(
        {**CONNECTION, "enable.idempotence": True, "queue.buffering.max.messages": 0}
    )
    say("ready")
    while True:
        try:
            send(producer, orders.get(timeout=0.05))
        except queue.Empty:
            producer.poll(0)


def insist(call: Callable[[float], object]) -> None:
    while True:
        try:
            call(CALL_TIMEOUT_S)
            return
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def transact(orders: queue.Queue[list[str]]) -> None:
    producer = Producer({**CONNECTION, "transactional.id": NAME, "transaction.timeout.ms": 30_000})
    insist(producer.init_transactions)
    say("ready")
    while True:
        order = orders.get()
        producer.begin_transaction()
        try:
            send(producer, order)
            producer.flush()
            time.sleep(OPEN_S)
            if order[-1] == "commit":
                insist(producer.commit_transaction)
                say("committed", order[1])
                continue
        except KafkaException as error:
            # In an abortable state, `produce` fails with _STATE.
            if not error.args[0].txn_requires_abort() and error.args[0].name() != "_STATE":
                raise
        insist(producer.abort_transaction)
        say("aborted", order[1])


class Member:
    def __init__(self, number: int) -> None:
        self.number = number
        self.uncommitted: dict[int, int] = {}
        # The run that is being read: partition, first offset, count and first value.
        self.partition, self.offset, self.count, self.first = -1, 0, 0, b""
        self.prefix, self.index = b"", 0

    def read(self) -> None:
        settings = {
            "group.id": NAME,
            "session.timeout.ms": 10_000,
            "heartbeat.interval.ms": 1_000,
            "isolation.level": "read_committed",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "check.crcs": True,
        }
        consumer = Consumer({**CONNECTION, **settings})
        consumer.subscribe([TOPIC], on_assign=self.assigned, on_revoke=self.revoked)
        due = time.monotonic()
        while True:
            # One record at a time: `consume` can rebalance in the middle of what it returns.
            record = consumer.poll(0.1)
            if record is None:
                self.report()
            elif error := record.error():
                if error.fatal():
                    raise KafkaException(error)
                print(error, file=sys.stderr)
            else:
                self.note(record.partition() or 0, record.offset() or 0, record.value() or b"")
            if time.monotonic() > due:
                self.commit(consumer)
                due = time.monotonic() + COMMIT_INTERVAL_S

    def note(self, partition: int, offset: int, value: bytes) -> None:
        is_next = partition == self.partition and offset == self.offset + self.count
        if self.count and is_next and value == b"%s %d" % (self.prefix, self.index + self.count):
            self.count += 1
            return
        self.report()
        self.partition, self.offset, self.count, self.first = partition, offset, 1, value
        self.prefix, _, index = value.rpartition(b" ")
        self.index = int(index)

    def report(self) -> None:
        if self.count:
            say("read", self.number, self.partition, self.offset, self.count, self.first.decode())
            self.uncommitted[self.partition] = self.offset + self.count
            self.count = 0

    def commit(self, consumer: Consumer) -> None:
        self.report()
        offsets = [TopicPartition(TOPIC, *each) for each in self.uncommitted.items()]
        try:
            for each in consumer.commit(offsets=offsets, asynchronous=False) if offsets else []:
                if not each.error:
                    say("stored", each.partition, each.offset)
                    del self.uncommitted[each.partition]
        except KafkaException as error:
            print(error, file=sys.stderr)

    def assigned(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        for each in partitions:
            say("assigned", self.number, each.partition)

    def revoked(self, _: Consumer, __: list[TopicPartition]) -> None:
        self.report()
        self.uncommitted.clear()


def start(job: Callable[[], None]) -> None:
    """Runs a job in a thread. Its failure ends the process."""

    def run() -> None:
        try:
            job()
        finally:
            # `flush` raises a bare KafkaError, which `except Exception` would miss.
            traceback.print_exc()
            say("ended", sys.exc_info()[1])
            os._exit(1)

    threading.Thread(target=run).start()


def main(role: str) -> None:
    orders: queue.Queue[list[str]] = queue.Queue()
    if role == "group":
        for number in range(MEMBERS):
            start(Member(number).read)
    else:
        start(partial({"idempotent": write, "transactional": transact}[role], orders))
    for line in sys.stdin:
        orders.put(line.split())
    os._exit(0)


if __name__ == "__main__":
    main(sys.argv[1])
