"""`highwater copy`. librdkafka writes the source, and reads the committed destination."""

import hmac
import itertools
import json
import os
import random
import shlex
import signal
import threading
from collections import defaultdict
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import IsolationLevel, KafkaException, Message, Producer, TopicPartition
from confluent_kafka.admin import OffsetSpec
from confluent_kafka.schema_registry import header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from harness.brokers import Highwater, binary
from harness.processes import TIMEOUT_S, Process, attempt, free_address, wait_for
from harness.rdkafka import Client, Settings, retried, values
from harness.serializers import Python

START_MS = 1_700_000_000_000
SECRET = "0123456789abcdef-ü"
SHORT_SESSIONS = {"groups.session_timeout_ms": 2000, "groups.heartbeat_interval_ms": 200}
# A transactional producer that gets no response for this long is replaced.
CALL_TIMEOUT_S = 10


def avro_schema(**types: str) -> str:
    fields = [{"name": name, "type": kind} for name, kind in types.items()]
    return json.dumps({"type": "record", "name": "Order", "fields": fields})


def numbers(wanted: Iterable[int]) -> list[str]:
    return [json.dumps({"n": n}) for n in wanted]


def hashed(text: str) -> str:
    return hmac.new(SECRET.encode(), text.encode(), "sha256").hexdigest()


def parsed(record: Message) -> Any:
    return json.loads(record.value() or b"null")


def headers(record: Message) -> dict[str, Any]:
    return dict(record.headers() or [])


def contents(records: list[Message]) -> list[tuple[object, ...]]:
    return [(it.key(), it.value(), it.headers(), it.timestamp()) for it in records]


def by_key(records: Iterable[Message]) -> dict[bytes | None, list[Any]]:
    histories = defaultdict(list)
    for record in records:
        histories[record.key()].append(parsed(record))
    return histories


def read_committed(broker: Highwater, topic: str) -> list[Message]:
    """Waits until the topic has no open transaction, which would hide the records after it."""

    def is_settled() -> bool:
        # A new client, because librdkafka caches the id of a topic that may have been recreated.
        client = Client(broker.bootstrap)
        latest = {
            TopicPartition(topic, index): OffsetSpec.latest() for index in client.partitions(topic)
        }
        ends = []
        for level in (IsolationLevel.READ_UNCOMMITTED, IsolationLevel.READ_COMMITTED):
            found = client.admin.list_offsets(latest, isolation_level=level)
            ends.append({at.partition: end.result(TIMEOUT_S).offset for at, end in found.items()})
        return bool(latest) and ends[0] == ends[1]

    retried(is_settled)
    return Client(broker.bootstrap).read(topic, {"isolation.level": "read_committed"})


class Copy:
    """Two new topics, and the command that copies one to the other."""

    def __init__(
        self,
        broker: Highwater,
        partitions: tuple[int, int] = (1, 1),
        destination_config: dict[str, str] | None = None,
    ) -> None:
        self.broker = broker
        self.client = Client(broker.bootstrap)
        self.source = self.client.create_topic(partitions[0])
        self.destination = self.client.create_topic(partitions[1], destination_config)
        self.group = f"copy.{self.source}.{self.destination}"

    def send(self, records: list[Settings]) -> None:
        reports = self.client.send(self.source, records)
        assert [report.error() for report in reports] == [None] * len(records)

    def send_values(self, payloads: Iterable[object]) -> None:
        self.send([{"value": value} for value in payloads])

    def command(self, options: str) -> list[object]:
        """`options` are quoted as in a shell."""
        program = [binary("highwater"), "--brokers", self.broker.grpc]
        return [*program, "copy", self.source, self.destination, *shlex.split(options)]

    def run(self, options: str = "", status: int = 0) -> str:
        """Copies to the end of the source, and returns stderr."""
        done = attempt(*self.command(f"-e {options}"))
        assert done.returncode == status, f"{options}: {done.stderr}"
        return done.stderr

    def copied(self) -> list[Message]:
        return read_committed(self.broker, self.destination)

    def assert_committed(self, offsets: int) -> None:
        """The offsets of a transaction may appear a moment after it is committed."""
        retried(lambda: self.client.committed(self.group) >= offsets)
        assert self.client.committed(self.group) == offsets

    def recreate(self, topic: str) -> None:
        self.broker.cli(f"topic delete {topic} --yes")
        self.client.create_topic(name=topic)


