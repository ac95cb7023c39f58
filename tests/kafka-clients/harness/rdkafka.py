"""Producers, consumers and administration through confluent-kafka, which wraps librdkafka."""

import threading
import uuid
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager
from typing import Any, Self

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    ShareConsumer,
    TopicPartition,
)
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    OffsetSpec,
    PartitionMetadata,
    ResourceType,
)

from harness.processes import TIMEOUT_S, wait_for

Settings = dict[str, Any]

GROUP_PROTOCOLS: dict[str, Settings] = {
    "eager": {"partition.assignment.strategy": "range", "heartbeat.interval.ms": 300},
    "cooperative": {
        "partition.assignment.strategy": "cooperative-sticky",
        "heartbeat.interval.ms": 300,
    },
    "kip-848": {"group.protocol": "consumer"},
}


def unique_name() -> str:
    return f"test-{uuid.uuid4().hex[:12]}"


def result(futures: dict[Any, Future[Any]]) -> Any:
    """The result of an admin request about one thing."""
    (future,) = futures.values()
    return future.result(TIMEOUT_S)


def error_name(futures: dict[Any, Future[Any]]) -> str | None:
    """The error of an admin request about one thing."""
    try:
        result(futures)
    except KafkaException as error:
        return str(error.args[0].name())
    return None


def retried(question: Callable[[], int]) -> int:
    """Asks until the answer is positive: requests fail in a failover, and metadata lags."""

    def attempt() -> int:
        try:
            return max(question(), 0)
        except (KafkaException, KeyError) as error:
            print(f"Asking again after {error}")
            return 0

    return wait_for("a positive answer", attempt)


def values(messages: Iterable[Message]) -> list[str]:
    return [(message.value() or b"").decode() for message in messages]


def take(consumer: ShareConsumer, count: int) -> list[Message]:
    """Polls until it has at least so many records."""
    records: list[Message] = []
    while len(records) < count:
        polled = wait_for("records", lambda: list(consumer.poll(1)))
        assert [record.error() for record in polled if record.error()] == []
        records += polled
    return records


class Client:
    """Makes clients for one cluster."""

    def __init__(self, bootstrap: str, settings: Settings | None = None) -> None:
        self.settings: Settings = {
            "bootstrap.servers": bootstrap,
            "reconnect.backoff.max.ms": 500,
            **(settings or {}),
        }
        self.admin = self._new_admin()

    def _new_admin(self) -> AdminClient:
        # An admin client can outlive the brokers, and would fill the output with complaints.
        return AdminClient({**self.settings, "log_level": 0})

    def wait_for_brokers(self, count: int) -> None:
        wait_for(
            f"{count} brokers",
            lambda: len(self.admin.list_topics(timeout=TIMEOUT_S).brokers) == count,
        )

    def create_topic(
        self, partitions: int = 1, config: dict[str, str] | None = None, name: str = ""
    ) -> str:
        """Creates a topic with the default number of replicas, and waits until it serves."""
        name = name or unique_name()
        result(self.admin.create_topics([NewTopic(name, partitions, config=config or {})]))
        ends = {TopicPartition(name, index): OffsetSpec.latest() for index in range(partitions)}

        def serves() -> bool:
            # A new client each time, because librdkafka caches that a topic is unknown.
            admin = self._new_admin()
            errors = [end.exception() for end in admin.list_offsets(ends).values()]
            return not any(errors)

        wait_for(f"the leaders of {name}", serves)
        return name

    def partitions(self, topic: str) -> dict[int, PartitionMetadata]:
        return dict(self.admin.list_topics(topic, timeout=TIMEOUT_S).topics[topic].partitions)

    def send(
        self, topic: str, records: Iterable[Settings], settings: Settings | None = None
    ) -> list[Message]:
        """Sends records, given as arguments of `produce`, and returns the delivery reports."""
        producer = Producer({**self.settings, "enable.idempotence": True, **(settings or {})})
        reports: list[Message] = []
        for record in records:
            producer.produce(topic, on_delivery=lambda _, report: reports.append(report), **record)
        assert producer.flush(TIMEOUT_S) == 0
        return reports

    def produce(self, topic: str, texts: Iterable[str], settings: Settings | None = None) -> None:
        """Stores a record for each text, which is both its key and its value."""
        reports = self.send(topic, ({"key": text, "value": text} for text in texts), settings)
        assert [report.error() for report in reports if report.error()] == []

    def transact(self, topic: str, texts: Iterable[str]) -> None:
        """Stores each text in a transaction of its own, and aborts those that say `aborted`."""
        producer = Producer({**self.settings, "transactional.id": topic})
        producer.init_transactions(TIMEOUT_S)
        for text in texts:
            producer.begin_transaction()
            producer.produce(topic, text)
            assert producer.flush(TIMEOUT_S) == 0
            if text == "aborted":
                producer.abort_transaction(TIMEOUT_S)
            else:
                producer.commit_transaction(TIMEOUT_S)

    def consumer(self, group: str, settings: Settings | None = None) -> Consumer:
        defaults = {"group.id": group, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 100}
        return Consumer({**self.settings, **defaults, **(settings or {})})

    def configure_group(self, group: str, configs: dict[str, str]) -> None:
        """Sets configs, and waits until they are described: Kafka applies them a little later."""
        entries = [
            ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
            for name, value in configs.items()
        ]
        resource = ConfigResource(ResourceType.GROUP, group, incremental_configs=entries)
        result(self.admin.incremental_alter_configs([resource]))

        def are_set() -> bool:
            found = result(self.admin.describe_configs([ConfigResource(ResourceType.GROUP, group)]))
            return all(found[name].value == value for name, value in configs.items())

        wait_for(f"the configs of {group}", are_set)

    def share_consumer(
        self, group: str, topic: str, settings: Settings | None = None
    ) -> ShareConsumer:
        consumer = ShareConsumer({**self.settings, "group.id": group, **(settings or {})})
        consumer.subscribe([topic])
        return consumer

    def read(self, topic: str, settings: Settings | None = None) -> list[Message]:
        """All records of a topic, read without joining a group."""
        unread = set(self.partitions(topic))
        to_end = {"enable.partition.eof": True, "enable.auto.commit": False, "check.crcs": True}
        records = []
        with closing(self.consumer("reader", {**to_end, **(settings or {})})) as consumer:
            consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in unread])
            while unread:
                message = consumer.poll(TIMEOUT_S)
                assert message is not None, f"partitions {unread} of {topic} did not end"
                if error := message.error():
                    assert error.code() == KafkaError._PARTITION_EOF, error
                    unread -= {message.partition()}
                else:
                    records.append(message)
        return records

    def commit(self, group: str, topic: str, offset: int) -> None:
        """Commits an offset of partition 0 from outside of the group."""
        with closing(self.consumer(group)) as consumer:
            consumer.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)

    def committed(self, group: str) -> int:
        """The sum of the group's committed offsets."""
        # A new client, because librdkafka can wait in vain for a cached coordinator that is gone.
        admin = self._new_admin()
        found = result(admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)]))
        return sum(partition.offset for partition in found.topic_partitions)

    def describe_group(self, group: str) -> Any:
        admin = self._new_admin()
        return result(admin.describe_consumer_groups([group]))


