"""kcat, with the librdkafka of the operating system."""

import json
from pathlib import Path

import pytest

from harness.brokers import Highwater, highwater_dev
from harness.processes import TIMEOUT_S, Process, require, run, wait_for
from harness.rdkafka import Client


def kcat(bootstrap: str, arguments: str, stdin: str = "") -> str:
    require("kcat")
    return run("kcat", "-b", bootstrap, "-m", TIMEOUT_S, *arguments.split(), stdin=stdin)


def test_metadata_lists_the_broker_and_the_leader(bootstrap: str, topic: str) -> None:
    metadata = json.loads(kcat(bootstrap, f"-L -J -t {topic}"))
    assert metadata["brokers"] == [{"id": 1, "name": bootstrap}]
    assert metadata["topics"][0]["partitions"] == [
        {"partition": 0, "leader": 1, "replicas": [{"id": 1}], "isrs": [{"id": 1}]}
    ]


@pytest.mark.parametrize("codec", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_records_are_read_back(bootstrap: str, topic: str, codec: str) -> None:
    value = "compressible" * 50
    kcat(bootstrap, f"-P -t {topic} -z {codec} -K: -Z -H from=kcat", f"a:{value}\nb:\n")
    read = kcat(bootstrap, rf"-C -t {topic} -e -Z -f %o,%k,%s,%h\n")
    assert read == f"0,a,{value},from=kcat\n1,b,NULL,from=kcat\n"


def test_reading_starts_inside_a_batch(bootstrap: str, topic: str) -> None:
    kcat(bootstrap, f"-P -t {topic}", "a\nb\nc\n")
    assert kcat(bootstrap, f"-C -t {topic} -e -o -2") == "b\nc\n"


def test_a_group_resumes_at_its_commit(
    bootstrap: str, client: Client, topic: str, group: str
) -> None:
    client.produce(topic, "abc")
    client.commit(group, topic, 1)
    assert kcat(bootstrap, f"-G {group} -e {topic}") == "b\nc\n"
    assert client.committed(group) == 3


@pytest.mark.parametrize("size", [1, 3])
def test_dev_creates_a_topic_at_its_first_record(tmp_path: Path, size: int) -> None:
    with highwater_dev(tmp_path, size) as bootstrap:
        kcat(bootstrap, "-P -t events -X enable.idempotence=true", "hello\n")
        assert kcat(bootstrap, "-C -t events -c 1") == "hello\n"
        wait_for("all brokers", lambda: f" {size} brokers:" in kcat(bootstrap, "-L"))


def test_a_consumer_is_listed_without_its_control_characters(
    highwater: Highwater, topic: str, tmp_path: Path
) -> None:
    require("kcat")
    consume = f"kcat -b {highwater.bootstrap} -C -t {topic} -X client.id=red\x1b[31m"

    def row() -> list[str]:
        rows = highwater.cli("cluster clients").splitlines()
        return next((row.split() for row in rows if row.endswith(topic)), [])

    with Process(tmp_path / "kcat.log", *consume.split()):
        assert wait_for("the consumer's row", row)[2:4] == ["kafka", "red\ufffd[31m"]


def test_reading_ends_after_an_abort_at_the_end(bootstrap: str, client: Client, topic: str) -> None:
    texts = ["first", "aborted", "second", "aborted"]
    client.transact(topic, texts)
    read = f"-C -e -t {topic} -X isolation.level="
    assert kcat(bootstrap, read + "read_committed").split() == ["first", "second"]
    assert kcat(bootstrap, read + "read_uncommitted").split() == texts