@pytest.fixture(scope="module")
def web() -> str:
    return free_address()


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory, web: str) -> Iterator[Highwater]:
    folder = tmp_path_factory.mktemp("copy")
    with Highwater(folder, settings={"server.web.address": web}) as started:
        yield started


@pytest.fixture
def secret_file(tmp_path: Path) -> Path:
    file = tmp_path / "hmac.key"
    file.write_text(SECRET)
    return file


@contextmanager
def transactional_load(client: Client, topic: str) -> Iterator[None]:
    """Writes numbered records in transactions meanwhile, and aborts every third transaction."""
    is_over = threading.Event()
    counter = itertools.count()

    def transact(producer: Producer, is_aborted: bool) -> None:
        producer.begin_transaction()
        for n in itertools.islice(counter, 20):
            value = {"n": n, "region": "EU" if n % 3 else "US", "is_aborted": is_aborted}
            producer.produce(topic, json.dumps(value), f"key-{n % 17}")
        # An abort would drop the records that have not been sent.
        producer.flush(CALL_TIMEOUT_S)
        if is_aborted:
            producer.abort_transaction(CALL_TIMEOUT_S)
        else:
            producer.commit_transaction(CALL_TIMEOUT_S)

    def write_until_over() -> None:
        producer = Producer({**client.settings, "transactional.id": topic, "log_level": 0})
        producer.init_transactions(CALL_TIMEOUT_S)
        aborts = itertools.cycle([False, True, False])
        while not is_over.wait(0.02):
            transact(producer, next(aborts))

    def write() -> None:
        while True:
            # A new producer ends the transaction that a failed one has left open.
            is_last_attempt = is_over.is_set()
            try:
                write_until_over()
                return
            except KafkaException:
                if is_last_attempt:
                    raise

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            yield
        finally:
            is_over.set()
    writing.result()


def test_each_match_is_copied_once_and_in_order_despite_kills(tmp_path: Path) -> None:
    where = "--where \"region = 'EU'\""
    with Highwater(tmp_path, size=3, settings=SHORT_SESSIONS) as cluster, ExitStack() as stack:
        Client(cluster.bootstrap).wait_for_brokers(3)
        copy = Copy(cluster, partitions=(4, 3))
        logs = (tmp_path / f"copy-{number}.log" for number in itertools.count())

        def start() -> Process:
            return stack.enter_context(Process(next(logs), *copy.command(where)))

        def offsets_while_shared() -> list[int]:
            """Empty unless two members have half of the partitions each."""
            for process in processes:
                process.assert_running()
            described = cluster.attempt(f"group describe {copy.group} --format json")
            if described.returncode != 0:
                return []
            (group,) = json.loads(described.stdout)
            if [member["partitions"] for member in group["members"]] != [2, 2]:
                return []
            return [partition["committed"] or 0 for partition in group["partitions"]]

        def wait_until_both_copy() -> None:
            before = wait_for("two members", offsets_while_shared)

            def have_all_moved() -> bool:
                now = offsets_while_shared() or before
                return all(old < new for old, new in zip(before, now, strict=True))

            wait_for("a commit in each partition", have_all_moved)

        def replace_oldest() -> None:
            oldest = processes.pop(0)
            oldest.assert_running()
            oldest.kill()
            processes.append(start())

        processes = [start(), start()]
        with transactional_load(copy.client, copy.source):
            for victim in (1, 2, 3):
                wait_until_both_copy()
                replace_oldest()
                wait_until_both_copy()
                cluster.kill(victim)
                cluster.start(victim)
            wait_until_both_copy()
            for process in processes:
                process.kill()

        source = read_committed(cluster, copy.source)
        copy.run(where)
        matches = [record for record in source if parsed(record)["region"] == "EU"]
        assert by_key(copy.copied()) == by_key(matches)
        assert 0 < len(matches) < len(source)
        assert not any(parsed(record)["is_aborted"] for record in source)
        written = copy.client.read(copy.source, {"isolation.level": "read_uncommitted"})
        assert any(parsed(record)["is_aborted"] for record in written)