class Member:
    """A member of a group that polls in a thread until `with` is left."""

    def __init__(self, client: Client, group: str, topic: str, settings: Settings) -> None:
        self.records: list[Message] = []
        self.errors: list[KafkaError] = []
        self.assigned: set[int] = set()
        self.revoked: set[int] = set()
        self._consumer = client.consumer(group, {"auto.commit.interval.ms": 200, **settings})
        self._consumer.subscribe([topic], on_assign=self._on_assign, on_revoke=self._on_revoke)
        self._stopping = threading.Event()
        self._polling = ThreadPoolExecutor(1).submit(self._poll)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        self._polling.result(TIMEOUT_S)

    def wait_for_partitions(self, count: int) -> None:
        wait_for(f"{count} partitions", lambda: len(self.assigned) == count)

    def wait_for_records(self, count: int) -> None:
        wait_for(f"{count} records", lambda: len(self.records) >= count)

    def _poll(self) -> None:
        with closing(self._consumer):
            while not self._stopping.is_set():
                if (message := self._consumer.poll(0.1)) is None:
                    continue
                if error := message.error():
                    print(f"A member got {error}")
                    self.errors.append(error)
                else:
                    self.records.append(message)

    def _on_assign(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        self.assigned = self.assigned | {partition.partition for partition in partitions}

    def _on_revoke(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        indexes = {partition.partition for partition in partitions}
        self.revoked = self.revoked | indexes
        self.assigned = self.assigned - indexes


@contextmanager
def checked_load(client: Client, topic: str) -> Iterator[None]:
    """Produces meanwhile. No record may fail, be lost or be stored twice."""
    producer = Producer({**client.settings, "enable.idempotence": True})
    reports: list[Message] = []
    is_over = threading.Event()

    def produce() -> int:
        count = 0
        while not is_over.wait(0.02):
            text = str(count)
            producer.produce(topic, text, text, on_delivery=lambda _, it: reports.append(it))
            count += 1
        return count

    with ThreadPoolExecutor(1) as pool:
        producing = pool.submit(produce)
        try:
            yield
        finally:
            is_over.set()
    assert producer.flush(TIMEOUT_S) == 0
    assert [report.error() for report in reports] == [None] * producing.result()
    assert sorted(map(int, values(client.read(topic)))) == list(range(producing.result()))
