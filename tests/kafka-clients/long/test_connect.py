"""Kafka Connect, with MirrorMaker 2 and Debezium."""

import json
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from harness.brokers import Highwater, apache_kafka, highwater_dev, write_properties
from harness.java import java
from harness.postgres import postgres
from harness.processes import TIMEOUT_S, Process, free_address, wait_for
from harness.rdkafka import Client, values

STRINGS = "org.apache.kafka.connect.storage.StringConverter"
DEBEZIUM = "io.debezium.connector.postgresql.PostgresConnector"
BYTES = "org.apache.kafka.connect.converters.ByteArrayConverter"


@pytest.fixture
def bootstrap(tmp_path: Path) -> Iterator[str]:
    with highwater_dev(tmp_path) as address:
        yield address.replace("127.0.0.1", "localhost")


class ConnectWorker(Process):
    def __init__(self, folder: Path, bootstrap: str, name: str, project: str = "kafka") -> None:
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
                "exactly.once.source.support": "enabled",
                "offset.flush.interval.ms": 1000,
                **{f"{store}.storage.topic": f"connect-{store}" for store in stores},
                **{f"{store}.storage.replication.factor": 1 for store in stores},
            },
        )
        main = java("org.apache.kafka.connect.cli.ConnectDistributed", project, "info")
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


def read_if_there(bootstrap: str, topic: str) -> list[str]:
    client = Client(bootstrap)
    is_there = topic in client.admin.list_topics(timeout=TIMEOUT_S).topics
    return values(client.read(topic)) if is_there else []


@pytest.mark.parametrize("direction", ["from-kafka", "to-kafka"])
def test_mirror_maker_copies_exactly_once_across_a_kill(tmp_path: Path, direction: str) -> None:
    with apache_kafka(tmp_path) as kafka, Highwater(tmp_path) as highwater:
        source, target = kafka, highwater.bootstrap
        if direction == "to-kafka":
            source, target = target, source
        connector = {
            "source.cluster.alias": "old",
            "source.cluster.bootstrap.servers": source,
            "target.cluster.bootstrap.servers": target,
            "source.consumer.isolation.level": "read_committed",
            "topics": Client(source).create_topic(2, name="orders"),
            "replication.factor": "1",
            "offset-syncs.topic.replication.factor": "1",
            "sync.topic.acls.enabled": "false",
            "key.converter": BYTES,
            "value.converter": BYTES,
        }
        texts: list[str] = []

        def copy_more() -> None:
            more = [f"order {len(texts) + number:03}" for number in range(20)]
            Client(source).transact("orders", ["aborted", *more])
            texts.extend(more)
            wait_for("copies", lambda: len(read_if_there(target, "old.orders")) >= len(texts))

        for name in ("first", "second"):
            with ConnectWorker(tmp_path, target, name, "connect") as worker:
                worker.wait_until_ready()
                worker.add_connector("MirrorSourceConnector", **connector)
                copy_more()
        assert sorted(read_if_there(target, "old.orders")) == texts


def test_debezium_captures_each_change_once_across_a_kill(bootstrap: str, tmp_path: Path) -> None:
    with postgres(tmp_path) as database:
        connector = {
            "database.hostname": "127.0.0.1",
            "database.port": database.port,
            "database.user": "postgres",
            "database.dbname": "postgres",
            "plugin.name": "pgoutput",
            "topic.prefix": "shop",
            "topic.creation.default.replication.factor": "1",
            "topic.creation.default.partitions": "2",
            "value.converter": "org.apache.kafka.connect.json.JsonConverter",
            "value.converter.schemas.enable": "false",
        }
        database.sql("create table orders (id serial primary key, note text)")
        inserted: list[int] = []

        def captured() -> list[int]:
            changes = map(json.loads, read_if_there(bootstrap, "shop.public.orders"))
            return sorted(change["after"]["id"] for change in changes)

        def insert_more() -> None:
            ids = "insert into orders (note) select 'new' from generate_series(1, 50) returning id"
            inserted.extend(map(int, database.sql(ids).split()))
            wait_for("the changes", lambda: len(captured()) >= len(inserted))

        for name in ("first", "second"):
            with ConnectWorker(tmp_path, bootstrap, name, "connect") as worker:
                worker.wait_until_ready()
                worker.add_connector(DEBEZIUM, **connector)
                insert_more()
                insert_more()
        assert captured() == inserted