def test_bytes_headers_and_timestamps_are_unchanged(broker: Highwater) -> None:
    copy = Copy(broker)
    odd_headers = [("twice", b"1"), ("twice", b"\xff"), ("none", None), ("", b"")]
    records: list[Settings] = [
        {"key": b"\xff\x00", "value": bytes(range(256)), "headers": odd_headers},
        {"key": b"", "value": b""},
        {"key": "deleted", "value": None},
        {"key": None, "value": '{ "n" : 1.0 ,\r\n"n": "\\u00fc" }'},
        {"key": "unknown schema", "value": b"\x00\x7f\xff\xff\xff\x02"},
    ]
    copy.send([{**record, "timestamp": START_MS - age} for age, record in enumerate(records)])
    assert "5 records read, 5 copied" in copy.run()
    assert "0 records read, 0 copied" in copy.run()
    assert contents(copy.copied()) == contents(copy.client.read(copy.source))


def test_a_record_goes_to_the_partition_of_its_key(broker: Highwater) -> None:
    copy = Copy(broker, partitions=(2, 5))
    records = [{"key": f"key-{n}", "value": "v"} for n in range(50)]
    copy.send(records)
    copy.run()
    copied = {record.key(): record.partition() for record in copy.copied()}
    reports = copy.client.send(copy.destination, records, {"partitioner": "murmur2"})
    assert copied == {report.key(): report.partition() for report in reports}


def test_records_without_a_key_keep_the_order_of_their_partition(broker: Highwater) -> None:
    copy = Copy(broker, partitions=(3, 2))
    # They fill several batches, after each of which a producer would choose another partition.
    count = 3000
    copy.send([{"value": str(n).ljust(2000), "partition": n % 3} for n in range(count)])
    copy.run()
    copied = copy.copied()
    for partition in range(3):
        records = [record for record in copied if parsed(record) % 3 == partition]
        assert [parsed(record) for record in records] == list(range(partition, count, 3))
        assert len({record.partition() for record in records}) == 1


def test_a_copy_into_its_source_is_refused(broker: Highwater) -> None:
    copy = Copy(broker)
    assert "names the source or the destination" in copy.run(f"--dead-letter {copy.source}", 2)
    copy.destination = copy.source
    assert "source and destination are the same topic" in copy.run(status=2)


def test_select_builds_a_value_of_the_named_fields(broker: Highwater, secret_file: Path) -> None:
    copy = Copy(broker)
    order = {"id": 2**63 - 1, "email": "zoë@example.com", "to": {"city": "Oslo"}, "card": "4111"}
    rest = {"key": "k", "headers": [("trace", b"1")], "timestamp": START_MS}
    copy.send([{"value": json.dumps(value), **rest} for value in (order, {"id": 2})])
    copy.run(f"--select 'id, to.city, hmac(email) AS user' --secret-file {secret_file}")
    copied = copy.copied()
    assert [parsed(record) for record in copied] == [
        {"id": 2**63 - 1, "city": "Oslo", "user": hashed("zoë@example.com")},
        {"id": 2, "city": None, "user": None},
    ]
    for record in copied:
        assert record.key() == b"k"
        assert record.headers() == [("trace", b"1")]
        assert record.timestamp()[1] == START_MS


def test_select_replaces_the_key_and_drops_the_headers(broker: Highwater) -> None:
    copy = Copy(broker)
    value = b'{ "customer": {"id": "ada"} }'
    copy.send([{"key": "k", "value": value, "headers": [("trace", b"1")]}])
    copy.run("--select 'customer.id AS _key, _value, NULL AS _headers'")
    (record,) = copy.copied()
    assert (record.key(), record.value(), headers(record)) == (b"ada", value, {})


