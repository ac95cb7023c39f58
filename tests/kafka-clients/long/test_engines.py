"""Kafka Streams, Kafka Connect, Spark and Flink."""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from harness.brokers import highwater_dev, write_properties
from harness.java import java
from harness.processes import TIMEOUT_S, Process, free_address, run, wait_for
from harness.rdkafka import Client, values

STRINGS = "org.apache.kafka.connect.storage.StringConverter"


@pytest.fixture
def bootstrap(tmp_path: Path) -> Iterator[str]:
    with highwater_dev(tmp_path) as address:
        yield address.replace("127.0.0.1", "localhost")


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
        complete = sorted(checkpoints.glob("*/chk-*/_metadata"), key=lambda f: f.stat().st_mtime)
        start = complete[-1].parent if complete else ""
        command = [*java("Uppercase", "flink"), bootstrap, checkpoints, start]
        with Process(tmp_path / "flink.log", *command):
            copy_more("read_committed")
            assert sorted(values(client.read("uppercase"))) == expected
            copy_more("read_uncommitted")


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


class ConnectWorker(Process):
    def __init__(self, folder: Path, bootstrap: str, name: str) -> None:
        self._address = free_address()
        stores = ("config", "offset", "status")
        config = write_properties(
            folder / f"{name}.properties",
            {
                "bootstrap.servers": bootstrap,
                "group.id": "connect",
                "listeners": f"http://{self._address}",
                "key.converter": STRINGS,
                "value.converter": STRINGS,
                "plugin.discovery": "service_load",
                "scheduled.rebalance.max.delay.ms": 0,
                **{f"{store}.storage.topic": f"connect-{store}" for store in stores},
                **{f"{store}.storage.replication.factor": 1 for store in stores},
            },
        )
        main = java("org.apache.kafka.connect.cli.ConnectDistributed", log_level="info")
        super().__init__(folder / f"{name}.log", *main, config)

    def wait_until_ready(self) -> None:
        self.wait_for_output("Kafka Connect started")
        self.wait_for_output("Finished starting connectors and tasks")

    def add_connector(self, name: str, **config: str) -> None:
        body = json.dumps({"connector.class": name, **config})

        def accepted() -> bool:
            with closing(HTTPConnection(self._address, timeout=TIMEOUT_S)) as rest:
                headers = {"Content-Type": "application/json"}
                rest.request("PUT", f"/connectors/{name}/config", body, headers)
                return rest.getresponse().status in (200, 201)

        wait_for(f"the worker to accept {name}", accepted)


def test_connect_hands_its_connectors_to_another_worker(bootstrap: str, tmp_path: Path) -> None:
    source, sink = tmp_path / "source.txt", tmp_path / "sink.txt"
    sink.touch()

    def copy(line: str) -> None:
        with source.open("a") as file:
            print(line, file=file)
        wait_for(f"{line} in the sink", lambda: line in sink.read_text())

    with ConnectWorker(tmp_path, bootstrap, "first") as first:
        first.wait_until_ready()
        first.add_connector("FileStreamSource", file=str(source), topic="lines")
        first.add_connector("FileStreamSink", file=str(sink), topics="lines")
        copy("one")
        with ConnectWorker(tmp_path, bootstrap, "second") as second:
            second.wait_until_ready()
            copy("two")
            first.stop()
            copy("three")
    assert sink.read_text().split() == ["one", "two", "three"]
