"""Kafka Streams, Quix Streams, Spark and Flink."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from harness.brokers import Highwater, apache_kafka, highwater_dev, write_properties
from harness.java import java
from harness.processes import INSTALLED, SOURCES, Process, require, run, wait_for
from harness.rdkafka import Client, values


@pytest.fixture
def bootstrap(tmp_path: Path) -> Iterator[str]:
    with highwater_dev(tmp_path) as address:
        yield address.replace("127.0.0.1", "localhost")


def last_checkpoint(folder: Path) -> Path | None:
    complete = sorted(folder.glob("*/chk-*/_metadata"), key=lambda file: file.stat().st_mtime)
    return complete[-1].parent if complete else None


@pytest.mark.parametrize("engine", ["spark", "flink"])
def test_a_job_copies_a_topic(bootstrap: str, client: Client, tmp_path: Path, engine: str) -> None:
    texts = [f"event {number:03}" for number in range(100)]
    client.produce(client.create_topic(2, name="events"), texts)
    run(*java("Uppercase", engine), bootstrap, tmp_path / "checkpoints", timeout_s=400)
    assert sorted(values(client.read("uppercase"))) == [text.upper() for text in texts]


def test_flink_writes_exactly_once_across_kills(
    bootstrap: str, client: Client, tmp_path: Path
) -> None:
    client.create_topic(2, name="events")
    client.create_topic(2, name="uppercase")
    checkpoints = tmp_path / "checkpoints"
    expected: list[str] = []

    def copy_more(isolation: str) -> None:
        texts = [f"event {len(expected) + number:03}" for number in range(50)]
        client.produce("events", texts)
        expected.extend(text.upper() for text in texts)
        settings = {"isolation.level": isolation}
        wait_for("copies", lambda: set(values(client.read("uppercase", settings))) == set(expected))

    for _ in range(3):
        start = last_checkpoint(checkpoints) or ""
        command = [*java("Uppercase", "flink"), bootstrap, checkpoints, start]
        with Process(tmp_path / "flink.log", *command):
            copy_more("read_committed")
            assert sorted(values(client.read("uppercase"))) == expected
            copy_more("read_uncommitted")


def test_flink_goes_on_from_a_checkpoint_of_kafka_after_an_import(tmp_path: Path) -> None:
    checkpoints = tmp_path / "checkpoints"
    expected: list[str] = []

    def add(client: Client) -> None:
        texts = [f"event {len(expected) + number:03}" for number in range(20)]
        # Kafka's markers leave a gap behind each.
        client.transact("events", texts)
        expected.extend(text.upper() for text in texts)

    @contextmanager
    def caught_up(bootstrap: str) -> Iterator[None]:
        start, client = last_checkpoint(checkpoints) or "", Client(bootstrap)
        command = [*java("Uppercase", "flink"), bootstrap, checkpoints, start]
        with Process(tmp_path / "flink.log", *command):
            wait_for("copies", lambda: set(values(client.read("uppercase"))) == set(expected))
            assert sorted(values(client.read("uppercase"))) == expected
            yield

    with apache_kafka(tmp_path) as kafka, Highwater(tmp_path) as highwater:
        source = Client(kafka)
        for name in ("events", "uppercase"):
            source.create_topic(2, name=name)
        add(source)
        with caught_up(kafka):
            # The next checkpoint names no transaction of Kafka that is still to be committed.
            with_transaction = last_checkpoint(checkpoints)
            wait_for("a checkpoint", lambda: last_checkpoint(checkpoints) != with_transaction)
        add(source)
        highwater.cli(f"import --from kafka://{kafka} events uppercase --finish")
        add(Client(highwater.bootstrap))
        with caught_up(highwater.bootstrap):
            assert len(Client(highwater.bootstrap).read("uppercase")) == 60


def test_quix_restores_its_state_and_counts_exactly_once(
    bootstrap: str, client: Client, tmp_path: Path
) -> None:
    source, sink = client.create_topic(2), client.create_topic()
    python = INSTALLED / "quix/bin/python"
    require(str(python))

    def count_to(total: int) -> None:
        client.produce(source, ["a", "b"] * 5)
        command = [
            python,
            SOURCES / "quix/count.py",
            bootstrap,
            source,
            sink,
            tmp_path / f"{total}",
        ]
        with Process(tmp_path / "quix.log", *command):
            wait_for("the counts", lambda: len(client.read(sink)) >= 2 * total)

    for total in (5, 10):
        count_to(total)
    assert sorted(map(int, values(client.read(sink)))) == sorted([*range(1, 11)] * 2)


def test_streams_restores_its_state_from_the_changelog(
    bootstrap: str, client: Client, tmp_path: Path
) -> None:
    client.create_topic(2, name="lines")
    client.create_topic(name="counts")

    def count(line: str, expected: dict[bytes, bytes]) -> None:
        client.produce("lines", [line])
        command = [*java("WordCount", "streams"), bootstrap, tmp_path / line]
        with Process(tmp_path / "streams.log", *command) as streams:
            wait_for(
                f"the counts {expected}",
                lambda: {m.key(): m.value() for m in client.read("counts")} == expected,
            )
            streams.stop()
            assert " ERROR " not in streams.output()

    count("to be or not to be", {b"to": b"2", b"be": b"2", b"or": b"1", b"not": b"1"})
    count("not to", {b"to": b"3", b"be": b"2", b"or": b"1", b"not": b"2"})


@pytest.mark.parametrize("guarantee", ["at_least_once", "exactly_once_v2"])
def test_the_smoke_test_of_streams_passes(
    bootstrap: str, client: Client, tmp_path: Path, guarantee: str
) -> None:
    """Kafka's own system test of aggregations, windows and joins, from the test jar of Streams."""
    plain = ("data", "echo", "max", "min", "sum", "dif", "cnt", "avg", "tagg", "fk")
    for name in (*plain, "min-raw", "min-suppressed", "sws-raw", "sws-suppressed"):
        client.create_topic(2, name=name)
    config = write_properties(
        tmp_path / "streams.properties",
        {
            "bootstrap.servers": bootstrap,
            "processing.guarantee": guarantee,
            "state.dir": tmp_path / "state",
            "commit.interval.ms": 1000,
            "session.timeout.ms": 10_000,
        },
    )
    smoke_test = [*java("org.apache.kafka.streams.tests.StreamsSmokeTest", "streams"), config]
    with ExitStack() as stack:

        def start() -> Process:
            return stack.enter_context(Process(tmp_path / "streams.log", *smoke_test, "process"))

        application = start()
        application.wait_for_output("REBALANCING -> RUNNING")
        pool = stack.enter_context(ThreadPoolExecutor())
        driver = pool.submit(run, *smoke_test, "run", timeout_s=450)
        if guarantee == "exactly_once_v2":
            wait_for("the first sums", lambda: client.read("sum"))
            application.kill()
            start()
        verdict = driver.result()
        assert {"ALL-RECORDS-DELIVERED", "SUCCESS"} <= set(verdict.split()), verdict[-3000:]