def test_a_secret_gives_the_same_hashes_from_any_editor(broker: Highwater, tmp_path: Path) -> None:
    copy = Copy(broker)
    file = tmp_path / "hmac.key"
    options = f"--select 'hmac(email) AS user' --secret-file {file}"
    spellings = [SECRET, f"{SECRET}\n", f"\ufeff{SECRET}\r\n"]
    for spelling in spellings:
        file.write_bytes(spelling.encode())
        copy.send_values(['{"email": "ada"}'])
        copy.run(options)
    assert [parsed(record) for record in copy.copied()] == [{"user": hashed("ada")}] * 3
    file.write_text("short\n")
    assert "fewer than 16 bytes" in copy.run(options, status=2)


def test_a_schema_header_stays_as_long_as_its_value(broker: Highwater, web: str) -> None:
    copy = Copy(broker)
    registry = Python(f"http://{web}").registry()
    in_header = {"schema.id.serializer": header_schema_id_serializer}
    avro = AvroSerializer(registry, avro_schema(id="long", email="string"), conf=in_header)
    orders = [{"id": 1, "email": "ada@example.com"}, {"id": 2, "email": "bob@example.com"}]
    for order in orders:
        context = SerializationContext(copy.source, MessageField.VALUE, [("trace", b"1")])
        value = avro(order, context)
        copy.send([{"value": value, "headers": context.headers}])
    subject = f"{copy.destination}-value"
    broker.cli(f"schema add {subject} -", stdin=avro_schema(id="long"))

    runs = [
        "",
        "--select '_value, NULL AS _headers'",
        "--select id",
        f"--select id --schema {subject}",
    ]
    for number, options in enumerate(runs):
        copy.run(f"--where 'id = 2' -g {copy.group}.{number} {options}")
    whole, bare, as_json, encoded = copy.copied()

    def decoded(record: Message) -> object:
        context = SerializationContext(copy.destination, MessageField.VALUE, record.headers())
        return AvroDeserializer(registry)(record.value(), context)

    assert (decoded(whole), set(headers(whole))) == (orders[1], {"trace", "__value_schema_id"})
    assert (decoded(bare), set(headers(bare))) == (orders[1], {"__value_schema_id"})
    assert (parsed(as_json), set(headers(as_json))) == ({"id": 2}, {"trace"})
    assert (decoded(encoded), set(headers(encoded))) == ({"id": 2}, {"trace"})


def test_a_row_that_stops_matching_is_deleted_from_a_compacted_topic(
    broker: Highwater, secret_file: Path
) -> None:
    copy = Copy(broker, destination_config={"cleanup.policy": "compact"})
    changes = [
        ("moved", '{"region": "EU"}'),
        ("deleted", '{"region": "EU"}'),
        ("moved", '{"region": "US"}'),
        ("deleted", None),
    ]
    copy.send([{"key": key, "value": value, "headers": {"h": "1"}} for key, value in changes])
    select = f"--select 'hmac(_key) AS _key, region' --secret-file {secret_file}"
    copy.run(f"--where \"region = 'EU'\" {select}")
    copied = copy.copied()
    assert [(record.key(), record.value()) for record in copied] == [
        (hashed("moved").encode(), b'{"region":"EU"}'),
        (hashed("deleted").encode(), b'{"region":"EU"}'),
        (hashed("moved").encode(), None),
        (hashed("deleted").encode(), None),
    ]
    # The headers of a record that does not match must not reach the destination.
    assert headers(copied[2]) == {}


def test_a_compacted_topic_refuses_a_key_that_depends_on_the_value(broker: Highwater) -> None:
    copy = Copy(broker, destination_config={"cleanup.policy": "compact"})
    copy.send([{"key": "k", "value": '{"id": 1}'}])
    for key in ("id", "coalesce(_key, id)"):
        refusal = copy.run(f"--select '{key} AS _key, _value'", status=2)
        assert "a new key may depend only on _key" in refusal
    assert copy.copied() == []


