"""Older versions of Kafka's own client, and Spring."""

from pathlib import Path

import pytest

from harness.java import java
from harness.processes import Process, run, wait_for
from harness.rdkafka import Client, values


@pytest.mark.parametrize("version", ["2.0", "3.9"])
def test_an_older_client_writes_transactions_and_reads_in_a_group(
    bootstrap: str, client: Client, group: str, version: str
) -> None:
    printed = run(*java("RoundTrip", f"clients-{version}", "error"), bootstrap, group)
    assert printed.split() == [f"{version}.1", "first", "second", "2"]
    assert client.committed(group) > 0


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_spring_rolls_back_and_sets_a_bad_record_aside(
    bootstrap: str, client: Client, topic: str, tmp_path: Path, protocol: str
) -> None:
    client.produce(topic, ["first", "bad", "second"])
    with Process(tmp_path / "spring.log", *java("Listener", "spring"), bootstrap, topic, protocol):
        wait_for("the commits", lambda: client.committed(topic) == 3)
        wait_for("the copies", lambda: len(client.read(f"{topic}-copy")) == 2)
    assert values(client.read(f"{topic}-copy")) == ["first", "second"]
    assert values(client.read(f"{topic}-dlt")) == ["bad"]