def check_bad_record(copy: Copy, good: list[Any], bad: bytes, why: str, options: str = "") -> None:
    """A copy stops exactly at a bad record among good ones, until it may set the record aside."""
    offset = len(good) // 3
    copy.send_values(good[:offset])
    copy.send([{"key": "bad", "value": bad, "headers": {"trace": "1"}}])
    copy.send_values(good[offset:])
    source = copy.client.read(copy.source)
    for _ in range(2):
        failure = copy.run(options, status=1)
        assert f"stopped at offset {offset} of partition 0" in failure
        assert why in failure
        assert contents(copy.copied()) == contents(source[:offset])
        copy.assert_committed(offset)

    dead_letters = copy.client.create_topic()
    assert "1 dead letter" in copy.run(f"{options} --dead-letter {dead_letters}")
    assert contents(copy.copied()) == contents(source[:offset] + source[offset + 1 :])
    copy.assert_committed(len(source))
    (letter,) = read_committed(copy.broker, dead_letters)
    assert (letter.key(), letter.value()) == (b"bad", bad)
    found = headers(letter)
    assert why in found.pop("__dlq.errors.message").decode()
    assert found == {
        "trace": b"1",
        "__dlq.errors.topic": copy.source.encode(),
        "__dlq.errors.partition": b"0",
        "__dlq.errors.offset": str(offset).encode(),
        "__dlq.errors.group": copy.group.encode(),
    }


@pytest.mark.parametrize(
    "bad", [b'{"n": 1', b"\x00\x7f\xff\xff\xff\x02"], ids=["cut JSON", "unknown schema"]
)
def test_a_value_that_cannot_be_decoded(broker: Highwater, bad: bytes) -> None:
    good = numbers(range(100))
    check_bad_record(Copy(broker), good, bad, "its value is not JSON", "--where 'n >= 0'")


def test_a_record_that_is_too_large_for_the_destination(broker: Highwater) -> None:
    copy = Copy(broker, destination_config={"max.message.bytes": "2000"})
    # Together, the good records are also too large for one batch.
    good = [random.randbytes(100) for _ in range(100)]
    check_bad_record(copy, good, random.randbytes(3000), f'topic "{copy.destination}" refuses it')


def test_a_record_that_fits_only_when_it_is_compressed(broker: Highwater) -> None:
    copy = Copy(broker, destination_config={"max.message.bytes": "2000"})
    copy.send_values([b"a" * 100_000])
    assert "to compress the copies: -z zstd" in copy.run(status=1)
    copy.run("-z zstd")
    assert [record.value() for record in copy.copied()] == [b"a" * 100_000]


def test_a_record_that_fails_the_validation_of_the_destination(broker: Highwater, web: str) -> None:
    copy = Copy(broker, destination_config={"schema.validation.value": "full"})
    avro = AvroSerializer(Python(f"http://{web}").registry(), avro_schema(id="long"))
    context = SerializationContext(copy.destination, MessageField.VALUE)
    good = [avro({"id": n}, context) for n in range(100)]
    check_bad_record(copy, good, b"no schema", f'topic "{copy.destination}" refuses it')


def recreate_during_copy(copy: Copy, topic: str, log: Path) -> None:
    """Copies 0 and 1, recreates the topic, and adds 2, 3 and 4 to the source. The copy must end."""
    copy.send_values(numbers([0, 1]))
    with Process(log, *copy.command("")) as process:
        copy.assert_committed(2)
        # The process must not get to see that the name is missing for a moment.
        os.kill(process.pid, signal.SIGSTOP)
        copy.recreate(topic)
        copy.send_values(numbers([2, 3, 4]))
        os.kill(process.pid, signal.SIGCONT)
        assert process.wait() == 1
        assert f'topic "{topic}" was deleted during the copy' in process.output()


def check_only_a_new_group_goes_on(copy: Copy) -> None:
    assert "the destination lacks the records before the group's offsets" in copy.run(status=1)
    assert copy.copied() == []
    copy.run(f"-g {copy.group}.new")
    assert values(copy.copied()) == numbers(range(5))


def test_a_destination_that_is_recreated_during_a_copy(broker: Highwater, tmp_path: Path) -> None:
    copy = Copy(broker)
    recreate_during_copy(copy, copy.destination, tmp_path / "copy.log")
    check_only_a_new_group_goes_on(copy)


def test_a_destination_that_is_recreated_between_two_runs(broker: Highwater) -> None:
    copy = Copy(broker)
    copy.send_values(numbers([0, 1]))
    copy.run()
    copy.recreate(copy.destination)
    copy.send_values(numbers([2, 3, 4]))
    check_only_a_new_group_goes_on(copy)


def test_a_recreated_source_ends_the_copy_and_is_then_copied_whole(
    broker: Highwater, tmp_path: Path
) -> None:
    copy = Copy(broker)
    recreate_during_copy(copy, copy.source, tmp_path / "copy.log")
    assert values(copy.copied()) == numbers([0, 1])
    copy.run()
    assert values(copy.copied()) == numbers(range(5))


@pytest.mark.parametrize("first_kept", [4, 6], ids=["some", "all"])
def test_deleted_records_are_skipped_only_on_request(broker: Highwater, first_kept: int) -> None:
    copy = Copy(broker)
    copy.send_values(numbers([0, 1]))
    copy.run()
    copy.send_values(numbers(range(2, 6)))
    broker.cli(f"topic trim {copy.source} --before {first_kept} --yes")
    assert "add --skip-deleted" in copy.run(status=1)
    assert values(copy.copied()) == numbers([0, 1])
    copy.assert_committed(2)
    copy.run("--skip-deleted")
    assert values(copy.copied()) == numbers([0, 1, *range(first_kept, 6)])
    copy.assert_committed(6)


def test_a_copy_from_the_end_misses_nothing_between_two_runs(broker: Highwater) -> None:
    copy = Copy(broker, partitions=(2, 1))
    # Partition 1 is still empty at the first run.
    copy.send([{"value": "old", "partition": 0}])
    copy.run("-o end")
    assert copy.copied() == []
    copy.send([{"value": f"new-{partition}", "partition": partition} for partition in (0, 1)])
    copy.run("-o end")
    assert sorted(values(copy.copied())) == ["new-0", "new-1"]


def test_four_permissions_are_enough_and_each_is_needed(tmp_path: Path) -> None:
    password = tmp_path / "password"
    password.write_text("a password for both users")
    admin = f"--user admin --password-file {password}"
    copier = f"--user copier --password-file {password}"
    with Highwater(tmp_path) as broker:
        copy = Copy(broker)
        copy.send_values(numbers(range(3)))
        broker.cli(f"user create admin --admin --new-password-file {password}")
        broker.cli(f"user create copier --new-password-file {password}")
        permissions = {
            f"read topic {copy.source}": "TOPIC_AUTHORIZATION_FAILED",
            f"read group {copy.group}": "GROUP_AUTHORIZATION_FAILED",
            f"write topic {copy.destination}": "TOPIC_AUTHORIZATION_FAILED",
            f"describe-configs topic {copy.destination}": "TOPIC_AUTHORIZATION_FAILED",
        }
        for permission in permissions:
            broker.cli(f"grant copier {permission}")
        broker.stop(1)

        broker.configure(1, {"auth.methods": "scram"})
        broker.start(1)
        for permission, reason in permissions.items():
            broker.cli(f"revoke copier {permission} {admin}")
            assert reason in copy.run(copier, status=1), permission
            broker.cli(f"grant copier {permission} {admin}")
        assert "3 records read, 3 copied" in copy.run(copier)
        copied = broker.cli(f"consume {copy.destination} -n 3 {admin}")
        assert copied.splitlines() == numbers(range(3))
